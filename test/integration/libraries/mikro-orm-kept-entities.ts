/** Runs in a process of its own, because Jest can't load version 7 of MikroORM. */
import { deepStrictEqual, equal, rejects } from 'node:assert/strict';
import { createRequire } from 'node:module';
import { setImmediate } from 'node:timers/promises';
import { fencedTransaction, fencingSchemaSql } from '../../../lib/fencing/index.js';

type Work = (tx: any) => unknown;

interface Context {
  readonly em: any;
  /** Sends a statement as another writer, whom no policy restricts. */
  run(sql: string): Promise<any[]>;
  guarded(work: Work): Promise<any>;
  /** Loads the invoice 1 before the guarded call, as its tenant. */
  load(options?: object): Promise<any>;
  /** Queries the invoice 1. */
  find(tx: any, options?: object): Promise<any>;
  readonly Invoice: any;
}

/** Only a transaction that has named the tenant sees the rows of a secured table. */
const TABLES = `DROP SCHEMA public CASCADE; CREATE SCHEMA public; ${fencingSchemaSql()}
  CREATE TABLE invoice (id int PRIMARY KEY, total int, note text);
  CREATE TABLE line (id int PRIMARY KEY, price int, invoice_id int);
  CREATE TABLE receipt (id int PRIMARY KEY, invoice_id int);
  CREATE TABLE batch (id int PRIMARY KEY, first_id int);
  CREATE TABLE batch_invoices (batch_id int, invoice_id int);
  INSERT INTO invoice VALUES (1, 0); INSERT INTO line VALUES (1, 10, 1), (2, 500, 1); INSERT INTO receipt VALUES (1, 1);
  INSERT INTO batch VALUES (1, 1); INSERT INTO batch_invoices VALUES (1, 1);
  DO $$ BEGIN CREATE ROLE app LOGIN; EXCEPTION WHEN duplicate_object THEN END $$;
  GRANT USAGE ON SCHEMA public TO app; GRANT ALL ON ALL TABLES IN SCHEMA public TO app`;
const secure = (table: string): string => `ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY;
  CREATE POLICY own ON ${table} USING (current_setting('app.tenant', true) = 'a')`;
const RELATIONS = `SELECT (SELECT count(invoice_id)::int FROM line) AS lines, (SELECT invoice_id FROM receipt) AS receipt,
  (SELECT first_id FROM batch) AS first, (SELECT count(*)::int FROM batch_invoices) AS batches`;
const INTACT = [{ lines: 2, receipt: 1, first: 1, batches: 1 }];
const UNSAFE_CHANGE = /Invalid entity "Invoice".*Query the entity in the work/;

const nameTenant = (tx: any): Promise<unknown> => tx.execute("SET LOCAL app.tenant = 'a'");
const asTenant =
  (work: Work): Work =>
  (tx) =>
    nameTenant(tx).then(() => work(tx));
const totalOf = async ({ run }: Context): Promise<number> => (await run('SELECT total FROM invoice'))[0].total;

function defineEntities(EntitySchema: any): any[] {
  const id = { type: 'number', primary: true };
  const toInvoice = { entity: () => Invoice, nullable: true };
  const Invoice: any = new EntitySchema({
    name: 'Invoice',
    properties: {
      id,
      total: { type: 'number' },
      note: { type: 'string', nullable: true },
      lines: { kind: '1:m', entity: () => Line, mappedBy: 'invoice', orphanRemoval: true, orderBy: { id: 'asc' } },
      receipt: { kind: '1:1', entity: () => Receipt, mappedBy: 'invoice', nullable: true },
      batches: { kind: 'm:n', entity: () => Batch, mappedBy: 'invoices' },
    },
  });
  const Line = new EntitySchema({
    name: 'Line',
    properties: { id, price: { type: 'number' }, invoice: { kind: 'm:1', ...toInvoice } },
  });
  const Receipt = new EntitySchema({
    name: 'Receipt',
    properties: { id, invoice: { kind: '1:1', ...toInvoice, owner: true, inversedBy: 'receipt' } },
  });
  const Batch = new EntitySchema({
    name: 'Batch',
    properties: {
      id,
      first: { kind: 'm:1', ...toInvoice, mapToPk: true },
      invoices: { kind: 'm:n', entity: () => Invoice, owner: true, inversedBy: 'batches' },
    },
  });
  return [Invoice, Line, Receipt, Batch];
}

const warnings: string[] = [];
const noteWarning = ({ message }: Error): void => void warnings.push(message);

