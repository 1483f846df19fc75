import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { findFaketime } from '../../../scripts/find-servers.mjs';
import { startTypeScript } from '../../support/processes/child-process.js';
import { eventually } from '../../support/eventually.js';
import type { ManagedProcess } from '../../support/processes/managed-process.js';
import { PostgresServer } from '../../support/servers/postgres-server.js';
import { startRedisNodes, stopAll } from '../../support/servers/redis-server.js';
import { allIfThorough } from '../../support/thorough.mjs';

const INSTANCES = 15;
const PERIOD_MS = 3000;
const PERIODS = 5;
/** The difference between the fastest and the slowest clock. */
const SKEW_MS = PERIOD_MS / 2;

interface Servers {
  readonly env: NodeJS.ProcessEnv;
  stop(): Promise<unknown>;
}

async function startRedis(count: number): Promise<Servers> {
  const redis = await startRedisNodes(count);
  return { env: { REDIS_NODES: redis.map(({ url }) => url).join() }, stop: () => stopAll(redis) };
}

async function startPostgres(): Promise<Servers> {
  const postgres = await PostgresServer.start({ args: ['-c', `max_connections=${INSTANCES * 4}`] });
  return { env: { DATABASE_URL: postgres.url }, stop: () => postgres.stop() };
}

/** Starts an instance whose wall clock is off by this time. */
function startInstance(offsetMs: number, env: NodeJS.ProcessEnv): Promise<ManagedProcess> {
  const clock = {
    LD_PRELOAD: findFaketime(),
    FAKETIME: `${offsetMs < 0 ? '' : '+'}${offsetMs / 1000}`,
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
  };
  return startTypeScript('test/verification/schedule/instance.ts', [], { env: { ...env, ...clock } });
}

const STORES = allIfThorough<[string, () => Promise<Servers>]>([
  ['one Redis', () => startRedis(1)],
  ['three Redis', () => startRedis(3)],
  ['PostgreSQL', startPostgres],
]);

describe.each(STORES)('Jobs with default options on many instances whose clocks differ, and %s', (_, startServers) => {
  let servers: Servers | undefined;
  let instances: ManagedProcess[] = [];
  /** The first tick after all instances have started. */
  let firstTick = 0;

  const runsOf = (job: string): number[] =>
    instances
      .flatMap(({ output }) => [...output.matchAll(new RegExp(`${job} ran: (\\d+)`, 'g'))])
      .map(([, value]) => Number(value))
      .sort((a, b) => a - b);

  const count = (text: string): number => instances.reduce((sum, { output }) => sum + output.split(text).length - 1, 0);

  const waitForTick = (tick: number): Promise<void> =>
    eventually(() => expect(runsOf('cron').at(-1)).toBeGreaterThanOrEqual(tick), {
      everyMs: PERIOD_MS / 4,
      timeoutMs: 5 * PERIODS * PERIOD_MS,
    });

  function expectOneRunOfEach(from: number, count: number): void {
    const ticks = runsOf('cron').filter((tick) => tick >= from && tick < from + count);
    expect(ticks).toEqual(Array.from({ length: count }, (__, index) => from + index));
  }

  beforeAll(async () => {
    const started = (servers = await startServers());
    const offsets = Array.from({ length: INSTANCES }, (__, index) => (index / (INSTANCES - 1) - 0.5) * SKEW_MS);
    instances = await Promise.all(offsets.map((offsetMs) => startInstance(offsetMs, started.env)));
    await Promise.all(instances.map((instance) => instance.waitForOutput('ready')));
    firstTick = Math.ceil((Date.now() + SKEW_MS) / PERIOD_MS) + 1;
    await waitForTick(firstTick + PERIODS);
  }, 180_000);

  afterAll(async () => {
    await Promise.all(instances.map((instance) => instance.kill()));
    await servers?.stop();
  });

  it('run @Cron methods exactly once each time', () => {
    expectOneRunOfEach(firstTick, PERIODS);
  });

  it('run @Interval once in each interval, although the instances started at different times', () => {
    // While the instances start, the first ones may run it alone.
    const runs = runsOf('interval');
    const gaps = runs.slice(1).map((at, index) => at - runs[index]!);
    expect(gaps.length).toBeGreaterThanOrEqual(PERIODS - 2);
    expect(Math.min(...gaps)).toBeGreaterThan(PERIOD_MS * 0.9);
  });

  it('run @Cron methods on another instance if one is frozen and one is killed, and not again when it continues', async () => {
    // The instance whose clock is ahead usually gets the lock.
    const [killed, frozen] = [...instances].reverse() as [ManagedProcess, ManagedProcess];
    const nextTick = runsOf('cron').at(-1)! + 2;
    await waitForTick(nextTick - 1);
    // Otherwise the killed instance could keep the key for its ttl.
    await eventually(() => expect(count('job:cron was released')).toBe(count('cron ran')));
    frozen.freeze();
    await killed.kill();
    await waitForTick(nextTick + 2);
    frozen.thaw();
    await waitForTick(nextTick + 4);
    expectOneRunOfEach(nextTick, 4);
  });
});
