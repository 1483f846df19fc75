import { expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { ScheduleModule } from '@nestjs/schedule';
import { Test } from '@nestjs/testing';
import { LockManager } from 'nestjs-fenced-lock';
import { LockingTestingModule, ManualRuntime, TestLocks } from 'nestjs-fenced-lock/testing';
import { eventually } from '../../support/eventually.js';
import { Snippets } from './snippets.js';
import { onTestFinished } from '../../support/on-test-finished.js';

async function startReports() {
  const snippets = new Snippets('docs/tenant-jobs.md');
  await snippets.write();
  const { ReportsService } = await snippets.claim('class ReportsService').load<any>();
  const log = jest.spyOn(console, 'log').mockReturnValue();
  const app = await Test.createTestingModule({
    imports: [ScheduleModule.forRoot(), LockingTestingModule.forRoot({ clock: new ManualRuntime(Date.UTC(2030, 0)) })],
    providers: [ReportsService],
  }).compile();
  onTestFinished(() => Promise.all([app.close(), snippets.remove()]).then(() => log.mockRestore()));
  await app.init();
  return { app, log, reports: app.get(ReportsService) };
}

it('The page on tenants shows a `oncePerTick` job that is caught up', async () => {
  const { app, log } = await startReports();
  await app.get(TestLocks).catchUp('ReportsService.send', '2d', { caller: 'reports' });
  expect(log.mock.calls.flat()).toEqual(
    ['30', '31'].flatMap((day) =>
      ['north', 'south'].map((tenant) => `Report of ${tenant} for 2029-12-${day}T03:00:00.000Z`),
    ),
  );
});

it('The page on tenants shows a loop that finishes the other tenants, and reports each one that fails', async () => {
  const { app, log, reports } = await startReports();
  const errors = jest.spyOn(Logger, 'error').mockReturnValue();
  onTestFinished(async () => errors.mockRestore());
  reports.tenants.unshift('east', 'west');
  log.mockImplementation((line: string) => {
    if (/east|west/.test(line)) throw new RangeError('no account');
  });
  await app.get(TestLocks).catchUp('ReportsService.send', '1d', { caller: 'reports' });
  const [job] = await app.get(LockManager).jobs();
  expect(job!.incomplete).toMatchObject({ result: 'failed' });
  expect(job!.runs.map(({ key, result }) => `${key} ${result}`).sort()).toEqual([
    'report:east failed',
    'report:north done',
    'report:south done',
    'report:west failed',
  ]);
  expect(errors.mock.calls.flat()).toEqual(['east', 'west'].map((tenant) => expect.stringContaining(tenant)));
});

async function startExample(name: string, page = 'docs/scheduled-jobs.md', options: { clock?: ManualRuntime } = {}) {
  const snippets = new Snippets(page);
  await snippets.write();
  const { [name]: Service } = await snippets.claim(`class ${name}`).load<any>();
  const log = jest.spyOn(console, 'log').mockReturnValue();
  const app = await Test.createTestingModule({
    imports: [ScheduleModule.forRoot(), LockingTestingModule.forRoot(options)],
    providers: [Service],
  }).compile();
  onTestFinished(() => Promise.all([app.close(), snippets.remove()]).then(() => log.mockRestore()));
  await app.enableShutdownHooks().init();
  return { app, log, service: app.get(Service) };
}

it('The page on tenants shows a locked loop that fails for one tenant, and completes only that one later', async () => {
  const { app, log, service } = await startExample('StatementsService', 'docs/tenant-jobs.md');
  const errors = jest.spyOn(Logger, 'error').mockReturnValue();
  onTestFinished(async () => errors.mockRestore());
  const [locks, period] = [app.get(TestLocks), '2027-01-01T03:00:00.000Z'];
  log.mockImplementationOnce(() => {
    throw new RangeError('no account');
  });
  await expect(locks.runScheduled(period, () => service.sendAll())).rejects.toThrow('no statement: north');
  await expect(service.sendAll()).rejects.toThrow('Pass the scheduled time');

  // The key of a tenant can outlast a crash for longer than that of the job.
  const crashed = await locks.holdElsewhere('statement:north');
  app.get(LockManager).on('waiting', () => void crashed.release());
  await locks.repeatScheduled(period, () => service.sendAll());
  expect(log.mock.calls.flat()).toEqual(
    ['north', 'south', 'north'].map((tenant) => `Statement of ${tenant} for ${period}`),
  );
});

it('The page on tenants shows how to retry a month that has used all its attempts', async () => {
  const clock = new ManualRuntime(Date.UTC(2030, 0));
  await clock.advance(86_400_000);
  const { app, log } = await startExample('StatementsService', 'docs/tenant-jobs.md', { clock });
  const errors = jest.spyOn(Logger, 'error').mockReturnValue();
  onTestFinished(async () => errors.mockRestore());
  log.mockImplementation((line: string) => {
    if (line.includes('north')) throw new RangeError('no account');
  });
  const [locks, at] = [app.get(LockManager), new Date('2030-01-01T03:00Z')];
  await app.get(TestLocks).catchUp('StatementsService.sendAll', '2d');
  expect((await locks.jobs())[0]!.incomplete).toMatchObject({ result: 'failed', attempts: 7, scheduledAt: at });

  log.mockReset().mockReturnValue();
  await locks.retryJob('StatementsService.sendAll', { at });
  await clock.advance(60_000);
  await eventually(async () => expect((await locks.jobs())[0]!.incomplete).toBeUndefined());
  expect(log.mock.calls.flat()).toEqual([`Statement of north for ${at.toISOString()}`]);
});

it('The page on scheduled jobs shows a cleanup without options that runs once each night', async () => {
  const { app, log, service } = await startExample('CleanupService');
  for (const day of ['01', '01', '02']) {
    await app.get(TestLocks).runScheduled(`2027-01-${day}T02:00Z`, () => service.clean());
  }
  expect(log).toHaveBeenCalledTimes(2);
});

it('The page on scheduled jobs shows a report that can run again for an earlier day', async () => {
  const { app, log } = await startExample('ReportService');
  const locks = app.get(LockManager);
  const at = new Date(Date.now() - 4 * 86_400_000);
  at.setUTCHours(2, 0, 0, 0);
  await eventually(async () => expect(await locks.jobs()).toHaveLength(1));
  await locks.retryJob('ReportService.create', { at });
  await eventually(() => expect(log).toHaveBeenCalledWith(`Report for ${at.toISOString()}`));
});
