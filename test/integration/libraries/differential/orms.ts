import { execFile } from 'node:child_process';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import type { Load } from '../application.js';
import { LIBRARIES, type Family } from '../sql-libraries.js';
import { inSavepoint } from './query-builders.js';
import { FAILURE, type Client, type Subject } from './subject.js';

const SQL_SERVERS = ['postgres', 'mysql'] as const;

export const typeOrm: Subject = {
  servers: SQL_SERVERS,
  async open(load: Load, type: Family, url: string): Promise<Client> {
    const { DataSource, EntitySchema } = load('typeorm');
    const columns = { id: { type: 'int', primary: true }, balance: { type: 'int' } };
    const entities = [new EntitySchema({ name: 'Account', tableName: 'account', columns })];
    const root = await new DataSource({ type, url, entities }).initialize();
    return {
      root,
      query: (tx, sql) => tx.query(sql),
      own: (work, options) => (options ? root.transaction(options.isolationLevel, work) : root.transaction(work)),
      nest: (tx, work) => tx.transaction(work),
      close: () => root.destroy(),
      serializable: 'SERIALIZABLE',
    };
  },
  programs: {
    'a repository with a row lock': ({ transaction }) =>
      transaction(async (manager) => {
        const accounts = manager.getRepository('Account');
        const account = await accounts.findOne({ where: { id: 1 }, lock: { mode: 'pessimistic_write' } });
        return accounts.save({ ...account, balance: account.balance + 5 });
      }),
    async 'subscribers that write and read'({ client: { root }, transaction }) {
      const seen: unknown[] = [];
      let runner: unknown;
      root.subscribers.push({
        afterUpdate: ({ manager }: any) => manager.query('UPDATE item SET price = 0 WHERE id = 1'),
        beforeTransactionCommit: ({ manager }: any) => manager.query('UPDATE item SET price = 0 WHERE id = 2'),
        async afterTransactionCommit({ manager, queryRunner }: any) {
          seen.push(queryRunner === runner, await manager.findOneBy('Account', { id: 1 }));
        },
      });
      const call = transaction(async (manager) => {
        runner = manager.queryRunner;
        await manager.save('Account', { id: 1, balance: 7 });
      });
      await call.finally(() => root.subscribers.pop());
      return seen;
    },
  },
};

interface SequelizeClient extends Client {
  readonly Account: any;
}

export const sequelize: Subject<SequelizeClient> = {
  servers: SQL_SERVERS,
  async open(load: Load, family: Family, url: string): Promise<SequelizeClient> {
    const library = await LIBRARIES['Sequelize']!(load, family, url);
    const { root } = library;
    const settings = { tableName: 'account', timestamps: false, defaultScope: { where: { tenant: 'a' } } };
    return {
      ...library,
      Account: root.define('account', { balance: 'integer', tenant: 'text' }, settings),
      own: (work, options) => root.transaction({ ...options }, async (tx: unknown) => work(tx)),
      nest: (transaction, work) => root.transaction({ transaction }, async (tx: unknown) => work(tx)),
      serializable: 'SERIALIZABLE',
    };
  },
  programs: {
    'a scope with a row lock': ({ client: { Account }, transaction }) =>
      transaction(async (tx) => {
        const accounts = await Account.findAll({ transaction: tx, lock: true, order: ['id'] });
        await Promise.all(accounts.map((each: any) => each.update({ balance: each.balance + 1 }, { transaction: tx })));
        return accounts;
      }),
    async '`afterCommit`'({ client: { Account }, transaction }) {
      await transaction((tx) => void tx.afterCommit(() => Account.update({ balance: 0 }, { where: { id: 1 } })));
    },
  },
};

const PRISMA_MODELS = `
model account {
  id      Int    @id
  name    String
  balance Int
  tenant  String
  details Json?
  items   item[]
}
model item {
  id         Int     @id
  account_id Int
  price      Int
  deleted    Boolean
  account    account @relation(fields: [account_id], references: [id])
}
`;

