import { expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock, type LockStore } from 'nestjs-fenced-lock';
import { ArchivingStore } from '../../../support/locks/archiving-store.js';
import { Prng } from '../../../verification/simulation/prng.js';
import { jobClass, pass, setUpApplications, sleep, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const DELAYED = ['acquire', 'release', 'markDone', 'isDone', 'inspect', 'readLogs', 'replace', 'add', 'read'];

/** Each request waits for a random time before and after the store handles it, as behind a busy connection. */
function withDelays<T extends object>(target: T, delay: () => Promise<unknown>): T {
  return new Proxy(target, {
    get(_, name: string) {
      const member = Reflect.get(target, name, target) as any;
      if (name === 'logArchive') return withDelays(member, delay);
      if (typeof member !== 'function') return member;
      if (!DELAYED.includes(name)) return member.bind(target);
      return (...args: unknown[]) => delay().then(() => member.apply(target, args).finally(delay));
    },
  });
}

it.each(Array.from({ length: 12 }, (_, seed) => seed + 1))(
  'calls no run missed or lost that has begun on time, however its requests are delayed: seed %i',
  async (seed) => {
    const random = new Prng(seed);
    let longestMs = 0;
    const memory = new ArchivingStore();
    const store: LockStore = withDelays(memory, async () => longestMs && sleep(longestMs * random.fraction() ** 3));
    let runs = 0;
    const jobs = ['a', 'b', 'c', 'd'].map((key) =>
      jobClass(`Job${key}.run`, [Cron('0 3 * * *', UTC), WithLock(key)], () => (runs++, sleep(20))),
    );
    const options = { store, defaults: { ttl: 30 } };
    await world.start(jobs, options);
    await world.start(jobs, options);
    await pass(seed % 2 ? 8000 : 500);
    longestMs = 3000;
    await pass(45_000);
    longestMs = 0;
    await pass(20_000);
    // The seed doesn't fix the order of the requests. Rarely, those of one read add up to more than the 10 s that a run waits.
    const lines = world.lines.filter((line) => !line.includes('has not returned the state of the job'));
    expect([runs, lines]).toEqual([jobs.length, []]);
  },
);
