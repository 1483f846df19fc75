/** Runs in a process of its own, like the programs that it builds on. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { setImmediate } from 'node:timers/promises';
import { claimFence, fencedTransaction, LockManager } from '../../../lib/index.js';
import { current, given, increment, run } from './open-transactions.js';

export { close, open, readCounter } from './open-transactions.js';

const METHODS = {
  increments: (tx: unknown) => increment(tx),
  'catches its errors': (tx: unknown) => increment(tx).catch(() => undefined),
  'increments in a savepoint': (tx: unknown) => current().setup.savepoint(tx, increment),
  'reads a stream of Knex': (tx: any) => tx('counter').stream().toArray(),
  claims: (tx: any) => claimFence(tx, LockManager.current()).then(() => increment(tx)),
  'has its own transaction': () => current().setup.requireNew!(increment),
  'sends no statement': async () => undefined,
};

interface Story {
  readonly method: keyof typeof METHODS;
  /** Default: that of the session. */
  readonly level?: 'read committed' | 'repeatable read' | undefined;
  /** Default true. */
  readonly hasRival?: boolean;
  readonly allowsOldSnapshot?: boolean;
}

/** A transaction reads. Another holder then adds 1, and the transaction calls a locked method. Returns its outcome. */
export function callAfterRead({ method, level, hasRival = true, allowsOldSnapshot }: Story): Promise<string> {
  const { client, setup } = current();
  return run(async (wallets, locks) => {
    const rival = AsyncLocalStorage.bind(() =>
      locks.withLock('wallet', (lock) =>
        fencedTransaction(client.root.$pool ?? client.root.fork?.() ?? client.root, lock, increment),
      ),
    );
    const readAndCall = async (tx: unknown): Promise<void> => {
      await client.query(tx, 'SELECT total FROM counter');
      if (hasRival) await rival();
      await wallets[allowsOldSnapshot ? 'addBlindly' : 'add'](() => METHODS[method](tx), given(tx));
    };
    return setup.transaction(readAndCall, level && { isolationLevel: spell(level) }).then(
      () => 'saved',
      (error: Error) => (error.message.includes('`allowOldSnapshot: true`') ? 'refused' : 'failed'),
    );
  });
}

/** The locked method is the first step of a transaction of Drizzle. Returns the error of that transaction, if any. */
export function callFirst(withConsistentSnapshot: boolean): Promise<string | undefined> {
  return run((wallets) =>
    current()
      .client.root.transaction((tx: unknown) => wallets.add(() => increment(tx), given(tx)), { withConsistentSnapshot })
      .then(
        () => undefined,
        (error: Error) => error.name,
      ),
  );
}

/** A stream of Knex fails after a locked call. Returns the codes of the errors that it emits. */
export function readErrorsOfStream(): Promise<string[]> {
  return run(async (wallets) => {
    const codes: string[] = [];
    await current().setup.transaction(async (tx) => {
      await wallets.add(async () => undefined, given(tx));
      const stream = tx('missing').stream().resume();
      await new Promise((resolve) => stream.on('error', (error: any) => resolve(codes.push(error.code))));
      await setImmediate();
    });
    return codes;
  });
}

function spell(level: string): string {
  const { client } = current();
  if (client.serializable === 'SERIALIZABLE') return level.toUpperCase();
  return client.serializable === 'Serializable'
    ? level.replace(/(?:^| )(.)/g, (_, first) => first.toUpperCase())
    : level;
}