const READERS: Record<string, Work> = {
  'a loop': (lines) => [...lines].length,
  'map()': (lines) => lines.map(String).length,
  'reduce()': (lines) => lines.reduce((count: number) => count + 1, 0),
  'loadItems()': async (lines) => (await lines.loadItems()).length,
  length: (lines) => lines.length,
  'count()': (lines) => lines.count(),
  'an index': (lines) => (lines[1].price === 500 ? 2 : 0),
};

function warnsOfAddedRows(read: Work): (context: Context) => Promise<void> {
  return async ({ run, guarded, load }) => {
    const invoice = await load({ populate: ['lines'], strategy: 'joined', populateWhere: { lines: { price: 10 } } });
    const countWarnings = (): Promise<number> =>
      setImmediate().then(() => warnings.filter((text) => text.includes('Invoice.lines')).length);
    await run("UPDATE invoice SET note = 'changed'");
    await guarded(() => invoice.total++);
    deepStrictEqual([invoice.lines.length, invoice.lines[1], await countWarnings()], [1, undefined, 0]);
    equal(await guarded(() => read(invoice.lines)), 2);
    equal(await countWarnings(), 1);
  };
}

export const CHECKS: Record<string, (context: Context) => Promise<void>> = {
  async 'keeps all keys that refer to a hidden row, however the work gets its entity'(context) {
    const { em, run, guarded, load, find } = context;
    await run(secure('invoice'));
    const invoice = await load();
    await guarded(() => undefined);
    await guarded(async (tx) => equal(await find(tx), null));
    await guarded(asTenant(async (tx) => (await find(tx)).total++));
    await em.transactional(asTenant(() => invoice.total++));
    deepStrictEqual([await totalOf(context), await run(RELATIONS)], [2, INTACT]);
  },

  async 'gives a query of the work what an earlier holder has written to a hidden row'(context) {
    const { run, guarded, load, find } = context;
    await run(`${secure('invoice')}; ${secure('line')}`);
    await load();
    await run('UPDATE invoice SET total = 7; INSERT INTO line VALUES (3, 5, 1)');
    const addLines = async (tx: any): Promise<void> => {
      const invoice = await find(tx, { populate: ['lines'] });
      for (const { price } of invoice.lines) invoice.total += price;
    };
    await guarded(asTenant(addLines));
    equal(await totalOf(context), 522);
  },

  async 'saves the changes to a hidden row that nobody else has changed'(context) {
    const { run, guarded, load } = context;
    await run(secure('invoice'));
    const invoice = await load();
    invoice.note = 'unsaved';
    await guarded(asTenant(() => invoice.total++));
    deepStrictEqual(await run('SELECT total, note FROM invoice'), [{ total: 1, note: 'unsaved' }]);
  },

  async 'refuses to overwrite a hidden row that has changed, also in a flush of the work'(context) {
    const { run, guarded, load, find } = context;
    await run(secure('invoice'));
    const invoice = await load();
    await run('UPDATE invoice SET total = 7');
    const endings: Work[] = [() => undefined, (tx) => tx.flush(), (tx) => tx.transactional(() => undefined), find];
    for (const end of endings) {
      await guarded(() => undefined);
      const work: Work = (tx) => {
        invoice.total++;
        return end(tx);
      };
      await rejects(guarded(asTenant(work)), UNSAFE_CHANGE);
    }
    await guarded(asTenant(async (tx) => (await find(tx)).total++));
    equal(await totalOf(context), 8);
  },

  async 'refuses a change to a row that stays hidden'({ run, guarded, load }) {
    await run(secure('invoice'));
    const invoice = await load();
    await rejects(
      guarded(() => invoice.total++),
      UNSAFE_CHANGE,
    );
  },

  async 'empties no collection and no relation whose rows are hidden'({ run, guarded, load }) {
    await run(['line', 'receipt', 'batch_invoices'].map(secure).join(';'));
    const invoice = await load();
    equal(await guarded(() => invoice.receipt.id), 1);
    for (const name of ['lines', 'batches']) {
      await rejects(guarded(asTenant(() => invoice[name].getItems())), /row-level security.*collection\.load\(\)/);
    }
    equal((await guarded(asTenant(() => invoice.lines.loadItems()))).length, 2);
    deepStrictEqual(await run(RELATIONS), INTACT);
  },

  async 'keeps a hidden relation if the work queries its owner before it names the tenant'({
    run,
    guarded,
    load,
    find,
  }) {
    await run(secure('receipt'));
    await load();
    equal(await guarded(async (tx) => (await find(tx)).receipt.id), 1);
  },

  async 'deletes nothing that the tenant of the connection does not see, also after a failed call'({
    em,
    run,
    guarded,
    load,
  }) {
    await run(`${['line', 'receipt', 'batch_invoices'].map(secure).join(';')};
      ALTER TABLE invoice ENABLE ROW LEVEL SECURITY; CREATE POLICY shared ON invoice USING (true)`);
    em.getEventManager().registerSubscriber({
      afterTransactionStart: ({ transaction }: any) =>
        em.getConnection().execute("SET LOCAL app.tenant = 'none'", [], 'run', transaction),
    });
    const invoice = await load();
    await rejects(guarded(asTenant(() => Promise.reject(new Error('Declined')))), /Declined/);
    await em.transactional(asTenant(() => invoice.total++));
    deepStrictEqual(await run(RELATIONS), INTACT);
    deepStrictEqual(await guarded(asTenant(() => [invoice.receipt?.id, invoice.lines.length])), [1, 2]);
    equal(invoice.batches.length, 1);
  },

  async 'lets a service that forks only outside of a transaction call itself'({ em }) {
    const injected = em.fork({ useContext: true });
    const call = (work: Work): Promise<unknown> =>
      fencedTransaction(injected.isInTransaction() ? injected : injected.fork(), { resource: 'a', token: 1 }, work);
    equal(await call((outer) => call((inner) => inner === outer)), true);
  },

  async 'keeps the keys that still refer to a deleted row'({ em, run, guarded, load, find }) {
    for (const populate of [[], ['lines'], ['receipt'], ['batches']]) {
      em.clear();
      await run('INSERT INTO invoice VALUES (1, 0) ON CONFLICT DO NOTHING');
      await load({ populate });
      await run('DELETE FROM invoice');
      await guarded(async (tx) => equal(await find(tx), null));
      deepStrictEqual([populate, await run(RELATIONS)], [populate, INTACT]);
    }
  },

  async 'refuses to create a row again if its earlier entity must stay'({ run, guarded, load, Invoice }) {
    await load();
    await run('DELETE FROM invoice');
    await rejects(
      guarded((tx) => tx.create(Invoice, { id: 1, total: 3 })),
      /can't create it again.*em\.fork\(\)/,
    );
  },

  async 'refuses a change to a deleted row, from before and in the work'({ em, run, guarded, load }) {
    for (const isBefore of [true, false]) {
      em.clear();
      await run('INSERT INTO invoice VALUES (1, 0) ON CONFLICT DO NOTHING');
      const invoice = await load({ populate: [] });
      await run('DELETE FROM invoice');
      if (isBefore) invoice.total++;
      await rejects(
        guarded(() => isBefore || invoice.total++),
        UNSAFE_CHANGE,
      );
    }
  },

  async 'lets the work create a deleted row again'(context) {
    const { em, run, guarded, load, find, Invoice } = context;
    for (const policy of ['SELECT 1', secure('invoice')]) {
      em.clear();
      await run(policy);
      await load({ populate: ['lines'] });
      await run('DELETE FROM invoice; DELETE FROM line; DELETE FROM receipt');
      await guarded(asTenant(async (tx) => (await find(tx)) ?? tx.create(Invoice, { id: 1, total: 3 })));
      equal(await totalOf(context), 3);
    }
  },

  ...Object.fromEntries(
    Object.entries(READERS).map(([name, read]) => [
      `warns if the work reads added rows through ${name}, also if their owner has changed`,
      warnsOfAddedRows(read),
    ]),
  ),
};

