import { describe, expect, it } from '@jest/globals';
import type { JobRecord } from '../../../../lib/jobs/record/job-record.js';
import { outcomeOf } from '../../../../lib/jobs/record/past-runs.js';
import { reconcile, type LocalCopy, type RecordRead } from '../../../../lib/jobs/storage/record-reconciliation.js';
import { after, DAY, days, entry, HOUR, schedule, T } from '../record-fixtures.js';

/** This time has passed since the last read. */
const UNSEEN = T + DAY;
const NOW = UNSEEN + HOUR;
const MISSED = after([entry('missed')]);
const LOCAL: LocalCopy = { record: writtenAt(T), stored: 'its encoded form', readAt: T, storedAt: T };

function writtenAt(at: number, record = MISSED): JobRecord {
  return { ...record, label: { ...record.label, at } };
}

function readOf(stored: JobRecord | undefined, isCurrent = true): RecordRead {
  return { stored, record: stored, isCurrent };
}

describe('reconcile', () => {
  it.each([
    ['the same record', LOCAL, readOf(writtenAt(T))],
    ['a newer record', LOCAL, readOf(writtenAt(T + 1))],
    ['no record, if the store has never had one', { ...LOCAL, stored: undefined, storedAt: 0 }, readOf(undefined)],
    ['no record, if a write has overtaken it', LOCAL, readOf(undefined, false)],
    ['an older record, if a write has overtaken it', LOCAL, readOf(writtenAt(T - 1), false)],
  ])('sees no fault in a read that finds %s', (_, local, read) => {
    const { record, fault } = reconcile(local, read, NOW);
    expect([fault, outcomeOf(record, UNSEEN)]).toEqual([undefined, 'missed']);
  });

  it('adds the facts of the read', () => {
    const { record } = reconcile(LOCAL, readOf(writtenAt(T + 1, after([entry('done')]))), NOW);
    expect(days(record)).toEqual(['0 done']);
  });

  it('takes a missing record for a data loss, after which an owed time is reported, but not caught up', () => {
    const { record, fault } = reconcile(LOCAL, readOf(undefined), NOW);
    expect([fault, outcomeOf(record, UNSEEN), days(record)]).toEqual(['data loss', 'unknown', ['0 missed']]);
    expect(record.times[0]!.catchUpUntil).toBeUndefined();
  });

  it('sees that loss also if a former id still has facts', () => {
    expect(reconcile(LOCAL, { ...readOf(undefined), record: MISSED }, NOW).fault).toBe('data loss');
  });

  it('takes an older record for a restored snapshot, after which an owed time is still caught up', () => {
    const { record, fault } = reconcile(LOCAL, readOf(writtenAt(T - 1)), NOW);
    expect([fault, outcomeOf(record, UNSEEN)]).toEqual(['restored snapshot', 'unknown']);
    expect(record.times[0]!.catchUpUntil).toBe(T + 3 * DAY);
  });

  it.each([
    [undefined, 'missed'],
    [UNSEEN, 'unknown'],
  ])('doubts a missed time only before a run that could not read the record: %s', (unreadBefore, outcome) => {
    const { record } = reconcile({ ...LOCAL, unreadBefore }, readOf(writtenAt(T)), NOW);
    expect(outcomeOf(record, T)).toBe(outcome);
  });
});

describe('A record that another instance has written since the last read', () => {
  const ANEW = schedule({ since: T + HOUR, knownSince: T + HOUR, seenAt: T + HOUR });
  const other = (changes = {}) => schedule({ text: 'other', ...changes });

  it.each<[string, Partial<JobRecord>, string | undefined]>([
    ['has only a new registration', { schedules: [ANEW] }, 'data loss'],
    ['also has a schedule that is marked as lost', { schedules: [ANEW, other({ seenAt: 0 })] }, 'data loss'],
    ['also has an earlier registration', { schedules: [ANEW, other()] }, undefined],
    ['follows the removal of the job', { schedules: [ANEW], forgottenAt: T + 1 }, undefined],
    ['follows a pause', { schedules: [{ ...ANEW, knownSince: T - DAY }] }, undefined],
    ['has a registration from a wrong clock', { schedules: [{ ...ANEW, knownSince: NOW + DAY }] }, undefined],
  ])('shows a loss only if that instance has found nothing: it %s', (_, changes, fault) => {
    expect(reconcile(LOCAL, readOf(writtenAt(T + HOUR, after([], changes))), NOW).fault).toBe(fault);
  });
});
