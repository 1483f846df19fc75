import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { ScheduledTime, WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../lib/cli/usage.js';
import { jobClass, pass, setUpApplications, UTC } from '../../support/locks/job-application.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/scheduled-jobs.md');
const firstText = ({ text }: Snippets): string => codeBlocks(text, 'text')[0]!.code.trim();
const [output, list] = [firstText(snippets), firstText(new Snippets('docs/catch-up.md'))];
const world = setUpApplications();

beforeAll(() => snippets.write());
afterAll(() => snippets.remove());

async function stayDownUntil(time: string, Service: ReturnType<typeof jobClass>): Promise<void> {
  jest.setSystemTime(new Date('2027-03-02T01:55Z'));
  const first = await world.start(Service);
  await pass(5000);
  await first.stop();
  await pass(Date.parse(time) - Date.now());
  await world.start(Service);
  await pass(10_000);
}

async function run(words: readonly string[]): Promise<string> {
  let said = '';
  expect(await jobs(world.operator, parseArguments(words)!, (text) => void (said += text))).toBe(0);
  return said;
}

it('The page on scheduled jobs shows a report that is created after a downtime', async () => {
  const { ReportService } = await snippets.claim('class ReportService').load<any>();
  const log = jest.spyOn(console, 'log').mockReturnValue();
  await stayDownUntil('2027-03-02T02:10Z', ReportService);
  expect(log.mock.calls).toEqual([[output]]);
});

it('The rules of scheduled jobs show the list of the runs that are given up', async () => {
  const create = jest.fn();
  const decorators = [Cron('0 2 * * *', UTC), WithLock('job:report', { catchUp: { within: '7d', times: 'all' } })];
  await stayDownUntil('2027-03-11T12:00Z', jobClass('ReportService.create', decorators, create));
  expect(create).toHaveBeenCalledTimes(7);
  expect(await run(['jobs', 'ReportService.create'])).toContain(list);
});

it('The page on scheduled jobs shows a retry that starts a run only once, unless its last flag is left out', async () => {
  const [, section] = snippets.text.split('## Retry a failed run');
  const missed = '2027-03-02T02:00Z';
  const [show, retry] = codeBlocks(section!, 'sh')[0]!
    .code.trim()
    .replace(/--at \S+/, `--at ${missed}`)
    .split('\n')
    .map((line) => line.split(' ').slice(1));
  const clean = jest.fn();
  const decorators = [Cron('0 2 * * *', UTC), WithLock('job:cleanup')];
  await stayDownUntil('2027-03-02T02:10Z', jobClass('CleanupService.clean', decorators, clean, [ScheduledTime()]));
  expect(await run(show!)).toContain('NOT DONE');

  for (const words of [retry!, retry!]) await run(words).then(() => pass(60_000));
  expect(clean.mock.calls).toEqual([[new Date(missed)]]);
  expect(await run(show!)).not.toContain('NOT DONE');

  await run(retry!.slice(0, -1));
  await pass(60_000);
  expect(clean).toHaveBeenCalledTimes(2);
});
