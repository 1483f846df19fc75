type Work = (tx: any) => Promise<unknown>;
export type Begin = (db: any, work: Work) => Promise<unknown>;

async function finish(work: Promise<unknown>, commit: () => unknown, rollBack: () => unknown): Promise<void> {
  try {
    await work;
  } catch (error) {
    await rollBack();
    throw error;
  }
  await commit();
}

/** Each way in which the manual of a library begins a transaction. The first one has a callback. */
export const BEGINNINGS: Readonly<Record<string, Readonly<Record<string, Begin>>>> = {
  TypeORM: {
    'dataSource.transaction': (db, work) => db.transaction(work),
    'manager.transaction': (db, work) => db.manager.transaction(work),
    async startTransaction(db, work) {
      const runner = db.createQueryRunner();
      await runner.connect();
      await runner.startTransaction();
      await finish(
        work(runner.manager),
        () => runner.commitTransaction(),
        () => runner.rollbackTransaction(),
      ).finally(() => runner.release());
    },
    async 'startTransaction without connect'(db, work) {
      const runner = db.createQueryRunner();
      await runner.startTransaction();
      await finish(
        work(runner.manager),
        () => runner.commitTransaction(),
        () => runner.rollbackTransaction(),
      ).finally(() => runner.release());
    },
  },
  Prisma: { $transaction: (db, work) => db.$transaction(work) },
  'Prisma 8': { transaction: (db, work) => db.transaction(work) },
  Drizzle: { transaction: (db, work) => db.transaction(work) },
  'postgres.js': { begin: (sql, work) => sql.begin(work) },
  Knex: {
    'a callback': (db, work) => db.transaction(work),
    async 'no callback'(db, work) {
      const trx = await db.transaction();
      await finish(
        work(trx),
        () => trx.commit(),
        () => trx.rollback(),
      );
    },
    async transactionProvider(db, work) {
      const trx = await db.transactionProvider()();
      await finish(
        work(trx),
        () => trx.commit(),
        () => trx.rollback(),
      );
    },
  },
  Kysely: {
    transaction: (db, work) => db.transaction().execute(work),
    async startTransaction(db, work) {
      const trx = await db.startTransaction().execute();
      await finish(
        work(trx),
        () => trx.commit().execute(),
        () => trx.rollback().execute(),
      );
    },
  },
  Sequelize: {
    managed: (db, work) => db.transaction(work),
    async unmanaged(db, work) {
      const transaction = await db.transaction();
      await finish(
        work(transaction),
        () => transaction.commit(),
        () => transaction.rollback(),
      );
    },
  },
  MikroORM: {
    transactional: (em, work) => em.fork().transactional(work),
    async begin(em, work) {
      const fork = em.fork();
      await fork.begin();
      await finish(
        work(fork),
        () => fork.commit(),
        () => fork.rollback(),
      );
    },
  },
  Mongoose: {
    async withTransaction(db, work) {
      const session = await db.startSession();
      await session.withTransaction(work).finally(() => session.endSession());
    },
    'connection.transaction': (db, work) => db.transaction(work),
    async startTransaction(db, work) {
      const session = await db.startSession();
      session.startTransaction();
      await finish(
        work(session),
        () => session.commitTransaction(),
        () => session.abortTransaction(),
      );
      await session.endSession();
    },
  },
};

/** The forms that put their transaction into an async context. `release/open-transactions` has those of further packages. */
export const WITH_CONTEXT = ['transactional', 'connection.transaction'];
