import { systemRuntime, type Runtime } from '../../common/runtime.js';
import { openOrClose, type StoreContext } from '../lock-store.js';
import { toKubernetesSettings, type KubernetesOptions } from './kubernetes.options.js';
import { KubernetesStore } from './kubernetes.store.js';

/**
 * Opens the store. If the API server is unreachable, the store connects as soon as it is back.
 * @throws LockOptionsError for invalid options, outside of a pod, and for missing rights or wrong credentials.
 */
export async function connectKubernetes(
  options?: KubernetesOptions,
  context: StoreContext = { ttlMs: 30_000, log: () => undefined },
  runtime: Runtime = systemRuntime,
): Promise<KubernetesStore> {
  return openOrClose(new KubernetesStore(toKubernetesSettings(options), context, runtime));
}
