import { hasMethods } from '../../common/has-methods.js';
import type { SqlSession } from '../sql-session.js';
import { runInTransaction } from '../transactions/beginning.js';
import { before, hookOnce, intercept, type Interceptor } from '../transactions/interceptors.js';
import { TransactionWatch } from '../transactions/transaction-watch.js';
import { readProvided, UNSEEN, watchPromise } from '../transactions/watching.js';
import type { Source } from './library.js';

/** On the handler that all queries of one transaction or savepoint share. A query of a file has a copy of its members. */
const WATCH = Symbol('nestjs-fenced-lock watch');

/** The transactions of postgres.js, without those of `Bun.SQL`. */
export function createSources(sessionOf: (tx: object) => SqlSession): Source[] {
  const createWatch = (tx: object): TransactionWatch => {
    const watch = new TransactionWatch(() => sessionOf(tx));
    watch.statementsAreShown();
    // After a failed statement, `begin` rejects.
    watch.verified();
    return watch;
  };
  const attach = (sql: any): void => {
    hookOnce(Object.getPrototypeOf(sql.unsafe('')), { handle });
    hookOnce(sql, { begin: beginWith(createWatch) });
  };
  return [
    { methods: ['begin', 'largeObject'], attach },
    {
      methods: ['unsafe', 'savepoint'],
      read: (tx) => readProvided(tx) ?? (hasMethods(tx, 'beginDistributed') ? undefined : UNSEEN),
    },
  ];
}

/** Each way to start a query calls this method, perhaps several times. */
const handle: Interceptor = (call, args, query) => {
  const watch: TransactionWatch | undefined = query.handler?.[WATCH];
  if (watch && !query.executed && !endsOwnSavepoint(query))
    for (const { strings } of query.parts ?? [query]) noteQuery(watch, strings);
  return call(args);
};

/** Version 3 sends this like a query of the work. But it begins its savepoints before their callback, where nothing sees that. */
function endsOwnSavepoint({ strings, args }: any): boolean {
  return strings[0] === 'rollback to ' && /^"s\d/.test(args[0]?.value);
}

/** A fragment or a file hides its text, and so counts as a write. */
function noteQuery(watch: TransactionWatch, strings: readonly string[]): void {
  if (watch.noteStatement(strings.join('?') || '?') === 'rollback') watch.rolledBackTo(undefined);
}

/** @param outerTx given for its savepoints */
function beginWith(createWatch: (tx: object) => TransactionWatch, outerTx?: object): Interceptor {
  return (call, args) => {
    let begun: any;
    const run: Parameters<typeof watchPromise>[0] = (register) => {
      // `savepoint` also takes a query as a template.
      const work = Array.isArray(args[0]) ? (tx: any) => tx(...args) : args.at(-1);
      const runWork = (tx: any): unknown => {
        // A test can have replaced the method. And a provider and its Proxy each get a wrapper.
        if (!hasMethods(tx, 'savepoint', 'unsafe', 'file') || readProvided(tx)) return work(tx);
        const watch = register(tx);
        const nest = beginWith(createWatch, tx);
        tx.unsafe('').handler[WATCH] = watch;
        // After `rollback()`, `begin` resolves.
        intercept(tx, { savepoint: nest, begin: nest, rollback: before(watch.savepointBegun()) });
        return outerTx ? work(tx) : runInTransaction(readProvided(tx), () => work(tx));
      };
      return (begun = call(Array.isArray(args[0]) ? [runWork] : [...args.slice(0, -1), runWork]));
    };
    const ended = watchPromise(run, createWatch, outerTx);
    // Since version 4, the caller can stop the wait for a connection.
    const signal = (given: AbortSignal): unknown => {
      void begun.signal(given);
      return ended;
    };
    return begun?.cancel ? Object.assign(ended, { cancel: begun.cancel, signal }) : ended;
  };
}
