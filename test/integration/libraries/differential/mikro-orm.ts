import type { Load } from '../application.js';
import type { Family } from '../sql-libraries.js';
import type { Client, Context, Subject } from './subject.js';

export interface MikroOrmClient extends Client {
  readonly Account: any;
  readonly Item: any;
  /** The `flush` hooks that have run. */
  readonly flushes: string[];
}

/**
 * Loads entities before the transaction, as a request does. The guard reads those again, so the count of the rows starts
 * after one transaction under the same lock. That one has the reload, and the result shows what it has left.
 */
function withEarlierEntities(
  load: (em: any, client: MikroOrmClient) => Promise<any>,
  work: (tx: any, loaded: any, client: MikroOrmClient) => unknown,
): (context: Context<MikroOrmClient>) => Promise<unknown> {
  return async ({ client, transaction, restartCount }) => {
    const em = client.root.fork();
    const loaded = await load(em, client);
    const result = await transaction((tx) => work(tx, loaded, client), undefined, em);
    await restartCount();
    const again = await transaction((tx) => work(tx, loaded, client), undefined, em);
    return [result, again, loaded];
  };
}

function sumItems(options: object): (tx: any, loaded: any, client: MikroOrmClient) => Promise<number> {
  return async (tx, _loaded, { Account }) => {
    const account = await tx.findOneOrFail(Account, 1, options);
    return (account.balance = account.items.reduce((sum: number, item: any) => sum + item.price, 0));
  };
}

/** The guard reads the rows that the work queries, and MikroORM takes them from its identity map. So none are counted. */
function withItems(options: object): (context: Context<MikroOrmClient>) => Promise<unknown> {
  const program = withEarlierEntities((em, { Account }) => em.findOneOrFail(Account, 1, options), sumItems(options));
  return (context) => program(context).finally(() => context.restartCount());
}

export const mikroOrm: Subject<MikroOrmClient> = {
  servers: ['postgres', 'mysql'],
  async open(load: Load, family: Family, clientUrl: string): Promise<MikroOrmClient> {
    const { MikroORM, EntitySchema } = load(`@mikro-orm/${family === 'postgres' ? 'postgresql' : 'mysql'}`);
    const id = { type: 'number', primary: true };
    const Account = new EntitySchema({
      name: 'Account',
      properties: {
        id,
        name: { type: 'string' },
        balance: { type: 'number' },
        tenant: { type: 'string', lazy: true },
        details: { type: 'json', nullable: true },
        items: { kind: '1:m', entity: () => Item, mappedBy: 'account', orphanRemoval: true, orderBy: { id: 'asc' } },
      },
    });
    const Item: any = new EntitySchema({
      name: 'Item',
      filters: { alive: { name: 'alive', cond: { deleted: false }, default: true } },
      properties: {
        id,
        price: { type: 'number' },
        deleted: { type: 'boolean' },
        account: { kind: 'm:1', entity: () => Account },
      },
    });
    const flushes: string[] = [];
    const subscribers = [
      { beforeFlush: () => void flushes.push('before'), afterFlush: () => void flushes.push('after') },
    ];
    const orm = await MikroORM.init({ clientUrl, entities: [Account, Item], subscribers });
    return {
      root: orm.em,
      Account,
      Item,
      flushes,
      query: (em, sql) => em.execute(sql, [], sql.startsWith('SELECT') ? 'all' : 'run'),
      own: (work, options, em = orm.em) => em.transactional(work, { ...options }),
      nest: (em, work) => em.transactional(work),
      close: () => orm.close(),
      serializable: 'serializable',
    };
  },
  programs: {
    async 'a unit of work with hooks'({ client: { Account, Item, flushes }, transaction }) {
      flushes.length = 0;
      const account = await transaction(async (em) => {
        const found = await em.findOneOrFail(Account, 1, { populate: ['items'] });
        found.items.remove(found.items[0]);
        found.items.add(em.create(Item, { id: 9, price: 1, deleted: false }));
        return found;
      });
      return [account, [...flushes]];
    },
    'an earlier collection with a default filter': withItems({ populate: ['items'] }),
    'an earlier collection without filters': withItems({ populate: ['items'], filters: false }),
    'an earlier joined collection with a condition': withItems({
      populate: ['items'],
      strategy: 'joined',
      populateWhere: { items: { price: 10 } },
    }),
    'an earlier collection with a condition': withItems({
      populate: ['items'],
      strategy: 'select-in',
      populateWhere: { items: { price: 10 } },
    }),
    'an earlier collection with a condition that the work does not use': withEarlierEntities(
      (em, { Account }) =>
        em.findOneOrFail(Account, 1, { populate: ['items'], populateWhere: { items: { price: 10 } } }),
      (_tx, account) => ++account.balance,
    ),
    'an earlier partial entity': withEarlierEntities(
      (em, { Account }) => em.findOneOrFail(Account, 1, { fields: ['name'] }),
      (_tx, account) => (account.name += '!'),
    ),
    'an earlier change that is only valid after the work': withEarlierEntities(
      async (em, { Account }) => Object.assign(await em.findOneOrFail(Account, 1), { name: null }),
      (_tx, account) => (account.name = 'valid'),
    ),
    async 'a job that loads and saves 200 entities (postgres)'({ client: { root, Item }, transaction }) {
      const em = root.fork();
      const items = Array.from({ length: 200 }, (_, index) => ({
        id: 10 + index,
        account: 2,
        price: 1,
        deleted: false,
      }));
      await em.insertMany(Item, items);
      const found = await transaction((tx) => tx.find(Item, { account: 2 }), undefined, em);
      for (const item of found) await transaction(() => void item.price++, undefined, em);
    },
  },
};
