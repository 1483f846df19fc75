import '../../common/runtime-check.js';
import type { StoreSource } from '../lock-store.js';
import { connectEtcd } from './connect-etcd.js';
import { toEtcdSettings, type EtcdOptions } from './etcd.options.js';

export type { TlsOptions } from '../support/option-checks.js';
export type { EtcdOptions } from './etcd.options.js';

/**
 * Keeps locks in etcd 3.4 or later, as `forRoot({ store: etcd(['http://etcd-1:2379', …]) })`.
 * @throws LockOptionsError for invalid options.
 */
export function etcd(options: string | readonly string[] | EtcdOptions): StoreSource {
  toEtcdSettings(options);
  return { open: (context, runtime) => connectEtcd(options, context, runtime) };
}
