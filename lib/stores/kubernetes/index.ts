import { systemRuntime, type Runtime } from '../../common/runtime.js';
import { openOrClose, type StoreContext, type StoreSource } from '../lock-store.js';
import { toKubernetesSettings, type KubernetesOptions } from './kubernetes.options.js';
import { KubernetesStore } from './kubernetes.store.js';

export type { KubernetesOptions } from './kubernetes.options.js';
export { KubernetesStore } from './kubernetes.store.js';

/**
 * Keeps locks in `Lease` objects of the Kubernetes cluster in which the application runs, as `forRoot({ store:
 * kubernetes() })`. The service account of the pod needs the rights in docs/kubernetes.md.
 * @throws LockOptionsError for invalid options.
 */
export function kubernetes(options?: KubernetesOptions): StoreSource<KubernetesStore> {
  toKubernetesSettings(options);
  return { open: (context, runtime) => connectKubernetes(options, context, runtime) };
}

/**
 * Opens the store without Nest. If the API server is unreachable, the store connects as soon as it is back.
 * @throws LockOptionsError for invalid options, outside of a pod, and for missing rights or wrong credentials.
 */
export async function connectKubernetes(
  options?: KubernetesOptions,
  context: StoreContext = { ttlMs: 30_000, log: () => undefined },
  runtime: Runtime = systemRuntime,
): Promise<KubernetesStore> {
  return openOrClose(new KubernetesStore(toKubernetesSettings(options), context, runtime));
}
