import { describe, expect, it, jest } from '@jest/globals';
import { jobs } from '../../../lib/cli/job-commands.js';
import { EXIT, parseArguments } from '../../../lib/cli/usage.js';
import { DUE, passUntil, setUpApplications, sleep } from '../../support/locks/job-application.js';
import { NAME, setUpBilling } from '../jobs/billing-job.js';

const world = setUpApplications();
const { start } = setUpBilling(world);

async function command(...words: string[]) {
  let said = '';
  const code = await jobs(world.operator, parseArguments(['jobs', NAME, ...words])!, (text) => void (said += text));
  return { code, said };
}

describe('The operator learns that a run does not start', () => {
  it('from --run while the job is running', async () => {
    await start({}, () => sleep(20_000));
    await passUntil(DUE, 1000);
    expect(await command('--run')).toEqual({ code: EXIT.notFound, said: expect.stringContaining('already running') });
    await passUntil(DUE, 21_000);
  });

  it('from --run if no instance has the job', async () => {
    const { app } = await start();
    await passUntil(DUE, 10_000);
    await app.close();
    jest.setSystemTime(new Date('2030-02-10T03:00Z'));
    expect((await command('--run')).said).toContain('No instance runs this job');
  });

  it('from the retry of a range with a running time', async () => {
    await start({}, () => sleep(20_000));
    await passUntil(DUE, 1000);
    const { said } = await command('--retry', '--at', '2030-01-01T02:00Z/2030-01-01T03:00Z', '--if-incomplete');
    expect(said).toContain('left out with all later ones');
    await passUntil(DUE, 21_000);
  });
});
