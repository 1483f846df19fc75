import { describe, expect, it, jest } from '@jest/globals';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import { toJobRow } from '../../../../lib/dashboard/job-row.js';
import { PHRASES } from '../../../support/phrases.js';
import { DUE, pass, setUpApplications, sleep } from '../../../support/locks/job-application.js';
import { NAME, setUpTenants } from '../tenant-loop.js';

const world = setUpApplications();
const { tenants, startLoop } = setUpTenants(world);
const DAY_MS = 86_400_000;
const range = (count: number) => Array.from({ length: count }, (_, index) => index);
const incomplete = async () => (await world.operator.jobs())[0]!.incomplete;

async function command(...words: string[]): Promise<string> {
  let output = '';
  await jobs(world.operator, parseArguments(['jobs', NAME, ...words])!, (text) => void (output += text));
  return output;
}

async function retry(): Promise<void> {
  await command('--retry');
  await pass(15_000);
}

describe('A retry of a loop', () => {
  it('completes each of 34 failed tenants of 150 once, on two instances', async () => {
    Object.assign(tenants, { count: 150, broken: new Set(range(34).map((index) => 4 * index)) });
    const [{ health }] = [await startLoop(), await startLoop()];
    await pass(40_000);
    expect([tenants.done.length, tenants.started.length]).toEqual([116, 150]);
    expect(await command()).toMatch(/More calls can be incomplete.* --retry --at \S+ --if-incomplete`/);
    const { runs, advisedAction } = toJobRow((await world.operator.recentJobs())[0]!, '');
    expect([advisedAction, runs.filter(({ result }) => result === 'failed')[0]!.key]).toEqual(['retry', 'tenant:132']);

    tenants.broken.clear();
    world.lines.length = 0;
    const retriedAt = Date.now();
    await retry();
    await pass(70_000);
    expect([tenants.done.toSorted((one, other) => one - other), tenants.started.length]).toEqual([range(150), 184]);
    expect(Number((await world.operator.jobs())[0]!.lastSuccess)).toBeGreaterThanOrEqual(retriedAt);
    expect([await incomplete(), (await health()).status, world.lines]).toEqual([undefined, 'up', []]);
  });

  it.each([
    { catchUp: '3d' },
    { catchUp: { within: '3d', times: 'all' } },
    { catchUp: { within: '3d', attempts: 1, retryErrors: true } },
    { catchUp: { within: '3d', retryErrors: () => false } },
  ] as const)('reports a call that fails again, and the next retry completes it: %j', async (options) => {
    tenants.broken = new Set(range(8));
    await startLoop(options);
    await pass(15_000);
    tenants.broken = new Set([7]);
    world.lines.length = 0;
    await retry();
    expect(world.lines).toEqual([expect.stringMatching(/"tenant:7" has failed.*--retry --at/)]);
    tenants.broken.clear();
    await retry();
    expect([tenants.done.toSorted(), await incomplete()]).toEqual([range(10), undefined]);
  });

  it('is needed for a final error, which `catchUp` does not repeat with an interrupted call', async () => {
    Object.assign(tenants, { broken: new Set([1]), hanging: new Set([5]) });
    const { crash } = await startLoop();
    await pass(12_000);
    crash();
    Object.assign(tenants, { broken: new Set(), hanging: new Set() });
    await startLoop();
    await pass(45_000);
    expect([tenants.done.length, (await incomplete())?.result]).toEqual([9, 'failed']);
    await retry();
    expect([tenants.done.toSorted(), await incomplete()]).toEqual([range(10), undefined]);
  });

  it.each(['crash', 'stop'] as const)('is continued after a %s, and repeats each failure once', async (end) => {
    tenants.broken = new Set(range(8));
    const first = await startLoop();
    await pass(15_000);
    Object.assign(tenants, { broken: new Set([1]), hanging: new Set([6]), started: [] });
    await retry();
    await first[end]();
    tenants.hanging.clear();
    await pass(35_000);
    const report = await command();
    expect(report).toContain(`${PHRASES.startsWhenFree} (\`catchUp\`)`);
    expect(report).not.toMatch(/--forget|--retry|"tenant:[02-5]"/);
    await startLoop();
    await pass(15_000);
    expect(tenants.started).toEqual([0, 1, 2, 3, 4, 5, 6, 6, 7]);
    expect(await command()).toMatch(/"tenant:1" has failed(?!.*tenant:).*--retry --at/);
  });

  it('is continued if its last call loses its lock', async () => {
    tenants.broken = new Set([9]);
    await startLoop();
    await pass(15_000);
    Object.assign(tenants, { broken: new Set(), workMs: 10_000, started: [] });
    await command('--retry');
    while (tenants.started.length === 0) await pass(100);
    await world.operator.forceRelease('tenant:9');
    await pass(40_000);
    expect([tenants.started, await incomplete()]).toEqual([[9, 9], undefined]);
  });

  it.each([
    ['is deleted', [0, 1], { first: 1, broken: new Set() }, 0],
    ['is deleted, after many successes', [0, 1], { first: 1, count: 35, broken: new Set() }, 0],
    ['fails again', [0, 9], { count: 35, broken: new Set([0]) }, 0],
    ['is one of many, and fails again', range(10), { count: 35, broken: new Set([7]) }, 7],
  ])('names no completed tenant beside one that %s', async (_, broken, afterwards, left) => {
    tenants.broken = new Set(broken);
    await startLoop();
    await pass(15_000);
    Object.assign(tenants, afterwards);
    await retry();
    // The loop reads the marks of its calls in several turns of the event loop.
    while (!(await incomplete())) await pass(100);
    const report = await command();
    expect(report.match(/"tenant:\d+"/g)).toEqual([`"tenant:${left}"`]);
    expect(report).not.toMatch(new RegExp(`log of|${PHRASES.outOfAttempts}`));
  });

  it('leaves the failures reported if it crashes in the last attempt', async () => {
    tenants.broken = new Set(range(8));
    const options = { catchUp: { within: '3d', attempts: 2 } } as const;
    const { crash } = await startLoop(options);
    await pass(15_000);
    Object.assign(tenants, { broken: new Set(), hanging: new Set([6]) });
    await retry();
    crash();
    tenants.hanging.clear();
    await startLoop(options);
    await pass(45_000);
    expect(await command()).toMatch(/--retry --at \S+ --if-incomplete`/);
    await retry();
    expect([tenants.done.toSorted(), await incomplete()]).toEqual([range(10), undefined]);
  });

  it('is not advised again for a call that the loop does not make any more', async () => {
    tenants.broken = new Set([9]);
    await startLoop();
    await pass(15_000);
    tenants.count = 9;
    await retry();
    expect(await command()).toMatch(/The retry has left out calls.*do the rest in another way/);
  });

  it.each([
    ['without `catchUp`', {}, 0],
    ['after `catchUp`', { catchUp: '3d' }, 3 * DAY_MS],
  ] as const)('is refused %s, because its marks may have expired', async (_, options, laterMs) => {
    tenants.broken = new Set([1]);
    const { stop } = await startLoop(options);
    await pass(15_000);
    await stop();
    jest.setSystemTime(Date.now() + laterMs);
    await startLoop({ catchUp: '20d' });
    await pass(5000);
    expect(await command()).not.toContain('--retry');
    await expect(world.operator.retryJob(NAME)).rejects.toThrow('may have expired');
    await expect(world.operator.retryJob(NAME, { at: DUE })).rejects.toThrow('may have expired');
  });
});

it('A loop starts no call after a shutdown has given it up', async () => {
  Object.assign(tenants, { count: 30, workMs: 200 });
  const { app } = await startLoop({}, { onModuleDestroy: () => sleep(3000) });
  await pass(10_100);
  const closed = app.close();
  await pass(1000);
  const startedInTime = tenants.started.length;
  await Promise.all([closed, pass(5000)]);
  expect(tenants.started).toHaveLength(startedInTime);
});
