import { describe, expect, it } from '@jest/globals';
import { LockManager, type LockEventMap } from 'nestjs-fenced-lock';
import { DUE, pass, passUntil, setUpApplications, sleep } from '../../support/locks/job-application.js';
import { KEY, NAME, setUpBilling } from './billing-job.js';

const world = setUpApplications();
const { start, workUntilAborted } = setUpBilling(world);
const month = (index: number) => new Date(Date.UTC(2030, index, 1, 3));

async function listen(...args: Parameters<typeof start>) {
  const instance = await start(...args);
  const locks = instance.app.get(LockManager);
  const ended: LockEventMap['jobEnded'][] = [];
  const missed: LockEventMap['jobMissed'][] = [];
  locks.on('jobEnded', (event) => ended.push(event));
  locks.on('jobMissed', (event) => missed.push(event));
  return { ...instance, locks, ended, missed };
}

describe('The event jobEnded', () => {
  it('comes once, on the instance that has had the run', async () => {
    const instances = [await listen({}, () => sleep(500)), await listen({}, () => sleep(500))];
    await passUntil(DUE, 70_000);
    expect(instances.flatMap(({ ended, missed }) => [...ended, ...missed])).toEqual([
      { manager: 'default', name: NAME, key: KEY, scheduledAt: DUE, result: 'done', durationMs: 500 },
    ]);
  });

  it('has the error of a failed run, which is not missed', async () => {
    const error = new RangeError('Declined');
    const { ended, missed } = await listen({}, () => Promise.reject(error));
    await passUntil(DUE, 70_000);
    expect([ended, missed]).toMatchObject([[{ result: 'failed', error }], []]);
  });

  it('reports a run that a shutdown interrupts as lost', async () => {
    const { ended, stop } = await listen({}, workUntilAborted);
    await passUntil(DUE, 100);
    await stop();
    expect(ended).toMatchObject([{ result: 'lost' }]);
  });

  it('does not change the result if a listener throws', async () => {
    const { locks } = await listen();
    locks.on('jobEnded', () => {
      throw new Error('The chat is down.');
    });
    await passUntil(DUE, 5000);
    expect((await locks.jobs())[0]!.runs).toMatchObject([{ result: 'done' }]);
    expect(world.lines).toEqual([expect.stringContaining('The chat is down.')]);
  });
});

describe('The event jobMissed', () => {
  it('names each time of a downtime once', async () => {
    const first = await start();
    await passUntil(DUE, 5000);
    await first.stop();
    await passUntil(month(2), 60_000);
    const { missed } = await listen();
    await pass(200_000);
    expect(missed).toEqual([
      { manager: 'default', name: NAME, scheduledAt: month(1), last: month(1) },
      { manager: 'default', name: NAME, scheduledAt: month(2), last: month(2) },
    ]);
  });

  it('does not come for a time that an operator asks for', async () => {
    const { missed } = await listen();
    await passUntil(DUE, 5000);
    await world.operator.retryJob(NAME, { at: new Date('2029-12-02T03:00Z') });
    await pass(200_000);
    expect(missed).toEqual([]);
  });
});
