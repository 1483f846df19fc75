import { expect, it } from '@jest/globals';
import { DUE } from '../../../support/locks/job-application.js';
import { cronJob, EACH_MINUTE, NAME, passUntil, run, world } from './advice/operator.js';

const minute = (count: number) => new Date(Number(DUE) + count * 60_000).toISOString();

it('The list of times that are not done gives no advice for a range whose retry is under way', async () => {
  const first = await world.start(cronJob(EACH_MINUTE));
  await passUntil(1000);
  await first.stop();
  await passUntil(210_000);
  const second = await world.start(cronJob(EACH_MINUTE));
  await passUntil(250_000);
  await second.stop();
  const range = `${minute(1)}/${minute(3)}`;
  expect(await run('jobs', NAME)).toContain(`--retry --at ${range}`);

  await run('jobs', NAME, '--retry', '--at', range, '--if-incomplete');
  const answer = await run('jobs', NAME);
  expect(answer).toContain('is under way');
  expect(answer).not.toContain(range);
});
