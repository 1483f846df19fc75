import { describe, expect, it } from '@jest/globals';
import { DUE, pass } from '../../../support/locks/job-application.js';
import { cronJob, EACH_MINUTE, expectEnd, NAME, passUntil, run, stopAll, work, world } from './advice/operator.js';

const toText = (minute: number) => new Date(Number(DUE) + minute * 60_000).toISOString();
const resolving = (...minutes: number[]) => ['jobs', NAME, '--resolve', '--at', minutes.map(toText).join('/')];

/** Leaves a paused job whose runs wait, from minute 1 to `last`. */
async function startWithBacklog(last: number) {
  const start = () => world.start(cronJob(EACH_MINUTE, { catchUp: { within: '1h', times: 'all' } }));
  const first = await start();
  await passUntil(10_000);
  await stopAll(first);
  await passUntil(last * 60_000 + 10_000);
  await run('jobs', NAME, '--pause');
  const instance = await start();
  await pass(5000);
  return instance;
}

/** Returns the minutes of the runs that are completed after the pause, which include two scheduled ones. */
async function resume() {
  work.done = [];
  await run('jobs', NAME, '--resume');
  await pass(130_000);
  return work.done.map(Number);
}

describe("Runs that wait with `times: 'all'`", () => {
  it('stay resolved when a further one is resolved', async () => {
    const instance = await startWithBacklog(3);
    await run(...resolving(1));
    await run(...resolving(3));
    expect(await resume()).toEqual([2, 4, 5]);
    await expectEnd(instance);
  });

  it('can be resolved with `resolveJob`, which refuses a time that is not open', async () => {
    const instance = await startWithBacklog(3);
    const resolve = (minute: number) => world.operator.resolveJob(NAME, new Date(toText(minute)));
    expect([await resolve(2), await resolve(2), await resolve(0), await resolve(9)]).toEqual([
      true,
      false,
      false,
      false,
    ]);
    expect(await resume()).toEqual([1, 3, 4, 5]);
    await expectEnd(instance);
  });

  it('stay resolved when another one is retried', async () => {
    await startWithBacklog(3);
    await run(...resolving(1));
    await run('jobs', NAME, '--retry', '--at', toText(3));
    expect(await resume()).toEqual([2, 3, 4, 5]);
  });

  it('keep their turn when the latest one is retried, and a further scheduled time comes first', async () => {
    const instance = await startWithBacklog(3);
    await run('jobs', NAME, '--retry');
    expect(await resume()).toEqual([1, 2, 3, 4, 5]);
    await expectEnd(instance);
  });

  it.each([
    { first: 1, last: 19, left: [20] },
    { first: 2, last: 18, left: [1, 19, 20] },
    { first: 3, last: 20, left: [1, 2] },
    { first: 0, last: 30, left: [] },
  ])('are resolved from minute $first to $last, and the others start', async ({ first, last, left }) => {
    const instance = await startWithBacklog(20);
    await run(...resolving(first, last));
    expect(await resume()).toEqual([...left, 21, 22]);
    await expectEnd(instance);
  });

  it('can be resolved one by one in the middle, and each answer says which ones are left', async () => {
    await startWithBacklog(6);
    const minutesOf = (text: string) => text.replaceAll(/[\d-]+ 03:0(\d):00 UTC/g, '$1');
    expect(minutesOf(await run(...resolving(1)))).toContain(
      'after 0 up to 6, oldest first, except the resolved ones (1).',
    );
    await run(...resolving(3));
    await pass(70_000);
    const left = 'the open runs from 2 until just before 6, oldest first, except the resolved ones (3).';
    expect(minutesOf(await run(...resolving(6)))).toContain(left);
    expect(minutesOf(await run('jobs', NAME))).toContain(left);
    expect(await resume()).toEqual([2, 4, 5, 8, 9]);
  });

  it('are each named by --resume if they were resolved and then retried', async () => {
    await startWithBacklog(4);
    await run(...resolving(1, 3));
    for (const minute of [1, 3]) await run('jobs', NAME, '--retry', '--at', toText(minute));
    expect(await run('jobs', NAME, '--resume')).toMatch(/retry for \S+ 03:01:00.*retry for \S+ 03:03:00/);
  });

  it('can be retried after they were resolved by mistake', async () => {
    await startWithBacklog(3);
    await run(...resolving(1, 3));
    await run('jobs', NAME, '--retry', '--at', toText(2));
    expect((await resume()).toSorted()).toEqual([2, 4, 5]);
  });
});
