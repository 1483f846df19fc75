import type { LockStore } from '../lock-store.js';

/** A store that knows its servers without asking them. */
export interface DescribedStore {
  /** The kind of the store and its addresses, without credentials. */
  readonly description: string;
  /** Sentences about the servers that users should know, but that need no action. */
  readonly remark?: string | undefined;
}

/** Returns the line for the log at startup. Instances whose lines differ may not exclude each other. Never rejects. */
export async function describeStore(store: LockStore, namespace: string | undefined): Promise<string> {
  const { description = await askForServers(store), remark } = store as Partial<DescribedStore>;
  const line = `Locks are stored in ${description}, ${namespace === undefined ? 'without a namespace' : `in the namespace ${namespace}`}`;
  return remark === undefined ? line : `${line}. ${remark}`;
}

async function askForServers(store: LockStore): Promise<string> {
  const className = store.constructor?.name;
  const kind = className && className !== 'Object' ? className : 'a custom store';
  try {
    const servers = (await store.checkHealth?.())?.nodes.map(({ node }) => node) ?? [];
    return servers.length > 0 ? `${kind} (${servers.join(', ')})` : kind;
  } catch {
    return kind;
  }
}
