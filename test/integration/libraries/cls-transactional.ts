/** Runs in a process of its own, because Jest can't let these CommonJS packages load Nest. */
import 'reflect-metadata';
import { createRequire } from 'node:module';
import { compileFunction } from 'node:vm';
import { Injectable, Module } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { transformSync } from '@swc/core';
import type { SqlPool } from '../../../lib/fencing/libraries/pg.js';
import * as locking from '../../../lib/index.js';
import { eventually } from '../../support/eventually.js';

/**
 * Runs the method of the docs, while a later holder adds 5 between its read and its write. Then calls it with a stale
 * token. Returns the total and the name of the error.
 */
export async function overtake(manifest: string, url: string, method: string): Promise<[number, string]> {
  const load = createRequire(manifest);
  const { ClsPluginTransactional, Transactional, TransactionHost } = load('@nestjs-cls/transactional');
  const { TransactionalAdapterTypeOrm } = load('@nestjs-cls/transactional-adapter-typeorm');
  const source = await new (load('typeorm').DataSource)({ type: 'postgres', url }).initialize();
  const otherInstance = new (load('pg').Pool)({ connectionString: url });

  const scope = { ...locking, Transactional };
  const jsc = { parser: { syntax: 'typescript', decorators: true }, target: 'es2022' } as const;
  const { code } = transformSync(`class Invoices { ${method} }`, { jsc, swcrc: false });
  const Invoices = compileFunction(`${code}; return Invoices;`, Object.keys(scope))(...Object.values(scope));
  Injectable()(Invoices);

  @Module({ providers: [{ provide: 'source', useValue: source }], exports: ['source'] })
  class DatabaseModule {}
  const adapter = new TransactionalAdapterTypeOrm({ dataSourceToken: 'source' });
  const cls = load('nestjs-cls').ClsModule.forRoot({
    plugins: [new ClsPluginTransactional({ imports: [DatabaseModule], adapter })],
  });
  @Module({
    imports: [cls, locking.DistributedLockModule.forRoot({ store: new locking.MemoryStore() })],
    providers: [Invoices],
  })
  class AppModule {}
  const app = await NestFactory.createApplicationContext(AppModule, { logger: false });

  const txHost = app.get(TransactionHost);
  let laterHolder: Promise<unknown> | undefined;
  const addToTotal = async (id: number, amount: number): Promise<void> => {
    const [{ total }] = await txHost.tx.query('SELECT total FROM invoices WHERE id = $1', [id]);
    const fence = { resource: `invoice:${id}`, token: Number.MAX_SAFE_INTEGER };
    let isSaved = false;
    laterHolder = locking
      .fencedTransaction(otherInstance as SqlPool, fence, (tx) => tx.query('UPDATE invoices SET total = total + 5'))
      .then(() => (isSaved = true));
    await eventually(async () => {
      const { rowCount } = await otherInstance.query("SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock'");
      if (!isSaved && rowCount === 0) throw new Error('The later holder has neither saved nor begun to wait.');
    });
    await txHost.tx.query('UPDATE invoices SET total = $2 WHERE id = $1', [id, total + amount]);
  };
  const invoices = Object.assign(app.get(Invoices), { txHost, totals: { add: addToTotal } });
  try {
    await invoices.add(1, 1);
    await laterHolder;
    const error = await invoices.add(1, 1).catch(({ name }: Error) => name);
    return [(await source.query('SELECT total FROM invoices'))[0].total, error];
  } finally {
    await Promise.all([app.close(), source.destroy(), otherInstance.end()]);
  }
}
