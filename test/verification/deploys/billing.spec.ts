import { expect, it } from '@jest/globals';
import { fencingSchemaSql, LockManager } from 'nestjs-fenced-lock';
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { ChildProcess } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { endQuarantine, startRedisNodes, stopAll } from '../../support/servers/redis-server.js';
import { allIfThorough } from '../../support/thorough.mjs';
import { openStore } from '../../stores/fixtures/open-store.js';
import { Prng } from '../simulation/prng.js';
import { onTestFinished } from '../../support/on-test-finished.js';

const [RUNS, CUSTOMERS, RUNS_PER_SECOND] = [100, 5, 4];
const PATIENT = { timeoutMs: 120_000, everyMs: 500 };

const STORES: [string, number][] = [
  ['one Redis', 1],
  ['three Redis nodes', 3],
  ['PostgreSQL', 0],
];

it.each(allIfThorough(STORES))(
  `${RUNS} billing runs under SIGKILL and SIGTERM leave one invoice for each customer and period, on %s`,
  async (_, nodeCount) => {
    const [redis, postgres] = await Promise.all([startRedisNodes(nodeCount), PostgresServer.start()]);
    await endQuarantine(redis);
    const nodes = redis.map(({ url }) => url);
    const operator = new LockManager(await openStore(nodeCount > 0 ? { nodes } : { postgres: postgres.url }));
    const pool = new pg.Pool({ connectionString: postgres.url });
    const instances: ChildProcess[] = [];
    onTestFinished(async () => {
      await Promise.all([...instances.map((each) => each.kill()), operator.shutdown(), pool.end()]);
      await Promise.all([stopAll(redis), postgres.stop()]);
    });
    // Each invoice takes a while, and no unique index hides a second one.
    await pool.query(`${fencingSchemaSql()}
      CREATE TABLE customers AS SELECT generate_series(0, ${RUNS * CUSTOMERS - 1}) AS id;
      CREATE TABLE invoices (customer int, period timestamptz, delay text DEFAULT pg_sleep(0.4)::text)`);
    const load = async (index: number) => {
      const options = {
        args: [String(CUSTOMERS), ...(nodeCount > 0 ? nodes : [postgres.url])],
        env: { DATABASE_URL: postgres.url },
      };
      instances[index] = await ChildProcess.start(new URL('./biller.ts', import.meta.url), options);
      await instances[index].next(undefined, PATIENT.timeoutMs);
    };
    await Promise.all([0, 1, 2].map(load));
    const firstSecond = Math.ceil(Date.now() / 1000) + 15;
    const periods = Array.from(
      { length: RUNS },
      (_, run) => new Date((firstSecond + Math.floor(run / RUNS_PER_SECOND)) * 1000),
    );
    const start = (instance: ChildProcess) => {
      instance.send(
        periods.map((at) => `${at.getUTCSeconds()} ${at.getUTCMinutes()} ${at.getUTCHours()} ${at.getUTCDate()} * *`),
      );
      return instance.next(undefined, PATIENT.timeoutMs);
    };
    await Promise.all(instances.map(start));
    await eventually(async () => expect(await operator.jobs()).toHaveLength(RUNS), PATIENT);

    const prng = new Prng(nodeCount);
    while (Date.now() < Number(periods.at(-1))) {
      await sleep(prng.between(200, 1000));
      const jobs = await operator.jobs().catch(() => []);
      const running = jobs.flatMap(({ runs }) => runs).filter(({ result }) => result === 'running');
      const victims = instances.filter((instance) => running.some(({ pid }) => pid === instance.pid));
      if (victims.length === 0) continue;
      const index = instances.indexOf(prng.pick(victims));
      await (prng.chance(0.5) ? instances[index]!.kill() : instances[index]!.stop());
      await load(index);
      await start(instances[index]!);
    }
    const jobs = await eventually(async () => {
      const all = await operator.jobs();
      // A run that was hit three times needs an operator.
      for (const { name, incomplete } of all)
        if (incomplete && incomplete.attempts >= 3 && !incomplete.retry) await operator.retryJob(name);
      // A run that was killed right after its completion marker is done, but has left no `lastSuccess`.
      const open = all.filter(({ lastSuccess, runs }) => !lastSuccess && !runs.some(({ result }) => result === 'done'));
      expect(open).toEqual([]);
      return all;
    }, PATIENT);

    const attempts = jobs.map(({ runs }) => runs.length);
    console.log(
      [1, 2, 3, 4]
        .map((count) => `${attempts.filter((each) => each === count).length} runs with ${count} attempts`)
        .join(', '),
    );
    expect(Math.max(...attempts)).toBeGreaterThan(1);
    const expected = Array.from({ length: RUNS * CUSTOMERS }, (_, customer) => ({
      customer,
      period: periods[Math.floor(customer / CUSTOMERS)],
    }));
    expect((await pool.query('SELECT customer, period FROM invoices ORDER BY 1')).rows).toEqual(expected);
  },
  400_000,
);
