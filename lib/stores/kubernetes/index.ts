import '../../common/runtime-check.js';
import { systemRuntime } from '../../common/runtime.js';
import { openOrClose, type StoreSource } from '../lock-store.js';
import { toKubernetesSettings, type KubernetesOptions } from './kubernetes.options.js';
import { KubernetesStore } from './kubernetes.store.js';

export type { KubernetesOptions } from './kubernetes.options.js';

/**
 * Keeps locks in `Lease` objects of the Kubernetes cluster in which the application runs, as `forRoot({ store:
 * kubernetes() })`. The service account of the pod needs the rights in docs/kubernetes.md.
 * @throws LockOptionsError for invalid options.
 */
export function kubernetes(options?: KubernetesOptions): StoreSource {
  toKubernetesSettings(options);
  return {
    open: async (context, runtime = systemRuntime) =>
      openOrClose(new KubernetesStore(toKubernetesSettings(options), context, runtime)),
  };
}
