import { afterAll, beforeAll, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { describeProblem } from '../../../lib/jobs/reporting/job-messages.js';
import { jobClass, pass, setUpApplications, UTC } from '../../unit/jobs/job-application.js';
import { codeBlocks } from './markdown.js';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/catch-up.md');
const [output, report] = codeBlocks(snippets.text, 'text').map(({ code }) => code.trim());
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

it('The page on `catchUp` shows a report that is created after a downtime', async () => {
  const { ReportService } = await snippets.claim('class ReportService').load<any>();
  const log = jest.spyOn(console, 'log').mockReturnValue();
  await stayDownUntil('2027-03-02T02:10Z', ReportService);
  expect(log.mock.calls).toEqual([[output]]);
});

it('The page on `catchUp` shows the report about the runs that are given up', async () => {
  const create = jest.fn();
  const decorators = [Cron('0 2 * * *', UTC), WithLock('job:report', { catchUp: { within: '7d', times: 'all' } })];
  await stayDownUntil('2027-03-11T12:00Z', jobClass('ReportService.create', decorators, create));
  expect(create).toHaveBeenCalledTimes(7);
  expect(describeProblem((await world.operator.jobs())[0]!, '')).toContain(report);
});
