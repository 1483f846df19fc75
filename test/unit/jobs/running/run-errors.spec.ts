import { describe, expect, it } from '@jest/globals';
import { formatRuns } from '../../../../lib/cli/job-commands.js';
import { toJobRow } from '../../../../lib/dashboard/job-row.js';
import { LONGEST_ENTRY } from '../../../../lib/jobs/storage/job-events.js';
import { DUE, passUntil, setUpApplications } from '../../../support/locks/job-application.js';
import { KEY, setUpBilling } from '../billing-job.js';

const world = setUpApplications();
const { start } = setUpBilling(world);

class PaymentError extends Error {}

async function failWith(error: unknown) {
  await start({}, () => {
    throw error;
  });
  await passUntil(DUE, 5000);
  return (await world.operator.jobs())[0]!;
}

describe('The history of a failed run', () => {
  it.each([
    ['the first line', new PaymentError('3 failed: 1, 2, 3\nDetails'), 'PaymentError', '3 failed: 1, 2, 3'],
    ['the first line with text', new TypeError('\nInvalid call\n\nDetails'), 'TypeError', 'Invalid call'],
    ['no password', new Error('No postgres://app:secret@db/shop'), 'Error', 'No postgres://db/shop'],
    ['no API key', new Error('401 for /v1/rates?api_key=s3cret'), 'Error', '401 for /v1/rates?api_key=…'],
    ['no arguments of a command', new Error('Command failed: dump -ps3cret db'), 'Error', 'Command failed: dump …'],
    ['no variables of a command', new Error('Command failed: KEY=s3cret dump'), 'Error', 'Command failed: …'],
    [
      'no arguments of a command in another message',
      new Error('No backup: Command failed with exit code 2: ./dump --password s3cret'),
      'Error',
      'No backup: Command failed with exit code 2: ./dump …',
    ],
    ['a thrown text', 'Declined', 'String', 'Declined'],
    ['no other fields of an object', { message: 'Declined', card: '4242' }, 'Object', 'Declined'],
    ['only the class without a message', new RangeError(), 'RangeError', undefined],
  ])('has %s', async (_, thrown, error, errorMessage) => {
    const [run] = (await failWith(thrown)).runs;
    expect([run!.error, run!.errorMessage]).toEqual([error, errorMessage]);
  });

  it.each(['x', '"', '😀'])('shortens a long line of %s until it fits, and keeps the key', async (character) => {
    const [run] = (await failWith(new Error(`Too long: ${character.repeat(1000)}`))).runs;
    expect(run!.errorMessage).toMatch(new RegExp(`^Too long: ${character}+…$`, 'u'));
    const entry = [...(await world.memory.readLogs()).values()].flat().find((each) => each.includes('Too long'))!;
    expect(entry.length).toBeLessThanOrEqual(LONGEST_ENTRY);
    expect(entry).toContain(`"key":"${KEY}"`);
  });

  it('is shown by the command line and the dashboard, but not by the health check', async () => {
    const job = await failWith(new Error('Declined \u001b[2J'));
    const earlier = { ...job.runs[0]!, result: 'done', error: '', errorMessage: '' } as const;
    expect(formatRuns({ ...job, runs: [...job.runs, earlier] })).toMatch(
      /ERROR\n.*failed \(Error\).*Declined \\u\{1b\}/,
    );
    expect(toJobRow(job, '').runs[0]!.errorMessage).toContain('Declined');
    expect(JSON.stringify(await world.operator.health())).not.toContain('Declined');
  });
});
