import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type WithLockDecoratorOptions } from 'nestjs-fenced-lock';
import { CollidingCalls, MOST_CALLS, MOST_TIMES } from '../../../../lib/jobs/running/colliding-calls.js';
import { DUE, jobClass, MONTHLY, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

describe.each([
  { form: 'an expression', schedule: MONTHLY, records: 2 },
  { form: 'a date', schedule: DUE, records: 1 },
])('Two cron jobs with $form that call one `oncePerTick` method for the same time', ({ schedule, records }) => {
  const world = setUpApplications();

  /** Returns how many of the four calls have run. */
  async function runBoth(key: string, kinds: readonly string[], options: WithLockDecoratorOptions = {}) {
    let sent = 0;
    const Reports = jobClass('Reports.send', [WithLock(key, { oncePerTick: true, ...options })], () => void sent++);
    const callers = ['daily', 'weekly'].map((name, index) =>
      jobClass(`Tasks${index}.tick`, [Cron(schedule, { ...UTC, name })], async () => {
        await sleep(index * 1000);
        for (const tenant of ['north', 'south']) await app.get(Reports).send(tenant, kinds[index]);
      }),
    );
    const { app } = await world.start([Reports, ...callers]);
    await pass(15_000);
    return sent;
  }

  it('cause one warning without any argument if their arguments differ', async () => {
    expect(await runBoth('report:{0}', ['brief', 'detailed'])).toBe(2);
    expect(world.lines).toEqual([expect.stringMatching(/"daily" and "weekly" call Reports.send .* into the key/)]);
    expect(world.lines[0]).not.toMatch(/north|south|brief|detailed/);
  });

  it('cause no warning if the key has the difference', async () => {
    expect([await runBoth('report:{0}:{1}', ['brief', 'detailed']), world.lines]).toEqual([4, []]);
  });

  it('have a record each only if they recur', async () => {
    await runBoth('report:{0}:{1}', ['brief', 'detailed']);
    const logs = [...(await world.memory.readLogs()).keys()];
    expect(logs.filter((log) => log.endsWith(' record'))).toHaveLength(records);
  });

  it('cause no warning if `once` has the difference', async () => {
    const once = (_: string, kind: string) => kind;
    expect([await runBoth('report:{0}', ['brief', 'detailed'], { once }), world.lines]).toEqual([4, []]);
  });

  it('cause no warning if they ask for the same work', async () => {
    expect([await runBoth('report:{0}', ['brief', 'brief']), world.lines]).toEqual([2, []]);
  });
});

describe('CollidingCalls', () => {
  const DAILY = { method: 'send', time: 0, work: 'north', caller: 'daily', args: ['brief'] };
  const WEEKLY = { ...DAILY, caller: 'weekly', args: ['detailed'] };
  const LONG = 'x'.repeat(1000);

  it.each<[string, unknown[], unknown[], string | undefined]>([
    ['two numbers', [1], [7], 'daily'],
    ['a further argument', [], [true], 'daily'],
    ['an omitted argument', [true], [], 'daily'],
    ['the ends of long texts', [`${LONG}a`], [`${LONG}b`], 'daily'],
    ['texts beside objects', [{}, 'a'], [{}, 'b'], 'daily'],
    ['objects and functions', [{ id: 1 }, () => 1], [{ id: 2 }, () => 2], undefined],
    ['an object and its id', [{ id: 1 }], [1], undefined],
    ['one id in several types', [5, 5n], ['5', 5], undefined],
    ['empty arguments', [null, undefined], [], undefined],
  ])('compares %s', (_, first, second, otherCaller) => {
    const calls = new CollidingCalls();
    calls.add({ ...DAILY, args: first });
    expect(calls.add({ ...WEEKLY, args: second })).toBe(otherCaller);
  });

  it.each([{ method: 'bill' }, { time: 1 }, { work: 'south' }, { caller: 'daily' }])('accepts %j', (change) => {
    const calls = new CollidingCalls();
    calls.add(DAILY);
    expect(calls.add({ ...WEEKLY, ...change })).toBeUndefined();
  });

  it('remembers only the last scheduled times', () => {
    const calls = new CollidingCalls();
    for (let time = 0; time <= MOST_TIMES; time++) calls.add({ ...DAILY, time });
    expect([1, 0].map((time) => calls.add({ ...WEEKLY, time }))).toEqual(['daily', undefined]);
  });

  it('remembers only the first calls of a scheduled time', () => {
    const calls = new CollidingCalls();
    for (let tenant = 0; tenant <= MOST_CALLS; tenant++) calls.add({ ...DAILY, work: `${tenant}` });
    expect([0, MOST_CALLS].map((tenant) => calls.add({ ...WEEKLY, work: `${tenant}` }))).toEqual(['daily', undefined]);
  });
});