/** @param manifest the path of the `package.json` of the installed libraries */
export async function check(manifest: string, url: string, name: string): Promise<string> {
  const loadLibrary = createRequire(manifest);
  const { EntitySchema, MikroORM } = loadLibrary('@mikro-orm/postgresql');
  const pool = new (loadLibrary('pg').Pool)({ connectionString: url });
  await pool.query(TABLES);
  const entities = defineEntities(EntitySchema);
  const orm = await MikroORM.init({ clientUrl: Object.assign(new URL(url), { username: 'app' }).href, entities });
  const em = orm.em.fork();
  const [Invoice] = entities;
  const find: Context['find'] = (tx, options) => tx.findOne(Invoice, 1, options);
  warnings.length = 0;
  process.on('warning', noteWarning);
  try {
    await CHECKS[name]!({
      em,
      Invoice,
      find,
      run: async (sql) => (await pool.query(sql)).rows,
      guarded: (work) => fencedTransaction(em, { resource: 'invoice:1', token: 1 }, work),
      load: (options = { populate: ['lines', 'receipt', 'batches.invoices'] }) =>
        em.transactional(asTenant((tx) => find(tx, options))),
    });
    return 'passed';
  } finally {
    process.off('warning', noteWarning);
    await Promise.all([orm.close(), pool.end()]);
  }
}
