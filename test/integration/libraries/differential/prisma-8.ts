import { setTimeout } from 'node:timers/promises';
import type { Load } from '../application.js';
import { openPrisma8, type Family } from '../sql-libraries.js';
import type { Client, Subject } from './subject.js';

function defineModels({ field, model, rel, type }: any): object {
  const integer = (): any => field.column(type.Int());
  const Account = model('Account', { fields: { id: integer().id(), balance: integer() } });
  const Item = model('Item', {
    fields: { id: integer().id(), account_id: integer(), price: integer(), deleted: field.column(type.Boolean()) },
  });
  return {
    Account: Account.relations({ items: rel.hasMany(Item, { by: 'account_id' }) }).sql({ table: 'account' }),
    Item: Item.sql({ table: 'item' }),
  };
}

/** A write with several statements, for which Prisma sets a savepoint. */
function addItem(tx: any, id: number): Promise<unknown> {
  const items = (relation: any): unknown => relation.create([{ id, price: 1, deleted: false }]);
  return tx.orm.public.Account.where({ id: 2 }).updateFirst({ balance: id, items });
}

export const prisma8: Subject = {
  servers: ['postgres'],
  async open(load: Load, _family: Family, url: string): Promise<Client> {
    const library = await openPrisma8(load, { url }, defineModels);
    return {
      ...library,
      own: (work, options) => library.root.transaction(work, options),
      nest: (tx, work) => tx.transaction(work),
      serializable: 'Serializable',
    };
  },
  programs: {
    'a model with a row lock': ({ transaction }) =>
      transaction(async (tx) => {
        const account = tx.orm.public.Account.where({ id: 1 });
        const { balance } = await account.forUpdate().first();
        return account.updateFirst({ balance: balance + 5 });
      }),
    'nested writes, of which one fails': ({ transaction }) =>
      transaction(async (tx) => {
        await addItem(tx, 9);
        const code = await addItem(tx, 1).catch(({ sqlState }: any) => sqlState);
        return [code, await tx.orm.public.Account.where({ id: 2 }).include('items').first()];
      }),
    'a stream that ends early': ({ transaction }) =>
      transaction(async (tx) => {
        for await (const { id } of tx.query(tx.sql.public.item.select('id').orderBy('id').build())) {
          if (id === 2) return tx.orm.public.Item.where({ id }).deleteFirst();
        }
      }),
    'a query that the work returns': ({ transaction }) =>
      transaction((tx) => tx.query(tx.sql.public.account.select('id').orderBy('id').build())),
    async 'a prepared statement'({ client: { root }, transaction }) {
      const byId = await root.prepare({ id: 'pg/int4@1' }, ({ id }: any) =>
        root.raw.sql`SELECT balance FROM account WHERE id = ${id}`.returnsRow({ balance: 'pg/int4@1' }).build(),
      );
      return transaction((tx) => byId.query(tx, { id: 2 }).firstOrThrow());
    },
    'a record that is not found': ({ transaction }) =>
      transaction((tx) => tx.orm.public.Account.where({ id: 99 }).all().firstOrThrow()),
    async 'an error after a timeout'({ client, transaction }) {
      const waitForTimeout = async (tx: any): Promise<void> => {
        while (!tx.invalidated) await setTimeout(20);
        await client.query(tx, 'UPDATE account SET balance = 0');
      };
      await transaction(waitForTimeout, { timeout: 200 });
    },
  },
};
