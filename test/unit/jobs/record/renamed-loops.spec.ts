import { describe, expect, it } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../../lib/cli/usage.js';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../job-application.js';

const world = setUpApplications();
const passUntil = (minute: number) => pass(Number(DUE) + minute * 60_000 - Date.now());

async function start(cronJob: string) {
  const options = { oncePerTick: true, catchUp: { within: '3d', times: 'all' } } as const;
  const Reports = jobClass('Reports.send', [WithLock('report:{0}', options)], () => sleep(5000));
  const Tasks = jobClass('Tasks.tick', [Cron('*/5 * * * *', { ...UTC, name: cronJob })], async () => {
    for (const tenant of 'ab') await instance.app.get(Reports).send(tenant);
  });
  const instance = await world.start([Reports, Tasks]);
  return instance;
}

async function rename(stopMinute: number, startMinute: number) {
  const old = await start('old');
  await passUntil(stopMinute);
  await old.stop();
  await passUntil(startMinute);
  const { health } = await start('new');
  await passUntil(16.5);
  return health();
}

describe("A loop with `times: 'all'` whose cron job is renamed", () => {
  it('is one job if no run is open', async () => {
    expect(await rename(1, 2)).toMatchObject({ status: 'up' });
    expect(await world.operator.jobs()).toHaveLength(1);
  });

  it.each([
    ['missed', 1, 6],
    ['interrupted', 0.02, 2],
  ])('keeps reporting a run that the deployment has %s', async (_, stopMinute, startMinute) => {
    expect((await rename(stopMinute, startMinute)).incompleteJobs).toEqual(['Reports.send (old)']);
  });

  it('is found by the name of each cron job', async () => {
    await rename(1, 6);
    const check = (name: string) => jobs(world.operator, parseArguments(['jobs', name, '--check'])!, () => undefined);
    expect([await check('old'), await check('new')]).toEqual([1, 0]);
  });
});
