import { expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { LockManager, WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import { ArchivingStore } from '../../../support/locks/archiving-store.js';
import { jobClass, MONTHLY, pass, setUpApplications, UTC } from '../../../support/locks/job-application.js';

const world = setUpApplications();
const job = (name: string, key: string, work: () => unknown) =>
  jobClass(name, [Cron(MONTHLY, UTC), WithLock(key)], work);
const fail = () => Promise.reject(new RangeError());

async function command(store: ArchivingStore, ...words: string[]) {
  using read = jest.spyOn(store.logArchive, 'read');
  let output = '';
  const code = await jobs(new LockManager(store), parseArguments(['jobs', ...words])!, (text) => void (output += text));
  const histories = new Set(read.mock.calls.flatMap(([queries]) => queries.map(({ log }) => log.split(':')[0])));
  return { code, output, histories: histories.size };
}

it('The check of one job reads only its history, even if the others have failed, and says the same as without `--check`', async () => {
  const store = new ArchivingStore();
  const others = ['A', 'B', 'C'].map((name) => job(`${name}.run`, name, fail));
  await world.start([job('Billing.bill', 'billing', () => undefined), ...others], { store });
  await pass(30_000);

  for (const [name, code] of Object.entries({ 'Billing.bill': 0, 'B.run': 1 })) {
    const { output } = await command(store, name);
    expect(await command(store, name, '--check')).toEqual({ code, output, histories: 1 });
  }
  expect(await command(store, 'Billing.billAll', '--check')).toMatchObject({
    code: 1,
    output: expect.stringContaining('C.run'),
  });
});

it('A check that finds no job fails, unlike the list', async () => {
  const store = new ArchivingStore();
  expect(await command(store, '--check')).toMatchObject({ code: 1, output: expect.stringContaining('--namespace') });
  expect(await command(store, '--check', '--json')).toMatchObject({ code: 1, output: '' });
  expect((await command(store)).code).toBe(0);
});

it('The check tells two jobs with the same method apart', async () => {
  const store = new ArchivingStore();
  await world.start([job('Sync.run', 'north', () => undefined), job('Sync.run', 'south', fail)], { store });
  await pass(30_000);
  expect((await command(store, 'Sync.run (north)', '--check')).code).toBe(0);
  expect(await command(store, 'Sync.run (south)', '--check')).toMatchObject({
    code: 1,
    output: expect.stringContaining('RangeError'),
  });
});