async function generatePrismaClient(load: Load, family: Family): Promise<any> {
  const application = dirname(load.resolve('./package.json'));
  const folder = await mkdtemp(join(application, 'prisma-'));
  const schema = join(folder, 'schema.prisma');
  // Version 6 requires an address, and would otherwise use an engine that is not on the registry.
  const isVersion6 = load('prisma/package.json').version.startsWith('6.');
  const generator = `provider = "prisma-client-js"\n output = "./client"\n ${isVersion6 ? 'engineType = "client"' : ''}`;
  const source = `provider = "${family === 'postgres' ? 'postgresql' : family}"\n ${isVersion6 ? 'url = env("UNUSED")' : ''}`;
  await writeFile(schema, `generator client {\n ${generator}\n}\ndatasource db {\n ${source}\n}\n${PRISMA_MODELS}`);
  // Generating a client runs no engine, so any file can stand for one.
  const engines = { PRISMA_SCHEMA_ENGINE_BINARY: process.execPath, PRISMA_QUERY_ENGINE_LIBRARY: process.execPath };
  const command = [join(application, 'node_modules/prisma/build/index.js'), 'generate', '--schema', schema];
  await promisify(execFile)(process.execPath, command, {
    cwd: folder,
    env: { ...process.env, ...engines, CHECKPOINT_DISABLE: '1' },
  });
  return { ...load(join(folder, 'client/index.js')), remove: () => rm(folder, { recursive: true }) };
}

class MaskedNumber {
  readonly number = '0000111122223333';
  toJSON(): object {
    return { ending: this.number.slice(-4) };
  }
}

export const prisma: Subject = {
  servers: SQL_SERVERS,
  async open(load: Load, family: Family, url: string): Promise<Client> {
    const { PrismaClient, remove } = await generatePrismaClient(load, family);
    const { hostname: host, port, username: user } = new URL(url);
    const adapter =
      family === 'postgres'
        ? new (load('@prisma/adapter-pg').PrismaPg)({ connectionString: url })
        : new (load('@prisma/adapter-mariadb').PrismaMariaDb)({
            host,
            port,
            user,
            database: 'app',
            connectTimeout: 30_000,
          });
    const root = new PrismaClient({ adapter, transactionOptions: { maxWait: 60_000, timeout: 60_000 } });
    const query: Client['query'] = (tx, sql) => tx.$queryRawUnsafe(sql);
    return {
      root,
      query,
      own: (work, options, db = root) => db.$transaction(async (tx: unknown) => work(tx), options),
      // Version 6 has no nested transactions.
      nest: (tx, work) => (tx.$transaction ? tx.$transaction(work) : inSavepoint(query, tx, work)),
      close: () => root.$disconnect().then(remove),
      serializable: 'Serializable',
    };
  },
  programs: {
    'JSON with `toJSON()`': ({ transaction }) =>
      transaction((tx) => tx.account.update({ where: { id: 1 }, data: { details: { from: new MaskedNumber() } } })),
    'a nested write and the fluent API': ({ transaction }) =>
      transaction(async (tx) => {
        await tx.account.update({ where: { id: 2 }, data: { items: { create: { id: 9, price: 1, deleted: false } } } });
        return tx.account.findUnique({ where: { id: 2 } }).items({ orderBy: { id: 'asc' } });
      }),
    'extensions for queries, results and models'({ client: { root }, transaction }) {
      const alive = ({ args, query }: any): unknown => query({ ...args, where: { ...args.where, deleted: false } });
      const extended = root.$extends({
        query: { item: { findMany: alive } },
        result: { item: { cents: { needs: { price: true }, compute: ({ price }: any) => price * 100 } } },
        model: {
          account: {
            empty(this: any, id: number): unknown {
              return this.update({ where: { id }, data: { balance: 0 } });
            },
          },
        },
      });
      const work = async (tx: any): Promise<unknown> => [
        await tx.account.empty(1),
        await tx.item.findMany({ orderBy: { id: 'asc' } }),
      ];
      return transaction(work, undefined, extended);
    },
    'an error in a model of an extension'({ client: { root }, transaction }) {
      const work = async (tx: any): Promise<unknown> => {
        await tx.account.update({ where: { id: 1 }, data: { balance: 0 } });
        throw FAILURE;
      };
      return transaction(work, undefined, root.$extends({ name: 'empty' }));
    },
    'a record that is not found': ({ transaction }) =>
      transaction((tx) => tx.account.findUniqueOrThrow({ where: { id: 99 } })),
    async 'a timeout'({ client, transaction }) {
      const waitForTimeout = async (tx: any): Promise<void> => {
        await tx.account.update({ where: { id: 1 }, data: { balance: 0 } });
        for (let isOpen = true; isOpen;) {
          await setTimeout(100);
          isOpen = await client.query(tx, 'SELECT 1').then(
            () => true,
            () => false,
          );
        }
      };
      const { name, code, message } = await transaction(waitForTimeout, { timeout: 2000 }).catch(
        (error: unknown) => error,
      );
      return [name, code, message.includes('timeout')];
    },
  },
};
