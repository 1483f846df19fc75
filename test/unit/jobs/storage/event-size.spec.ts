import { describe, expect, it } from '@jest/globals';
import { fitIntoEntry } from '../../../../lib/jobs/storage/event-size.js';
import { LONGEST_ENTRY, type JobEvent, type RecordedRun } from '../../../../lib/jobs/storage/job-events.js';

const TIME = Date.parse('2030-01-01T03:00Z');
const ERROR = 'Error: The mail server has refused the report, because the address is unknown';
const END = { durationMs: 86_400_000, error: ERROR, cause: 'RangeError EENVELOPE', transferred: true } as const;

function eventOf(name: string, end: Partial<RecordedRun> = {}, key = `job:${name}`): JobEvent {
  const pod = 'billing-worker-7c9f8d6b54-x2x9k';
  return {
    at: TIME,
    schedule: '0 3 * * *',
    id: '0123456789ab',
    variant: name,
    recorded: true,
    zone: 'UTC',
    mode: 'called',
    run: { token: TIME * 1000, key, pod, pid: 1, startedAt: TIME, scheduledAt: TIME, ...end },
    nextAt: TIME,
    overdueAt: TIME,
  };
}

describe('An event that is too long for an entry', () => {
  it('loses the cause of its error first', () => {
    const event = eventOf('x'.repeat(36), { durationMs: 5, error: ERROR, cause: END.cause });
    expect(fitIntoEntry(event)).toEqual({ ...event, run: { ...event.run, cause: undefined } });
  });

  it('loses only the end of a very long error', () => {
    const fitted = fitIntoEntry(eventOf('report', { error: 'e'.repeat(400) }));
    expect(fitted).toMatchObject({ zone: 'UTC', overdueAt: TIME, run: { error: expect.stringMatching(/^e{100,}…$/) } });
  });

  it('fits with a key of any length, and names that key in the same way at the start and at the end', () => {
    for (let length = 1; length <= 512; length++) {
      const [start, end] = [{}, END].map((part) => fitIntoEntry(eventOf('x'.repeat(60), part, 'k'.repeat(length))));
      expect(JSON.stringify(end).length).toBeLessThanOrEqual(LONGEST_ENTRY);
      expect([end!.run!.key, end!.run!.keyHash]).toEqual([start!.run!.key, start!.run!.keyHash]);
      expect(end!.run!.key || end!.run!.keyHash).toBeTruthy();
    }
  });
});
