import { beforeEach, describe, expect, it } from '@jest/globals';
import { mixin, type Type } from '@nestjs/common';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { jobClass, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const REGIONS = ['eu', 'us'];
let runs: string[];

beforeEach(() => void (runs = []));

/** Each call stands for another process, because `mixin()` gives the class a new name. */
function createSync(region: string, options = {}): Type {
  const decorators = [Cron('* * * * *', { ...UTC, ...options }), WithLock(() => `sync:${region}`)];
  return mixin(jobClass('Sync.run', decorators, () => runs.push(region)));
}

describe('A job in a mixin', () => {
  it('is refused if only its random name tells it from another job', async () => {
    await expect(world.start(REGIONS.map((region) => createSync(region)))).rejects.toThrow(/mixin\(\)\.run.*`name`/);
  });

  it.each<[string, () => Type[], string[]]>([
    ['alone', () => [createSync('eu')], ['eu']],
    ['with a `name`', () => REGIONS.map((name) => createSync(name, { name })), REGIONS],
    ['in a subclass', () => [class Eu extends createSync('eu') {}, class Us extends createSync('us') {}], REGIONS],
  ])('runs on one instance %s', async (_, createProviders, expected) => {
    await world.start(createProviders());
    await world.start(createProviders());
    await pass(20_000);
    expect(runs.sort()).toEqual(expected);
  });

  it('without the decorator gets an inner lock on one instance', async () => {
    for (const lateMs of [0, 700]) {
      const Sync = jobClass('Sync.run', [Cron('* * * * *', UTC)], async () => {
        await sleep(lateMs);
        await using lock = await app.get(LockManager).tryAcquire('sync');
        if (lock) runs.push('eu');
      });
      const { app } = await world.start(mixin(Sync));
    }
    await pass(20_000);
    expect(runs).toEqual(['eu']);
  });

  it('without the decorator leaves an inner lock to another job of this instance that has the same name', async () => {
    const createJob = (region: string, lateMs: number): Type =>
      mixin(
        jobClass('Sync.run', [Cron('* * * * *', UTC)], async () => {
          await sleep(lateMs);
          await app.get(LockManager).withLock('sync', () => runs.push(region));
        }),
      );
    const { app } = await world.start([createJob('eu', 0), createJob('us', 300)]);
    await pass(20_000);
    expect(runs).toEqual(REGIONS);
  });
});
