import { describe, expect, it } from '@jest/globals';
import { shortHash } from '../../../../lib/jobs/job-identity.js';
import { RUN_LEASE_MS } from '../../../../lib/jobs/job-kind.js';
import { scheduleIdOf, type JobRecord } from '../../../../lib/jobs/record/job-record.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { readEvents, type JobEventType, type StoredEvent } from '../../../../lib/jobs/storage/job-events.js';
import {
  findEventsOfVariant,
  findMissingIds,
  type Identity,
} from '../../../../lib/jobs/storage/old-formats/event-owners.js';
import { importHistory } from '../../../../lib/jobs/storage/old-formats/history-import.js';
import { planMoves } from '../../../../lib/jobs/storage/old-formats/history-move.js';
import { encodeRecord, encodeSideLog, recordLogOf } from '../../../../lib/jobs/storage/record-format.js';
import { readJobs, readRecord } from '../../../../lib/jobs/storage/stored-jobs.js';
import { after, DAILY, DAY, entry, HOUR, record, T } from '../record-fixtures.js';

const NOW = T + HOUR;
const RUN = { token: 1, key: 'billing', pod: 'old', pid: 1, startedAt: T, scheduledAt: T };

function event(type: JobEventType, changes: Partial<StoredEvent> = {}): StoredEvent {
  return { type, name: 'Billing.bill', at: T, schedule: 'daily', ...changes };
}

describe('The abandoned run of a record without a ledger', () => {
  const abandoned = (time: number, isResolved?: true) =>
    JSON.stringify([['abandoned', time + Number(isResolved ?? 0), time, 'failed', 3, isResolved]]);
  const openRuns = (...entries: string[]) => readRecord([...encodeRecord(record()), ...entries], NOW)!.ledger?.open;

  it('is open, and the latest of its copies counts', () => {
    expect(openRuns(abandoned(T - 2 * DAY), abandoned(T), abandoned(T - DAY))).toEqual([
      { ...spanAt(T), schedule: scheduleIdOf(DAILY), result: 'failed', executions: 3, count: 1 },
    ]);
  });

  it('stays resolved beside an older copy', () => {
    expect(openRuns(abandoned(T, true), abandoned(T))).toBeUndefined();
  });

  it('does not return once the record has a ledger', () => {
    const ledger = encodeSideLog(record({ ledger: { open: [], closed: [spanAt(T - DAY)] } }), 'ledger');
    expect(openRuns(abandoned(T), ...ledger)).toEqual([]);
  });
});

describe('An event without an id', () => {
  const JOBS: Identity[] = [
    { id: 'first', name: 'bill', key: 'eu', schedule: 'daily' },
    { id: 'other key', name: 'bill', key: 'us', schedule: 'daily' },
    { id: 'other schedule', name: 'bill', key: 'eu', schedule: 'hourly' },
    { id: 'loop', name: 'send', key: 'tenant:a', schedule: 'daily', mode: 'called' },
  ];

  it.each<[string, Identity, string]>([
    ['with its name, key and schedule', { name: 'bill', key: 'us', schedule: 'daily' }, 'other key'],
    ['with its name and key', { name: 'bill', key: 'us', schedule: 'weekly' }, 'other key'],
    ['that has another name now', { name: 'former', key: 'us', schedule: 'daily' }, 'other key'],
    ['with its name and schedule, if it has no key', { name: 'bill', schedule: 'hourly' }, 'other schedule'],
    ['that comes first among those that fit', { name: 'bill', schedule: 'daily' }, 'first'],
    ['that is a loop with its name', { name: 'send', key: 'tenant:b', schedule: 'daily' }, 'loop'],
    ['of its own, if a method has only its name', { name: 'bill', key: 'asia', schedule: 'daily' }, shortHash('bill')],
  ])('belongs to the job %s', (_, identity, id) => {
    expect(findMissingIds([identity, ...JOBS]).get(identity)).toBe(id);
  });

  it('is listed once, under the job that has continued it', async () => {
    const logs = new Map([
      [recordLogOf(record().label.id), encodeRecord(record())],
      ['Billing.bill done', [JSON.stringify({ at: T, schedule: 'daily', run: RUN })]],
    ]);
    expect(await readJobs(logs, () => [], NOW)).toMatchObject([{ events: [{ type: 'done' }] }]);
  });

  it('and without a key follows the runs of its name to a renamed job', () => {
    const registration = { name: 'former', schedule: 'daily' };
    const run = { ...registration, run: { ...RUN, key: 'us' } };
    expect(findMissingIds([registration, run, ...JOBS]).get(registration)).toBe('other key');
  });
});

describe('An event without a variant', () => {
  const trace = (changes: Partial<StoredEvent>) => ({ ...event('done', changes), event: event('done', changes) });
  const [eu, us, keyless] = [trace({ key: 'eu' }), trace({ key: 'us' }), trace({})];

  it('belongs to the loop with its schedule', () => {
    expect(findEventsOfVariant([us, trace({ schedule: 'hourly' })], [trace({ mode: 'called', key: 'eu' })])).toEqual([
      us,
    ]);
  });

  it('belongs to the method with its key, and without a key only if no other key has run', () => {
    expect(findEventsOfVariant([eu, us, keyless], [eu])).toEqual([eu]);
    expect(findEventsOfVariant([eu, keyless], [eu])).toEqual([eu, keyless]);
  });

  it('belongs to no variant if a record has it', () => {
    expect(findEventsOfVariant([trace({ key: 'eu', recorded: true })], [eu])).toEqual([]);
  });
});

