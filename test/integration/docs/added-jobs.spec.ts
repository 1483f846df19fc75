import { afterAll, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger, type Type } from '@nestjs/common';
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule';
import { Test, type TestingModule } from '@nestjs/testing';
import { DistributedLockModule, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { execFileSync } from 'node:child_process';
import { cleanup } from './cleanup.js';
import { codeBlocks } from './markdown.js';
import { root } from './root.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/scheduled-jobs.md');

it('The page on scheduled jobs installs one exact version of `cron`', () => {
  const install = codeBlocks(snippets.text, 'sh').find(({ code }) => code.includes('cron@'))!;
  const command = execFileSync('sh', ['-c', `echo ${install.code}`], { cwd: root, encoding: 'utf8' });
  expect(command).toMatch(/^npm install --save-exact cron@\d+\.\d+\.\d+\n$/);
});

describe('The jobs that customers schedule, on two instances,', () => {
  const afterwards = cleanup();
  let CronService: Type<{ add(name: string, cronTime: string, callback: () => Promise<void>): void }>;
  let instances: TestingModule[];

  beforeAll(async () => {
    await snippets.write();
    ({ CronService } = await snippets.claim('class CronService').load<{ CronService: typeof CronService }>());
  });
  afterAll(() => snippets.remove());

  beforeEach(async () => {
    jest.useFakeTimers({
      now: new Date('2027-03-01T01:59:50Z'),
      doNotFake: ['nextTick', 'queueMicrotask', 'setImmediate', 'clearImmediate'],
    });
    afterwards(async () => void jest.useRealTimers());
    const store = new MemoryStore();
    instances = [await startInstance(store), await startInstance(store)];
  });

  async function startInstance(store: MemoryStore): Promise<TestingModule> {
    const imports = [ScheduleModule.forRoot(), DistributedLockModule.forRoot({ store })];
    const app = await (await Test.createTestingModule({ imports, providers: [CronService] }).compile()).init();
    afterwards(() => app.close());
    return app;
  }

  function add(name: string, cronTime: string, callback: () => Promise<void>): void {
    for (const app of instances) app.get(CronService).add(name, cronTime, callback);
  }

  it('start each run on one instance, and record a failure for its job', async () => {
    using errors = jest.spyOn(Logger, 'error').mockReturnValue();
    const clean = jest.fn(async () => undefined);
    const report = jest.fn(() => Promise.reject(new Error('No data')));
    add('cleanup', '* * * * *', clean);
    add('report', '0 2 * * *', report);

    await jest.advanceTimersByTimeAsync(90_000);
    expect([clean, report, errors].map(({ mock }) => mock.calls.length)).toEqual([2, 1, 1]);
    const jobs = await instances[0]!.get(LockManager).jobs();
    expect(jobs.map(({ name, incomplete }) => [name, incomplete?.result]).sort()).toEqual([
      [expect.stringContaining('cleanup'), undefined],
      [expect.stringContaining('report'), 'failed'],
    ]);
  });

  it('follow a changed schedule, and run by hand under the name of the page', async () => {
    const starts: string[] = [];
    const report = async (): Promise<void> => void starts.push(new Date().toISOString().slice(11, 16));
    add('report-north', '0 2 * * *', report);
    await jest.advanceTimersByTimeAsync(60_000);

    for (const app of instances) app.get(SchedulerRegistry).deleteCronJob('report-north');
    add('report-north', '5 2 * * *', report);
    await jest.advanceTimersByTimeAsync(360_000);
    expect(starts).toEqual(['02:00', '02:05']);

    const [name] = /CronService\.run \(.+?\)/.exec(snippets.text)!;
    await instances[0]!.get(LockManager).runJob(name);
    await jest.advanceTimersByTimeAsync(60_000);
    expect(starts).toHaveLength(3);
  });
});
