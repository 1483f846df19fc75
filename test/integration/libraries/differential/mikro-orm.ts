import type { Load } from '../application.js';
import type { Family } from '../sql-libraries.js';
import type { Client, Subject } from './subject.js';

export interface MikroOrmClient extends Client {
  readonly Account: any;
  readonly Item: any;
  /** The `flush` hooks that have run. */
  readonly flushes: string[];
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
    'a collection with a condition': ({ client: { Account }, transaction }) =>
      transaction(async (em) => {
        const options = { populate: ['items'], populateWhere: { items: { price: 10 } } };
        const account = await em.findOneOrFail(Account, 1, options);
        return (account.balance = account.items.reduce((sum: number, item: any) => sum + item.price, 0));
      }),
  },
};
