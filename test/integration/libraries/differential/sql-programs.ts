import { FAILURE, rowsOf, type Client, type Program } from './subject.js';

const add = (id: number, amount: number): string => `UPDATE account SET balance = balance + ${amount} WHERE id = ${id}`;
const DUPLICATE = "INSERT INTO account (id, name, balance, tenant) VALUES (1, 'twice', 0, 'a')";

async function read(client: Client, tx: unknown, sql: string): Promise<unknown[]> {
  return rowsOf(await client.query(tx, sql));
}

/** The programs that each library for SQL runs. */
export const SQL_PROGRAMS: Readonly<Record<string, Program>> = {
  'a transfer': ({ client, transaction }) =>
    transaction(async (tx) => {
      await client.query(tx, add(1, -5));
      await client.query(tx, add(2, 5));
      return read(client, tx, 'SELECT id, balance FROM account ORDER BY id');
    }),

  'an error of the work': ({ client, transaction }) =>
    transaction(async (tx) => {
      await client.query(tx, add(1, 5));
      throw FAILURE;
    }),

  'an error of a statement': ({ client, transaction }) =>
    transaction(async (tx) => {
      await client.query(tx, add(1, 5));
      await client.query(tx, DUPLICATE);
    }),

  'an error of the commit (postgres)': ({ client, transaction }) =>
    transaction(async (tx) => void (await client.query(tx, 'INSERT INTO item VALUES (9, 99, 1, false)'))),

  'a failed savepoint': ({ client, transaction }) =>
    transaction(async (tx) => {
      await client.query(tx, add(1, 5));
      const failing = async (nested: unknown): Promise<void> => {
        await client.query(nested, add(2, 5));
        await client.query(nested, DUPLICATE);
      };
      const outcome = await client.nest(tx, failing).catch(() => 'caught');
      await client.nest(tx, async (nested) => void (await client.query(nested, add(3, 5))));
      return outcome;
    }),

  'parallel statements': ({ client, transaction }) =>
    transaction(async (tx) => {
      await Promise.all([1, 2, 3].map((id) => client.query(tx, add(id, id))));
      return Promise.all([1, 2].map((id) => read(client, tx, `SELECT balance FROM account WHERE id = ${id}`)));
    }),

  'parallel transactions': ({ client, transaction }) =>
    Promise.all([1, 2, 3].map((id) => transaction(async (tx) => void (await client.query(tx, add(id, id)))))),

  'an isolation level (postgres)': ({ client, transaction }) =>
    transaction((tx) => read(client, tx, "SELECT current_setting('transaction_isolation') AS level"), {
      isolationLevel: client.serializable,
    }),

  // At this level, a plain read takes a lock on its row.
  'an isolation level (mysql)': ({ client, transaction }) =>
    transaction(
      async (tx) => {
        await client.query(tx, 'SELECT balance FROM account WHERE id = 1');
        return read(
          client,
          tx,
          "SELECT lock_mode AS mode FROM performance_schema.data_locks WHERE object_name = 'account' ORDER BY 1",
        );
      },
      { isolationLevel: client.serializable },
    ),

  'row-level security (postgres)': ({ client, transaction }) =>
    transaction(async (tx) => {
      await client.query(tx, "SELECT set_config('app.tenant', 'b', true)");
      await client.query(tx, 'UPDATE account SET balance = 0');
      return read(client, tx, 'SELECT id FROM account');
    }),

  async 'a job with 200 transactions (postgres)'({ client, transaction }) {
    for (let step = 0; step < 200; step++) await transaction(async (tx) => void (await client.query(tx, add(1, 1))));
  },
};
