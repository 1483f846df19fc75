import '../../common/runtime-check.js';
import type { StoreSource } from '../lock-store.js';
import { connectKubernetes } from './connect-kubernetes.js';
import { toKubernetesSettings, type KubernetesOptions } from './kubernetes.options.js';

export type { KubernetesOptions } from './kubernetes.options.js';

/**
 * Keeps locks in `Lease` objects of the Kubernetes cluster in which the application runs, as `forRoot({ store:
 * kubernetes() })`. The service account of the pod needs the rights in docs/kubernetes.md.
 * @throws LockOptionsError for invalid options.
 */
export function kubernetes(options?: KubernetesOptions): StoreSource {
  toKubernetesSettings(options);
  return { open: (context, runtime) => connectKubernetes(options, context, runtime) };
}
