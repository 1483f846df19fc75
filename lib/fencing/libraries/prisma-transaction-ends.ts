import { setImmediate } from '../../common/runtime.js';
import { TransactionWatch } from '../transactions/transaction-watch.js';
import { intercept } from '../transactions/interceptors.js';
import { endIfAborted, prismaTransactionId, watchDeadlocks } from './hidden-rollbacks.js';
import { after, endsWith } from './transaction-ends.js';

const PRISMA_SCOPE = Symbol.for('prisma.client.transaction.scope_context');
const PRISMA_CLOSED = 'P2028';

interface PrismaTransaction {
  readonly watch: TransactionWatch;
  readonly tx: object;
  /** The nested transactions that are open, and the outermost one. Version 6 has none. */
  readonly stack: readonly unknown[] | undefined;
}

/** By the engine, and then by the id of the transaction. */
const prismaTransactions = new WeakMap<object, Map<unknown, PrismaTransaction>>();

export async function watchPrisma(tx: any): Promise<TransactionWatch | undefined> {
  const stack: unknown[] | undefined = tx[PRISMA_SCOPE]?.scopeState?.stack;
  if (stack?.length === 0) return undefined;
  const open = watchPrismaEngine(tx._engine);
  const id = prismaTransactionId(tx);
  const known = open.get(id);
  if (known) return known.watch;
  const watch = new TransactionWatch();
  open.set(id, { watch, tx, stack });
  watch.onEnd(() => open.delete(id));
  // Only a statement shows whether a transaction of version 6 has ended already.
  if (!stack)
    await tx.$queryRawUnsafe('SELECT 1').catch((error: any) => error?.code === PRISMA_CLOSED && watch.end(false));
  return watchDeadlocks(watch, tx);
}

function watchPrismaEngine(engine: object): Map<unknown, PrismaTransaction> {
  const known = prismaTransactions.get(engine);
  if (known) return known;
  const open = new Map<unknown, PrismaTransaction>();
  prismaTransactions.set(engine, open);
  intercept(engine, {
    transaction(call, args) {
      const [action, , info] = args;
      const { watch, tx, stack } = open.get(action === 'start' ? info?.newTxId : info?.id) ?? {};
      if (!watch) return call(args);
      if (!stack || stack.length <= 1) {
        if (action !== 'commit') return endsWith(watch, false)(call, args);
        return endIfAborted(watch, tx).then(() => endsWith(watch, true)(call, args));
      }
      if (action === 'start') watch.savepointSet(stack.at(-1));
      if (action === 'rollback') watch.rolledBackTo(stack.at(-1));
      // If the outermost callback ends before a nested one, Prisma rolls back each level, and then empties the stack.
      return after(call(args), () => void setImmediate(() => stack.length === 0 && void watch.end(false)));
    },
  });
  return open;
}
