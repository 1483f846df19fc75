import { describe, expect, it } from '@jest/globals';
import { DUE, pass } from '../../../support/locks/job-application.js';
import { cronJob, follow, NAME, passUntil, PERIOD_MS, RARE, run, work, world } from './advice/operator.js';

const WARNING = 'already completed this time';
const retry = () => run('jobs', NAME, '--retry', '--at', DUE.toISOString());

describe('A second `--retry --at` for the same time', () => {
  it.each([
    ['the latest time', {}, 0],
    ['an earlier time', {}, PERIOD_MS],
    ["an earlier time with `times: 'all'`", { catchUp: { within: '1d', times: 'all' } }, PERIOD_MS],
  ] as const)('warns that the first one has completed %s, and can be withdrawn', async (_, options, laterMs) => {
    await world.start(cronJob(RARE, options));
    work.isBroken = true;
    await passUntil(1000);
    work.isBroken = false;
    await passUntil(laterMs + 10_000);
    expect(await retry()).not.toContain(WARNING);
    await pass(70_000);
    expect(work.done).toContain('0');

    const answer = await retry();
    expect(answer).toContain(WARNING);
    await follow(answer, '--resolve');
    await pass(70_000);
    expect(work.done.filter((minute) => minute === '0')).toHaveLength(1);
    await run('jobs', '--check');
  });
});
