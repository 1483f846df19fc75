import { describe, expect, it, jest } from '@jest/globals';
import { Cron } from '@nestjs/schedule';
import { WithLock } from 'nestjs-fenced-lock';
import { jobs } from '../../../lib/cli/job-commands.js';
import { parseArguments } from '../../../lib/cli/usage.js';
import { NAME, setUpBilling } from './billing-job.js';
import { DUE, jobClass, pass, setUpApplications, sleep, UTC } from '../../support/locks/job-application.js';

const world = setUpApplications();
const billing = setUpBilling(world);
const at = (time: string) => new Date(`2030-01-01T${time}Z`);
const results = async () => ((await world.operator.jobs())[0]!.notDone ?? []).map(({ result }) => result);

async function command(...words: string[]): Promise<string> {
  let said = '';
  await jobs(world.operator, parseArguments(['jobs', NAME, ...words])!, (text) => void (said += text));
  return said;
}

describe('After a downtime of an hourly job', () => {
  async function missFourRuns(options = {}) {
    const deploy = () => world.start(jobClass(NAME, [Cron('0 * * * *', UTC), WithLock('billing', options)], () => 0));
    const first = await deploy();
    await pass(11_000);
    await first.stop();
    jest.setSystemTime(at('07:10'));
    await deploy();
    await pass(5000);
  }

  it.each([{}, { catchUp: { within: '1m', times: 'all' } }])(
    'only its own times can be resolved: %j',
    async (options) => {
      await missFourRuns(options);
      expect(await world.operator.resolveJob(NAME, at('04:30'))).toBe(false);
      expect(await command('--resolve', '--at', '2030-01-01T05:10Z/2030-01-01T05:50Z')).toContain(
        'Nothing was resolved',
      );
      expect(await results()).toEqual(['missed']);
      expect(await world.operator.resolveJob(NAME, at('05:00'))).toBe(true);
    },
  );

  it('the report of the overdue job mentions a retry that has succeeded', async () => {
    await missFourRuns();
    expect(await command()).toContain('no run has succeeded');
    await world.operator.retryJob(NAME, { at: at('04:00') });
    await pass(5000);
    expect(await command()).toContain('apart from retries');
  });
});

it('A second --at is refused', async () => {
  await expect(command('--resolve', '--at', '2030-01-01T04:00Z', '--at', '2030-01-01T05:00Z')).rejects.toThrow('once');
});

it.each([
  { failures: 2, notDone: ['failed'] },
  { failures: 1, notDone: [] },
])(
  'Under a decorator, marks alone show the result after $failures failures in two tries',
  async ({ failures, notDone }) => {
    async function work() {
      first.store.fail('appendToLog', 'reject');
      if (billing.starts.length <= failures) await billing.fail();
    }
    const first = await billing.start({}, work, billing.Retry);
    await pass(15_000);
    first.crash();
    await billing.start();
    await pass(10_000);
    expect([billing.starts, await results()]).toEqual([[DUE, DUE], notDone]);
  },
);

it('A call of a loop that outlasts the wait of another instance is not listed as lost', async () => {
  class Exports {
    @Cron('* * * * *', { ...UTC, name: 'exports' })
    async poll() {
      await this.write(new Date().getUTCMinutes());
    }

    @WithLock('export:{0}', { oncePerTick: true, ttl: 60 })
    async write(id: number) {
      await sleep(id === 1 ? 485_000 : 500);
    }
  }
  await Promise.all([world.start(Exports), world.start(Exports)]);
  await pass(640_000);
  expect(await results()).toEqual(['unknown']);
});
