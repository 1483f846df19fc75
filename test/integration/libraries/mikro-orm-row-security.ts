/** Runs in a process of its own, because Jest can't load version 7 of MikroORM. */
import { createRequire } from 'node:module';
import { fencedTransaction, fencingSchemaSql } from '../../../lib/fencing/index.js';

export type Outcome = 'right' | 'refused' | 'wrong';

export interface Matrix {
  /** By the name of the program: role, owner, change, relation and reader. */
  readonly outcomes: Record<string, Outcome>;
  readonly warnings: readonly string[];
}

type Work = (tx: any) => Promise<any>;

const secure = (table: string): string => `ALTER TABLE ${table} ADD tenant text DEFAULT 'a', ENABLE ROW LEVEL SECURITY;
  CREATE POLICY own ON ${table} USING (tenant IS NULL OR tenant = current_setting('app.tenant', true));`;

export const TABLES = `${fencingSchemaSql()}
  CREATE TABLE cart (id int PRIMARY KEY); INSERT INTO cart VALUES (1);
  CREATE TABLE item (id int PRIMARY KEY, price int, cart_id int);
  CREATE TABLE tip (id int PRIMARY KEY, price int, cart_id int);
  CREATE TABLE fee (id int PRIMARY KEY, price int);
  CREATE TABLE cart_fees (cart_id int, fee_id int);
  ${['cart', 'item', 'tip', 'fee', 'cart_fees'].map(secure).join('')}
  CREATE ROLE named LOGIN; ALTER ROLE named SET app.tenant = 'a';
  CREATE ROLE unnamed LOGIN;
  CREATE ROLE placeholder LOGIN; ALTER ROLE placeholder SET app.tenant = 'none';
  GRANT ALL ON ALL TABLES IN SCHEMA public TO named, unnamed, placeholder`;
const ROWS = `DELETE FROM item; DELETE FROM tip; DELETE FROM fee; DELETE FROM cart_fees;
  INSERT INTO item VALUES (1, 10, 1), (2, 20, 1); INSERT INTO tip VALUES (1, 20, 1);
  INSERT INTO fee VALUES (1, 10), (2, 20); INSERT INTO cart_fees VALUES (1, 1), (1, 2)`;

/** The connections of the first role name the tenant. With the others, each transaction does. */
const ROLES = ['named', 'unnamed', 'placeholder'];
const OWNERS = {
  secured: "ALTER TABLE cart ENABLE ROW LEVEL SECURITY; UPDATE cart SET tenant = 'a'",
  shared: 'ALTER TABLE cart ENABLE ROW LEVEL SECURITY; UPDATE cart SET tenant = NULL',
  open: 'ALTER TABLE cart DISABLE ROW LEVEL SECURITY',
};
/** What an earlier holder does, and the right sum of a collection and the right tip after that. */
const CHANGES = {
  unchanged: { sql: 'SELECT 1', sum: 30, tip: 20 },
  deleted: {
    sql: 'DELETE FROM item WHERE id = 2; DELETE FROM tip; DELETE FROM cart_fees WHERE fee_id = 2',
    sum: 10,
    tip: 0,
  },
  updated: {
    sql: ['item', 'fee', 'tip'].map((table) => `UPDATE ${table} SET price = 25 WHERE price = 20`).join(';'),
    sum: 35,
    tip: 25,
  },
};
const READS = ['items', 'fees', 'tip']
  .flatMap((relation) => ['earlier', 'reduce', 'query', 'fork'].map((reader) => ({ relation, reader })))
  .filter(({ relation, reader }) => relation !== 'tip' || reader !== 'reduce');
const PROGRAMS = Object.entries(OWNERS).flatMap(([owner, ownerSql]) =>
  Object.entries(CHANGES).flatMap(([name, change]) =>
    READS.map((read) => ({ name: `${owner} ${name} ${read.relation} ${read.reader}`, ownerSql, change, ...read })),
  ),
);

function defineEntities(EntitySchema: any): any[] {
  const [id, price] = [{ type: 'number', primary: true }, { type: 'number' }];
  const define = (name: string, properties: object): any =>
    new EntitySchema({ name, properties: { id, ...properties } });
  const Cart = define('Cart', {
    items: { kind: '1:m', entity: () => Item, mappedBy: 'cart' },
    fees: { kind: 'm:n', entity: () => Fee },
    tip: { kind: '1:1', entity: () => Tip, mappedBy: 'cart', nullable: true },
  });
  const Item = define('Item', { price, cart: { kind: 'm:1', entity: () => Cart } });
  const Tip = define('Tip', { price, cart: { kind: '1:1', entity: () => Cart, owner: true, inversedBy: 'tip' } });
  const Fee = define('Fee', { price });
  return [Cart, Item, Tip, Fee];
}

function priceOf(cart: any, relation: string, reader: string): number {
  if (relation === 'tip') return cart.tip?.price ?? 0;
  const rows = reader === 'reduce' ? cart[relation] : cart[relation].getItems();
  return rows.reduce((sum: number, { price }: any) => sum + price, 0);
}

/**
 * Runs the programs whose name matches `pattern`.
 * @param manifest the path of the `package.json` of the installed libraries
 */
export async function runMatrix(manifest: string, url: string, pattern: string): Promise<Matrix> {
  const loadLibrary = createRequire(manifest);
  const { EntitySchema, MikroORM } = loadLibrary('@mikro-orm/postgresql');
  const pool = new (loadLibrary('pg').Pool)({ connectionString: url });
  const outcomes: Record<string, Outcome> = {};
  const warnings: string[] = [];
  const noteWarning = ({ name, message }: Error): void => {
    if (name === 'LockOptionsWarning') warnings.push(message);
  };
  process.on('warning', noteWarning);
  for (const role of ROLES) {
    const entities = defineEntities(EntitySchema);
    const orm = await MikroORM.init({ clientUrl: Object.assign(new URL(url), { username: role }).href, entities });
    const asTenant =
      (work: Work): Work =>
      async (tx) => {
        if (role !== 'named') await tx.execute("SET LOCAL app.tenant = 'a'");
        return work(tx);
      };
    for (const { name, ownerSql, change, relation, reader } of PROGRAMS) {
      if (!new RegExp(pattern).test(`${role} ${name}`)) continue;
      await pool.query(`${ownerSql}; ${ROWS}`);
      const em = orm.em.fork();
      const find: Work = (tx) => tx.findOneOrFail(entities[0], 1, { populate: [relation] });
      const earlier = await em.transactional(asTenant(find));
      await pool.query(change.sql);
      const read: Work = async (tx) =>
        priceOf(reader === 'query' || reader === 'fork' ? await find(tx) : earlier, relation, reader);
      const call = fencedTransaction(
        reader === 'fork' ? em.fork() : em,
        { resource: 'cart', token: 1 },
        asTenant(read),
      );
      outcomes[`${role} ${name}`] = await judge(call, relation === 'tip' ? change.tip : change.sum);
    }
    await orm.close();
  }
  await pool.end();
  process.off('warning', noteWarning);
  return { outcomes, warnings };
}

async function judge(call: Promise<number>, rightPrice: number): Promise<Outcome> {
  try {
    return (await call) === rightPrice ? 'right' : 'wrong';
  } catch (error) {
    if ((error as Error).name === 'LockOptionsError') return 'refused';
    throw error;
  }
}
