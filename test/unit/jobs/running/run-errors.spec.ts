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

  const wrap = (cause: unknown) => new Error('Failed query', { cause });
  const circle = new RangeError('Secret');
  circle.cause = circle;

  it.each([
    [
      'the innermost one',
      wrap(wrap(Object.assign(new PaymentError('Secret'), { code: '23505' }))),
      'PaymentError 23505',
    ],
    ['a number', wrap(Object.assign(new Error('Secret'), { code: 11000 })), 'Error 11000'],
    ['no code', wrap(new TypeError('Secret')), 'TypeError'],
    ['a sentence as its code', wrap({ code: 'Secret of a customer' }), 'Object'],
    ['a circle', wrap(circle), 'RangeError'],
    ['a text', wrap('Secret'), undefined],
    ['none', new Error('Failed query'), undefined],
  ])('has the class and the code of a cause, but not its message: %s', async (_, thrown, errorCause) => {
    const job = await failWith(thrown);
    expect([job.runs[0]!.errorMessage, job.runs[0]!.errorCause]).toEqual(['Failed query', errorCause]);
    const shown = errorCause ? `Failed query (cause: ${errorCause})` : 'Failed query';
    expect([toJobRow(job, '').errorMessage, formatRuns(job)]).toEqual([shown, expect.stringContaining(shown)]);
    expect([...(await world.memory.readLogs()).values()].join()).not.toContain('Secret');
  });

  it('loses the cause before a part of a long message', async () => {
    const [run] = (await failWith(new Error('"'.repeat(1000), { cause: { code: 'ECONNREFUSED' } }))).runs;
    expect([run!.errorCause, run!.errorMessage]).toEqual([undefined, expect.stringMatching(/^"{50,}…$/)]);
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