describe('The import of a history', () => {
  const importOf = (events: StoredEvent[], job: JobRecord = record(), isStored = true) =>
    importHistory(events, job, isStored, undefined, NOW)[0];
  const note = (kind: string, scheduledAt = T, changes: Partial<StoredEvent> = {}) =>
    event('note', { note: { kind, scheduledAt } as StoredEvent['note'], ...changes });
  const failure = event('failed', { run: RUN });

  it('leaves out what has happened before the removal of the job', () => {
    expect(importOf([failure, event('forgotten', { at: T + 1 })])).toEqual({ forgottenAt: T + 2 });
  });

  it('takes the events of a record only if the store has lost that', () => {
    const events = [{ ...failure, recorded: true } as const];
    expect(importOf(events)).toBeUndefined();
    expect(importOf(events, record(), false)?.times).toMatchObject([{ time: T, state: 'failed' }]);
  });

  it('gives an event the zone of the schedule that this instance or the record has', () => {
    const [part] = importHistory([failure], record({ schedules: [] }), false, DAILY, NOW);
    expect([part?.schedules, importOf([failure])?.schedules]).toMatchObject([[{ zone: 'UTC' }], [{ zone: 'UTC' }]]);
  });

  it('takes the next time from a tick, and not from a later note of an operator', () => {
    const registration = event('scheduled', { at: T - HOUR, nextAt: T });
    const nextAtAfter = (kind: string) =>
      importOf([registration, note(kind, T, { nextAt: T + DAY })])?.schedules?.[0]?.nextAt;
    expect([nextAtAfter('resolved'), nextAtAfter('called')]).toEqual([T, T + DAY]);
  });

  it.each([
    ['unneeded', T, 'done'],
    ['unneeded', T - DAY, 'missed'],
    ['due', T, 'missed'],
  ])('completes a time only by a note that says so about that time: %s at %i', (kind, time, state) => {
    expect(importOf([note(kind, time), note('due')])?.times).toMatchObject([{ time: T, state }]);
  });

  it('completes an earlier time that the record still has as failed, as after a rollback', () => {
    const runs = [T - DAY, T].map((time, index) =>
      event('done', { at: time, run: { ...RUN, token: 20 + index, startedAt: time, scheduledAt: time } }),
    );
    const stale = record({ times: [entry('failed', { time: T - DAY })] });
    expect(importOf(runs, stale)?.times).toContainEqual(expect.objectContaining({ time: T - DAY, state: 'done' }));
  });

  it('takes a loop for alive until the lease of its last heartbeat ends', () => {
    const events = [event('running', { run: RUN, mode: 'called' }), note('heartbeat')];
    expect(importOf(events, record({}, { kind: 'called' }))?.times).toMatchObject([{ aliveUntil: T + RUN_LEASE_MS }]);
  });
});

it('The move to the archive takes the events of one job, and leaves those of another with its name', () => {
  const [own, foreign] = ['eu', 'us'].map((key) => JSON.stringify({ at: T, schedule: 'daily', key }));
  const log = 'Billing.bill scheduled';
  const events = readEvents(new Map([[log, [own!]]]));
  expect(events).toHaveLength(1);
  expect(planMoves(new Map([[log, [own!, foreign!]]]), events)).toEqual([{ log, entries: [own], events }]);
});

it('The copy of an archived event is no event, and the move to the archive only removes it', () => {
  const stored = { at: T, schedule: 'daily', id: '0123456789ab', recorded: true, run: RUN };
  const [log, copy] = ['Billing.bill done', JSON.stringify({ archived: true, ...stored })];
  expect(readEvents(new Map([[log, [JSON.stringify(stored), copy]]]))).toHaveLength(1);
  expect(planMoves(new Map([[log, [copy]]]), [])).toEqual([{ log, entries: [copy], events: [] }]);
});

describe('Two records with different ids', () => {
  async function countJobs(...keys: (string | undefined)[]): Promise<number> {
    const ids = ['0123456789ab', 'ba9876543210'];
    const logs = new Map(ids.map((id, index) => [recordLogOf(id), encodeRecord(record({}, { id, key: keys[index] }))]));
    return (await readJobs(logs, () => [], NOW)).length;
  }

  it('are one job only if they have the same name, schedule and key', async () => {
    expect([await countJobs('eu', 'eu'), await countJobs('eu', 'us'), await countJobs()]).toEqual([1, 2, 2]);
  });
});

it('The entry of a loop is still that of a loop after it was stored', () => {
  const loop = after([entry('failed')], {}, { kind: 'called' });
  expect(readRecord(encodeRecord(loop), NOW)?.times).toMatchObject([{ type: 'loop' }]);
});
