import '../../common/runtime-check.js';
import { systemRuntime } from '../../common/runtime.js';
import { openOrClose, type StoreSource } from '../lock-store.js';
import { toEtcdSettings, type EtcdOptions } from './etcd.options.js';
import { EtcdStore } from './etcd.store.js';
import { loadGrpc } from './grpc.js';

export type { TlsOptions } from '../support/option-checks.js';
export type { EtcdOptions } from './etcd.options.js';

/**
 * Keeps locks in etcd 3.4 or later, as `forRoot({ store: etcd(['http://etcd-1:2379', …]) })`.
 * @throws LockOptionsError for invalid options.
 */
export function etcd(options: string | readonly string[] | EtcdOptions): StoreSource {
  toEtcdSettings(options);
  return {
    open: async (context, runtime = systemRuntime) => {
      const settings = toEtcdSettings(options);
      return openOrClose(new EtcdStore(await loadGrpc(settings), settings, context, runtime));
    },
  };
}
