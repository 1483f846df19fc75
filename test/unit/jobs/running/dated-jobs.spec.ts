import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { DUE, jobClass, pass, sleep } from '../../../support/locks/job-application.js';
import { run, world } from '../reporting/advice/operator.js';

async function start(send: () => Promise<unknown>, delayMs: number) {
  const options = { oncePerTick: true, catchUp: { within: '1h', retryErrors: true } } as const;
  const Reminders = jobClass('Reminders.send', [WithLock('reminder:{0}', options)], send);
  const Tasks = jobClass('Tasks.tick', [Cron(DUE)], async () => {
    await sleep(delayMs);
    await instance.app.get(Reminders).send(7);
  });
  const instance = await world.start([Reminders, Tasks]);
  return instance;
}

describe('A call with `catchUp` from a cron job with a date', () => {
  it.each(['crash', 'stop', 'error'] as const)(
    'is reported after a %s, without the promise of a repetition',
    async (end) => {
      let starts = 0;
      const send = async () => {
        starts++;
        await sleep(end === 'error' ? 2000 : 20_000);
        if (end === 'error') throw new RangeError();
      };
      const first = await start(send, 0);
      await start(send, 100);
      await pass(11_000);
      if (end !== 'error') await first[end]();
      await pass(90_000);

      const [job] = await world.operator.jobs();
      expect([starts, job!.incomplete!.retry]).toEqual([1, undefined]);
      const reports = [...world.lines, await run('jobs')].join('\n');
      expect(reports).toContain('--resolve');
      expect(reports).not.toMatch(/`catchUp`|`retryErrors`/);
      expect(await world.operator.resolveJob(job!.name)).toBe(true);
    },
  );
});
