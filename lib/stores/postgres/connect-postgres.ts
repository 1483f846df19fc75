import { systemRuntime, type Runtime } from '../../common/runtime.js';
import { openOrClose, type StoreContext } from '../lock-store.js';
import { clientFactory } from './session/pg-client.js';
import { toPostgresSettings, type PostgresOptions } from './postgres.options.js';
import { PostgresStore } from './postgres.store.js';
import { TransactionStore } from './transaction.store.js';

type SessionOptions = string | (PostgresOptions & { readonly mode?: 'session' });
type TransactionOptions = PostgresOptions & { readonly mode: 'transaction' };

/**
 * Opens the store. If the server is unreachable, the store connects as soon as it is back.
 * @throws LockOptionsError for invalid options, and if the server is too old, refuses the role or lacks the tables.
 */
export function connectPostgres(
  options: SessionOptions,
  context?: StoreContext,
  runtime?: Runtime,
): Promise<PostgresStore>;
export function connectPostgres(
  options: TransactionOptions,
  context?: StoreContext,
  runtime?: Runtime,
): Promise<TransactionStore>;
export function connectPostgres(
  options: string | PostgresOptions,
  context?: StoreContext,
  runtime?: Runtime,
): Promise<PostgresStore | TransactionStore>;
export async function connectPostgres(
  options: string | PostgresOptions,
  context: StoreContext = { ttlMs: 30_000, log: () => undefined },
  runtime: Runtime = systemRuntime,
): Promise<PostgresStore | TransactionStore> {
  const settings = toPostgresSettings(options);
  const Store = settings.mode === 'session' ? PostgresStore : TransactionStore;
  return openOrClose(new Store(await clientFactory(settings.connection), settings, context, runtime));
}
