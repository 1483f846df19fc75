import { definesMethods, isInspectable, isObject } from '../../common/passive-reading.js';
import { scopesOf, type LockScope } from '../../locks/units/lock-scope.js';
import type { TransactionWatch } from '../transactions/transaction-watch.js';
import { intercept, type Interceptor } from '../transactions/interceptors.js';
import { after, providedTransactions, watchPromise } from './transaction-ends.js';

/** Shows what only the code that begins a transaction knows: its end, or that locked work has begun it. */
interface Hook {
  readonly methods: readonly [string, string];
  /** Returns the object whose methods `install` replaces. */
  targetOf(provider: any): unknown;
  install(target: object): void;
}

const clsTransactionHost: Hook = {
  methods: ['withoutTransaction', 'isTransactionActive'],
  targetOf: (host) => host._options,
  install(adapter) {
    const begin: Interceptor = (call, [options, work, setTx, outerTx]) => {
      const run: Parameters<typeof watchPromise>[0] = (register, check) => {
        const setAndRegister = (tx?: object): void => {
          if (isObject(tx)) register(tx);
          setTx(tx);
        };
        return call([options, (...args: unknown[]) => check(work(...args)), setAndRegister, outerTx]);
      };
      return outerTx ? watchPromise(run, providedTransactions.get(outerTx)) : noteCommit(watchPromise(run));
    };
    intercept(adapter, { wrapWithTransaction: begin, wrapWithNestedTransaction: begin });
  },
};

const typeOrmDataSource: Hook = {
  methods: ['createEntityManager', 'createQueryRunner'],
  targetOf: (dataSource) => dataSource.driver,
  install(driver) {
    const createQueryRunner: Interceptor = (create, mode) => {
      const runner = create(mode);
      // SQLite has one runner, so locked work can't have a transaction of its own.
      if (findUnsavedWork().length === 0 || runner.isTransactionActive) return runner;
      intercept(runner, {
        commitTransaction: (call, args) => noteCommit(call(args), () => !runner.isTransactionActive),
      });
      return runner;
    };
    intercept(driver, { createQueryRunner });
  },
};

const mikroOrmManager: Hook = {
  methods: ['getUnitOfWork', 'getTransactionContext'],
  targetOf: (em) => em.driver.getConnection('write'),
  install(connection) {
    const isOutermost = (trx: any): boolean => !trx?.parentTransaction && !trx?.savepointName;
    intercept(connection, { commit: (call, args) => noteCommit(call(args), () => isOutermost(args[0])) });
  },
};

const sequelize: Hook = {
  methods: ['getDialect', 'getQueryInterface'],
  targetOf: (db) => db.queryInterface,
  install(queryInterface) {
    const commitTransaction: Interceptor = (call, args) => {
      // Version 5 needs its own promise of Bluebird back. Its caller handles an error.
      const commit = call(args);
      noteCommit(Promise.resolve(commit), () => !args[0].parent).catch(() => undefined);
      return commit;
    };
    intercept(queryInterface, { commitTransaction });
  },
};

/** Some drivers of Drizzle, such as postgres.js, commit where the transaction itself doesn't show it. */
const drizzleDatabase: Hook = {
  methods: ['selectDistinct', 'transaction'],
  targetOf: (db) => (db.resultKind === 'sync' ? undefined : db.session),
  install: (session) => watchDrizzleTransactions(session),
};

function watchDrizzleTransactions(target: object, outer?: TransactionWatch): void {
  const transaction: Interceptor = (call, [work, ...rest]) =>
    watchPromise((register, check) => {
      const run = (tx: object): unknown => {
        register(tx);
        watchDrizzleTransactions(tx, providedTransactions.get(tx));
        return check(work(tx));
      };
      return call([run, ...rest]);
    }, outer);
  intercept(target, { transaction });
}

const HOOKS: readonly Hook[] = [clsTransactionHost, typeOrmDataSource, mikroOrmManager, sequelize, drizzleDatabase];
const hooked = new WeakSet<object>();

/** Looks only at the class, because the `instrument` of an application puts each provider into a Proxy. */
export function hookProvider(provider: object): void {
  const prototype: unknown = Object.getPrototypeOf(provider);
  const hook = isInspectable(prototype) ? HOOKS.find(({ methods }) => definesMethods(prototype, methods)) : undefined;
  const target = hook?.targetOf(provider);
  if (!hook || !isObject(target) || hooked.has(target)) return;
  hooked.add(target);
  hook.install(target);
}

/** Returns the running work that is inside of the transaction of its caller. */
function findUnsavedWork(): LockScope[] {
  return scopesOf().filter(({ isUnsaved }) => isUnsaved);
}

/** Tells that work when it has committed a transaction of its own. */
function noteCommit(commit: Promise<unknown>, isOutermost = (): boolean => true): Promise<unknown> {
  const scopes = findUnsavedWork();
  if (scopes.length === 0) return commit;
  return after(commit, (hasSucceeded) => {
    if (hasSucceeded && isOutermost()) for (const scope of scopes) scope.savedByItself();
  });
}
