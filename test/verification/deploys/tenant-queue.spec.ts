import { expect, it } from '@jest/globals';
import { Queue } from 'bullmq';
import { fencingSchemaSql } from 'nestjs-fenced-lock';
import { writeFile } from 'node:fs/promises';
import pg from 'pg';
import { Snippets } from '../../integration/docs/snippets.js';
import { ChildProcess } from '../../support/child-process.js';
import { eventually } from '../../support/eventually.js';
import { onTestFinished } from '../../support/on-test-finished.js';
import { PostgresServer } from '../../support/postgres-server.js';
import { RedisServer } from '../../support/redis-server.js';

const TENANTS = 2000;
const PERIOD = new Date('2025-01-01T03:00Z');
const PATIENT = { timeoutMs: 180_000, everyMs: 200 };
/** A crash has come between the commit of this tenant and its mark. */
const UNMARKED_TENANT = 1500;
const REFUSED_TENANT = 1600;

it(`The queue of the page on tenants bills each of ${TENANTS} once, through a deploy, a kill and a failure`, async () => {
  const snippets = new Snippets('docs/tenant-jobs.md');
  const [redis, postgres] = await Promise.all([RedisServer.start(), PostgresServer.start(), snippets.write()]);
  const pool = new pg.Pool({ connectionString: postgres.url });
  const queue = new Queue('bills', { connection: { host: '127.0.0.1', port: redis.port } });
  const instances: ChildProcess[] = [];
  onTestFinished(async () => {
    await Promise.all([...instances.map((each) => each.kill()), queue.close(), pool.end(), snippets.remove()]);
    await Promise.all([redis.stop(), postgres.stop()]);
  });
  // No unique index hides a second invoice. Until the deploy is over, each one takes a second.
  await pool.query(`${fencingSchemaSql()}
    CREATE TABLE customers AS SELECT generate_series(1, ${TENANTS}) AS id;
    CREATE TABLE pace AS SELECT 1 AS seconds;
    CREATE FUNCTION work() RETURNS text LANGUAGE sql
      AS $$ SELECT current_setting('application_name') FROM pace, pg_sleep(seconds) $$;
    CREATE TABLE invoices (customer int, period timestamptz, pid text DEFAULT work(),
      CONSTRAINT refusal CHECK (customer <> ${REFUSED_TENANT}));
    INSERT INTO invoices VALUES (${UNMARKED_TENANT}, '${PERIOD.toISOString()}', '')`);

  // The locks keep their defaults. BullMQ notices the kill sooner, so that its jobs find their keys still taken.
  const { path, code } = snippets.claim('class BillsProcessor');
  await writeFile(path, code.replace('concurrency: 10', '$&, lockDuration: 15_000, stalledInterval: 1000'));
  const options = { args: [path, String(redis.port), postgres.url], needsLoader: true };
  for (let count = 0; count < 6; count++)
    instances.push(await ChildProcess.start(new URL('./tenant-worker.ts', import.meta.url), options));
  const answerOf = (instance: ChildProcess) => instance.next(undefined, PATIENT.timeoutMs);
  const ask = (instance: ChildProcess, message: string) => {
    instance.send(message);
    return answerOf(instance);
  };
  const awaitInvoiceOf = ({ pid }: ChildProcess) =>
    eventually(async () => {
      expect((await pool.query('SELECT FROM invoices WHERE pid = $1', [pid])).rowCount).toBeGreaterThan(0);
    }, PATIENT);
  const awaitEmptyQueue = () =>
    eventually(async () => expect(await queue.getJobCountByTypes('waiting', 'active', 'delayed')).toBe(0), PATIENT);
  await Promise.all(instances.map(answerOf));

  const [before, after] = [instances.slice(0, 3), instances.slice(3)];
  await Promise.all(before.map((instance) => ask(instance, 'start')));
  await eventually(async () => expect(await ask(before[0]!, PERIOD.toISOString())).toBe(true), PATIENT);
  await Promise.all(before.map(awaitInvoiceOf));
  for (const [index, instance] of before.entries()) {
    await (index === 0 ? instance.kill() : instance.stop(PATIENT.timeoutMs));
    await ask(after[index]!, 'start');
  }
  await Promise.all(after.map(awaitInvoiceOf));
  await pool.query('UPDATE pace SET seconds = 0');
  await awaitEmptyQueue();

  expect((await queue.getFailed()).map(({ data, failedReason }) => [data.tenant, failedReason])).toEqual([
    [REFUSED_TENANT, expect.stringContaining('refusal')],
  ]);
  await pool.query('ALTER TABLE invoices DROP CONSTRAINT refusal');
  await queue.retryJobs();
  await awaitEmptyQueue();
  expect(await queue.getFailedCount()).toBe(0);
  expect((await pool.query('SELECT customer, period FROM invoices ORDER BY 1')).rows).toEqual(
    Array.from({ length: TENANTS }, (_, index) => ({ customer: index + 1, period: PERIOD })),
  );
});
