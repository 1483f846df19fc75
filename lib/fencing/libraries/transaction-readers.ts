import { types } from 'node:util';
import { definesMethods, isInspectable, readValue } from '../../common/passive-reading.js';
import type { ObservedTransaction } from '../../locks/holding/lock-scope.js';

/** Finds the transaction of one kind of object. It changes nothing, and sends no statement. */
interface Reader {
  /** They identify the object. One is not enough, because a payment service can have `getTransactionStatus` too. */
  readonly methods: readonly [string, string];
  read(object: object): ObservedTransaction | undefined;
}

interface TransactionHost {
  readonly tx: object;
  isTransactionActive(): boolean;
}

interface DataSource {
  readonly manager: EntityManager;
  readonly options: { readonly type: string };
}

interface TypeOrmObject {
  readonly dataSource?: DataSource;
  /** The name of `dataSource` before TypeORM 1. */
  readonly connection: DataSource;
}

interface QueryRunner extends TypeOrmObject {
  readonly isTransactionActive: boolean;
}

interface EntityManager extends TypeOrmObject {
  readonly queryRunner?: QueryRunner;
}

interface KnexTransaction {
  readonly parentTransaction?: KnexTransaction;
  isCompleted(): boolean;
}

interface Kysely {
  readonly isTransaction: boolean;
  /** Only a transaction of `startTransaction()` has these two. */
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
}

const clsTransactionHost: Reader = {
  methods: ['withoutTransaction', 'isTransactionActive'],
  // The host can keep a transaction after its end, for code that nobody has awaited. So its library is asked too.
  read: (host: TransactionHost) =>
    methodsOf(host).isTransactionActive.call(host) ? readKnownTransaction(host.tx) : undefined,
};

const typeOrmDataSource: Reader = {
  methods: ['createEntityManager', 'createQueryRunner'],
  // With typeorm-transactional, this is the manager of the current transaction.
  read: ({ manager }: DataSource) => manager.queryRunner && typeOrmQueryRunner.read(manager.queryRunner),
};

const typeOrmManager: Reader = {
  methods: ['getTreeRepository', 'withRepository'],
  read: (manager: EntityManager) =>
    manager.queryRunner ? typeOrmQueryRunner.read(manager.queryRunner) : typeOrmDataSource.read(dataSourceOf(manager)),
};

const typeOrmQueryRunner: Reader = {
  methods: ['dropForeignKeys', 'startTransaction'],
  read(runner: QueryRunner) {
    // With SQLite, all requests share one runner, so its transaction can be a later one.
    const isShared = /sqlite|sqljs/.test(dataSourceOf(runner).options.type);
    const activeState = isShared ? 'unknown' : 'open';
    return { id: runner, state: () => (runner.isTransactionActive ? activeState : 'ended') };
  },
};

const mikroOrmManager: Reader = {
  methods: ['getUnitOfWork', 'getTransactionContext'],
  read(em: { getTransactionContext(): object | undefined }) {
    const transaction = methodsOf(em).getTransactionContext.call(em);
    return transaction && readKnownTransaction(transaction);
  },
};

const pgClient: Reader = {
  methods: ['escapeIdentifier', 'getTransactionStatus'],
  read: (client: { getTransactionStatus(): string | null }) => ({
    id: client,
    // The next request gets the same client from the pool, so its transaction can be a later one.
    state: () => (client.getTransactionStatus() === 'T' ? 'unknown' : 'ended'),
  }),
};

const knexTransaction: Reader = {
  methods: ['queryBuilder', 'isCompleted'],
  read(trx: KnexTransaction) {
    // A savepoint commits with its parent.
    if (trx.parentTransaction) return knexTransaction.read(trx.parentTransaction);
    return { id: trx, state: () => (trx.isCompleted() ? 'ended' : 'open') };
  },
};

const kysely: Reader = {
  methods: ['selectFrom', 'withoutPlugins'],
  read(db: Kysely) {
    if (!db.isTransaction) return undefined;
    if (db.isCommitted === undefined) return withUnknownState(db);
    return { id: db, state: () => (db.isCommitted || db.isRolledBack ? 'ended' : 'open') };
  },
};

const sequelizeTransaction: Reader = {
  methods: ['afterCommit', 'rollback'],
  read: (transaction: { readonly finished?: string }) => ({
    id: transaction,
    // The types of Sequelize lack `finished`, so its absence proves nothing.
    state: () => (transaction.finished ? 'ended' : 'unknown'),
  }),
};

const drizzleTransaction: Reader = { methods: ['$with', 'rollback'], read: withUnknownState };

/** Their objects know the transaction of the running code, as `@Transactional()` begins it. */
const CONTEXT_READERS: readonly Reader[] = [clsTransactionHost, typeOrmDataSource, typeOrmManager, mikroOrmManager];
const READERS: readonly Reader[] = [
  ...CONTEXT_READERS,
  typeOrmQueryRunner,
  pgClient,
  knexTransaction,
  kysely,
  sequelizeTransaction,
  drizzleTransaction,
];

/** Returns the transaction of any object. It runs no getter or method of an object that it doesn't recognize. */
export function readTransaction(value: object): ObservedTransaction | undefined {
  if (!isInspectable(value)) return isPrismaTransaction(value) ? withUnknownState(value) : undefined;
  const reader = findReader(READERS, value);
  if (reader) return reader.read(value);
  // In TypeORM, a repository of a transaction and the event of a subscriber have the runner.
  const runner = readValue(value, 'queryRunner');
  return isInspectable(runner) ? findReader([typeOrmQueryRunner], runner)?.read(runner) : undefined;
}

/** For an object that is known to stand for a transaction, even if its library is unknown. */
export function readKnownTransaction(tx: object): ObservedTransaction {
  return findContextReader(tx)?.read(tx) ?? readTransaction(tx) ?? withUnknownState(tx);
}

/** Looks only at the class, because the `instrument` of an application puts each provider into a Proxy. */
export function findContextReader(provider: object): Reader | undefined {
  const prototype: unknown = Object.getPrototypeOf(provider);
  return isInspectable(prototype) ? findReader(CONTEXT_READERS, prototype) : undefined;
}

export function withUnknownState(tx: object): ObservedTransaction {
  return { id: tx, state: () => 'unknown' };
}

function findReader(readers: readonly Reader[], object: object): Reader | undefined {
  return readers.find(({ methods }) => definesMethods(object, methods));
}

/**
 * A call through the provider itself would use up the answer of a spy, and have a span of its own. The method can still
 * call others on the provider, and then `@nestjs/observe` records a span.
 */
function methodsOf<T extends object>(provider: T): T {
  return Object.getPrototypeOf(provider) as T;
}

function dataSourceOf(object: TypeOrmObject): DataSource {
  return object.dataSource ?? object.connection;
}

/** Each client of Prisma is a Proxy. This runs only the trap `has`. */
function isPrismaTransaction(value: object): boolean {
  return types.isProxy(value) && '$queryRawUnsafe' in value && !('$connect' in value);
}
