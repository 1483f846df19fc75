import { types } from 'node:util';
import { definesMethods, isInspectable, readValue } from '../../common/passive-reading.js';
import type { ObservedTransaction } from '../transactions/transaction-watch.js';
import { watchDeadlocks } from './hidden-rollbacks.js';
import { watchPrisma } from './prisma-transaction-ends.js';
import {
  providedTransactions,
  watchKnex,
  watchKysely,
  watchMysql,
  watchPg,
  watchSequelize,
  watchTypeOrm,
} from './transaction-ends.js';

/** Finds the transaction of one kind of object. Only `watch` changes an object. */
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

interface PgClient {
  /** The native client has none. */
  readonly connection?: object;
  getTransactionStatus(): string | null;
}

interface SequelizeTransaction {
  readonly sequelize?: object;
  readonly parent?: SequelizeTransaction;
  readonly finished?: string;
}

interface SequelizeClass {
  /** The namespace of `useCLS`. */
  readonly _cls?: { get(name: 'transaction'): SequelizeTransaction | null | undefined };
}

interface DrizzleTransaction {
  readonly session?: { readonly client?: { readonly connection?: object } };
  readonly resultKind?: string;
}

interface Kysely {
  readonly isTransaction: boolean;
  /** Only a transaction of `startTransaction()` has these two. */
  readonly isCommitted?: boolean;
  readonly isRolledBack?: boolean;
}

/** A transaction whose library shows neither its state nor its end. */
export const UNSEEN: ObservedTransaction = { state: () => 'unknown' };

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
    return { state: () => (runner.isTransactionActive ? activeState : 'ended'), watch: () => watchTypeOrm(runner) };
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
  read: (client: PgClient) => ({
    // The next request gets the same client from the pool, so its transaction can be a later one.
    state: () => (['T', 'E'].includes(client.getTransactionStatus() ?? '') ? 'unknown' : 'ended'),
    watch: client.connection && (() => watchPg(client)),
  }),
};

const knexTransaction: Reader = {
  methods: ['queryBuilder', 'isCompleted'],
  read(trx: KnexTransaction) {
    // A savepoint commits with its parent.
    let outermost = trx;
    while (outermost.parentTransaction) outermost = outermost.parentTransaction;
    return { state: () => (outermost.isCompleted() ? 'ended' : 'open'), watch: () => watchKnex(trx) };
  },
};

const kysely: Reader = {
  methods: ['selectFrom', 'withoutPlugins'],
  read(db: Kysely) {
    if (!db.isTransaction) return undefined;
    return { state: () => (db.isCommitted || db.isRolledBack ? 'ended' : 'unknown'), watch: () => watchKysely(db) };
  },
};

const sequelizeTransaction: Reader = {
  methods: ['afterCommit', 'rollback'],
  read(transaction: SequelizeTransaction) {
    // A stand-in of a test never ends.
    if (!transaction.sequelize) return undefined;
    let outermost = transaction;
    while (outermost.parent) outermost = outermost.parent;
    // The types of Sequelize lack `finished`, so its absence proves nothing.
    return { state: () => (outermost.finished ? 'ended' : 'unknown'), watch: () => watchSequelize(transaction) };
  },
};

const sequelizeWithCls: Reader = {
  methods: ['getDialect', 'getQueryInterface'],
  read(db: object) {
    const transaction = (methodsOf(db).constructor as SequelizeClass)._cls?.get('transaction');
    return transaction ? sequelizeTransaction.read(transaction) : undefined;
  },
};

const drizzleTransaction: Reader = {
  methods: ['$with', 'rollback'],
  read(tx: DrizzleTransaction) {
    // A synchronous transaction has committed before locked work begins.
    if (!tx.session || tx.resultKind === 'sync') return undefined;
    const { client } = tx.session;
    const defines = (...names: string[]): boolean => isInspectable(client) && definesMethods(client, names);
    if (defines(...pgClient.methods)) return pgClient.read(client!);
    const provided = readProvided(tx);
    if (provided) return provided;
    if (defines('escapeIdentifier', 'query') && client!.connection) return { ...UNSEEN, watch: () => watchPg(client) };
    return defines('beginTransaction', 'query') ? { ...UNSEEN, watch: () => watchMysql(client) } : UNSEEN;
  },
};

/** Their objects know the transaction of the running code, as `@Transactional()` begins it. */
const CONTEXT_READERS: readonly Reader[] = [
  clsTransactionHost,
  typeOrmDataSource,
  typeOrmManager,
  mikroOrmManager,
  sequelizeWithCls,
];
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
  if (!isInspectable(value)) return isPrismaTransaction(value) ? readPrisma(value) : undefined;
  const reader = findReader(READERS, value);
  if (reader) return reader.read(value);
  // In TypeORM, a repository of a transaction and the event of a subscriber have the runner.
  const runner = readValue(value, 'queryRunner');
  return isInspectable(runner) ? findReader([typeOrmQueryRunner], runner)?.read(runner) : undefined;
}

/** For an object that is known to stand for a transaction, even if its library is unknown. */
export function readKnownTransaction(tx: object): ObservedTransaction {
  return findContextReader(tx)?.read(tx) ?? readTransaction(tx) ?? readProvided(tx) ?? UNSEEN;
}

/** Looks only at the class, because the `instrument` of an application puts each provider into a Proxy. */
export function findContextReader(provider: object): Reader | undefined {
  const prototype: unknown = Object.getPrototypeOf(provider);
  return isInspectable(prototype) ? findReader(CONTEXT_READERS, prototype) : undefined;
}

function readProvided(tx: object): ObservedTransaction | undefined {
  const watch = providedTransactions.get(tx);
  return watch && { state: () => (watch.isOpen ? 'open' : 'ended'), watch: () => watchDeadlocks(watch, tx) };
}

/** A deep mock is a Proxy too, but has no version. */
function readPrisma(tx: { readonly _clientVersion?: unknown }): ObservedTransaction | undefined {
  if (typeof tx._clientVersion !== 'string') return undefined;
  return readProvided(tx) ?? { ...UNSEEN, watch: () => watchPrisma(tx) };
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
