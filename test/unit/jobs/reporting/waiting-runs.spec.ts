import { beforeEach, describe, expect, it } from '@jest/globals';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import { PHRASES } from '../../../support/phrases.js';
import { DUE, pass } from '../../../support/locks/job-application.js';
import { cronJob, NAME, passUntil, PERIOD_MS, RARE, run, work, world } from './advice/operator.js';

const startInstance = () => world.start(cronJob(RARE, { catchUp: { within: '1d', times: 'all', retryErrors: true } }));

/** @param minutes the time, or the first and the last one, in minutes after `DUE` */
async function resolve(...minutes: number[]): Promise<string> {
  const at = minutes.map((each) => new Date(Number(DUE) + each * 60_000).toISOString()).join('/');
  let said = '';
  await jobs(world.operator, parseArguments(['jobs', NAME, '--resolve', '--at', at])!, (text) => void (said += text));
  return said;
}

describe("With `times: 'all'`, during a downtime,", () => {
  async function missFourRuns(): Promise<void> {
    const instance = await startInstance();
    await passUntil(60_000);
    await instance.stop();
    await passUntil(4 * PERIOD_MS + 60_000);
  }

  it.each([
    { minutes: [60], done: ['0', '20', '40', '80'] },
    { minutes: [20, 60], done: ['0', '80'] },
  ])('--resolve says how to reach the unrecorded times of $minutes', async ({ minutes, done }) => {
    await missFourRuns();
    const answer = await resolve(...minutes);
    expect(answer).toMatch(/after \S+ 03:20:00 UTC yet, so no later run is resolved/);
    expect(answer).toContain('runbook.md#resolve-the-runs-of-a-downtime');
    await run('jobs', NAME, '--pause');
    await startInstance();
    await pass(10_000);
    expect(await resolve(...minutes)).toMatch(new RegExp(`^Resolved: (?!.*${PHRASES.noRecordedStart})`));
    await run('jobs', NAME, '--resume');
    await pass(120_000);
    expect(work.done).toEqual(done);
    await run('jobs', '--check');
  });

  it('--resolve needs no instance for the first missed run', async () => {
    await missFourRuns();
    expect(await resolve(20)).toMatch(new RegExp(`^Resolved: (?!.*${PHRASES.noRecordedStart})`));
  });
});

describe("With `times: 'all'`, `jobs <name>`", () => {
  it('names the runs that wait behind a long one, and none after they have run', async () => {
    work.durationMs = 3 * PERIOD_MS + 300_000;
    await startInstance();
    await passUntil(3 * PERIOD_MS + 120_000);
    work.durationMs = 100;
    expect(await run('jobs', NAME)).toMatch(
      /^Billing\.bill: `catchUp` has yet to start the open runs .* up to \S+ 04:00:00 UTC, oldest first/m,
    );
    await pass(300_000);
    expect(work.done).toEqual(['0', '20', '40', '60']);
    expect(await run('jobs', NAME)).not.toContain(PHRASES.catchUpPending);
  });
});

describe('If the last instance stops with a backlog,', () => {
  const start = () => world.start(cronJob(RARE, { catchUp: { within: '2h', times: 'all' } }));

  beforeEach(async () => {
    work.durationMs = 4 * PERIOD_MS + 300_000;
    const instance = await start();
    await passUntil(work.durationMs - 300);
    await instance.stop();
    work.durationMs = 100;
  });

  it.each([
    { minutes: [20, 80], done: ['0', '100'] },
    { minutes: [60], done: ['0', '20', '40', '80', '100'] },
  ])(
    '--resolve keeps the runs of $minutes from starting, also after a further time is missed',
    async ({ minutes, done }) => {
      await passUntil(5.5 * PERIOD_MS);
      expect(await resolve(...minutes)).toMatch(/^Resolved: /);
      await start();
      await pass(120_000);
      expect(work.done).toEqual(done);
    },
  );

  it('`jobs` promises no start of a run whose window has ended', async () => {
    await passUntil(8.5 * PERIOD_MS);
    expect(await run('jobs', NAME)).toMatch(/has yet to start the open runs after \S+ 03:50:00 UTC/);
    await passUntil(12 * PERIOD_MS);
    const report = await run('jobs', NAME);
    expect(report).toMatch(/4 runs +skipped/);
    expect(report).not.toContain(PHRASES.catchUpPending);
  });
});
