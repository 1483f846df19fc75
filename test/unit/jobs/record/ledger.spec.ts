import { describe, expect, it } from '@jest/globals';
import { scheduleIdOf, type JobRecord } from '../../../../lib/jobs/record/job-record.js';
import { MOST_OPEN_SPANS, givenUp, spansResolved } from '../../../../lib/jobs/record/given-up-times.js';
import type { OpenSpan } from '../../../../lib/jobs/record/ledger.js';
import { outcomeOf } from '../../../../lib/jobs/record/past-runs.js';
import { contains, spanAt, type Span } from '../../../../lib/jobs/record/span.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import { decodeRecord, encodeSideLog } from '../../../../lib/jobs/storage/record-format.js';
import { MAX_LOG_ENTRIES } from '../../../../lib/stores/support/shared-logs.js';
import { Prng } from '../../../verification/simulation/prng.js';
import { DAILY, DAY, entry, record, schedule, T } from '../record-fixtures.js';

const NOW = T + 1000 * DAY;
const days = (length: number, first = 0) => Array.from({ length }, (_, index) => first + index);
const spanOf = (first: number, last = first) => ({ first: T + first * DAY, last: T + last * DAY });
const tidy = (job: JobRecord) => givenUp(job, [], DAILY, NOW);
const spanResolved = (job: JobRecord, span: Span, now: number) => spansResolved(job, [span], [], now);
const isOpen = ({ ledger }: JobRecord, day: number) => ledger?.open.some((span) => contains(span, spanOf(day)));
const countOf = ({ ledger }: JobRecord) => ledger!.open.reduce((sum, { count }) => sum + count!, 0);

function fail(job: JobRecord, first: number, last = first): JobRecord {
  const span = { ...spanOf(first, last), schedule: scheduleIdOf(DAILY), result: 'failed', executions: 1 } as const;
  return tidy(merge(job, [{ ledger: { open: [span], closed: [] } }], NOW));
}

describe('The ledger', () => {
  it('has the times that any copy has opened and no copy has closed, in each order of the merges', () => {
    for (let seed = 0; seed < 60; seed++) {
      const prng = new Prng(seed);
      const copies = [record()];
      const [given, closed] = [new Set<number>(), new Set<number>()];
      for (let step = 0; step < 15; step++) {
        const base = merge(prng.pick(copies), [prng.pick(copies)], NOW);
        const [first, length, opens] = [prng.below(30), 1 + prng.below(6), prng.chance(0.65)];
        const last = first + length - 1;
        copies.push(opens ? fail(base, first, last) : spanResolved(base, spanOf(first, last), NOW));
        for (const day of days(length, first)) (opens ? given : closed).add(day);
      }
      const expected = days(40).filter((day) => given.has(day) && !closed.has(day));
      for (const order of [copies, copies.toReversed()]) {
        const merged = tidy(order.reduce((one, other) => merge(one, [other], NOW)));
        expect([days(40).filter((day) => isOpen(merged, day)), countOf(merged)]).toEqual([expected, expected.length]);
        // Otherwise, instances would write it again and again.
        expect(tidy(merge(merged, copies, NOW)).ledger).toEqual(merged.ledger);
      }
    }
  });

  it('sums up the oldest runs, so that it fits into one log', () => {
    let job = record();
    for (const day of days(140)) {
      job = { ...fail(job, 2 * day), settledBefore: spanOf(2 * day).first };
      if (day % 2 === 1) job = spanResolved(job, spanOf(2 * day), NOW);
    }
    const entries = encodeSideLog(job, 'ledger');
    const [summary] = job.ledger!.open;
    expect([countOf(job), summary!.isSummary]).toEqual([70, true]);
    expect(job.ledger!.open.length).toBeLessThanOrEqual(MOST_OPEN_SPANS);
    expect(entries.length).toBeLessThan(MAX_LOG_ENTRIES);
    expect(merge(record(), decodeRecord(entries), NOW).ledger).toEqual(job.ledger);
    expect(countOf(spanResolved(job, spanAt(summary!.first), NOW))).toBe(70);
    const resolved = job.ledger!.open.reduce((each, span) => spanResolved(each, span, NOW), job);
    expect(merge(resolved, [job], NOW).ledger).toEqual({ open: [], closed: [spanOf(0, 278)] });
  });

  it('takes the runs for which the record has no room', () => {
    const times = days(15).map((day) => entry('failed', { time: T + day * DAY, backlog: T }));
    const job = merge(record({ schedules: [schedule({ catchesUpAll: true })] }), [{ times }], NOW);
    expect([job.times.length, days(15).filter((day) => isOpen(job, day))]).toEqual([12, [0, 1, 2]]);
  });
});

describe('The spans of a ledger', () => {
  const span = (first: number, last = first, changes: Partial<OpenSpan> = {}): OpenSpan => ({
    ...spanOf(first, last),
    schedule: scheduleIdOf(DAILY),
    result: 'missed',
    executions: 0,
    count: last - first + 1,
    ...changes,
  });
  const withOpen = (...open: OpenSpan[]) => record({ ledger: { open, closed: [] } });
  const FAILED = { result: 'failed', executions: 1 } as const;
  const summary = span(0, 9, { isSummary: true, count: 4 });

  it.each<[string, JobRecord, number[]]>([
    ['successive misses', withOpen(span(0), span(1, 2)), [3]],
    ['misses after a resolved run', { ...record(), ledger: { open: [span(1), span(2)], closed: [spanOf(0)] } }, [2]],
    ['no misses with a completed run between them', withOpen(span(0), span(2)), [1, 1]],
    ['no different results', withOpen(span(0), span(1, 1, FAILED)), [1, 1]],
    ['no short series of failures', withOpen(span(0, 0, FAILED), span(1, 1, FAILED)), [1, 1]],
    ['no times of two schedules', withOpen(span(0), span(1, 1, { schedule: 'other' })), [1, 1]],
    ['no summary', withOpen(summary, span(10)), [4, 1]],
    ['not the latest time', { ...withOpen(span(0), span(1)), times: [entry('missed', { time: T + DAY })] }, [1, 1]],
  ])('are joined: %s', (_, job, counts) => {
    expect(tidy(job).ledger!.open.map(({ count }) => count)).toEqual(counts);
  });

  it('keep a single time that is left at their beginning', () => {
    const job = spanResolved(withOpen(span(0, 2)), { first: T + 1, last: T + 2 * DAY }, NOW);
    expect(tidy(job).ledger!.open).toMatchObject([{ ...spanOf(0), count: 1 }]);
  });

  it('stay resolved in an old copy, after one of their times is resolved a second time', () => {
    const old = withOpen(span(0, 4));
    const resolved = spanResolved(spanResolved(old, spanOf(0, 4), NOW), spanOf(2), NOW);
    expect(merge(resolved, [old], NOW).ledger!.open).toEqual([]);
  });

  it('can still get a time between two resolved ones, until that time is settled', () => {
    const closed = [spanOf(0), { first: T + DAY + 1, last: T + 2 * DAY }];
    const job = merge(record({ settledBefore: T + DAY }), [{ ledger: { open: [], closed } }], NOW);
    expect(isOpen(fail(job, 1), 1)).toBe(true);
  });

  it('are counted only up to a limit, which a joined span still shows', () => {
    const job = tidy(withOpen(span(-2000, 0, { count: undefined }), span(1)));
    expect(job.ledger!.open).toMatchObject([{ ...spanOf(-2000, 1), count: 1001, hasMore: true }]);
  });

  it('are joined once they are resolved and settled, so that the ledger does not grow', () => {
    const job = { ...withOpen(span(0), span(2), span(4)), settledBefore: T + 5 * DAY };
    const resolved = job.ledger!.open.reduce((each, open) => spanResolved(each, open, NOW), job);
    expect(resolved.ledger).toEqual({ open: [], closed: [spanOf(0, 4)] });
  });

  it('include a summary until all of it is resolved', () => {
    const partly = spanResolved(withOpen(summary), spanOf(-1, 0), NOW);
    expect(partly.ledger!.open).toEqual([summary]);
    expect(spanResolved(partly, summary, NOW).ledger!.open).toEqual([]);
  });

  it.each<[string, OpenSpan, OpenSpan]>([
    ['a summary and a run of another schedule in it', summary, span(3, 3, { schedule: 'other' })],
    ['a summary and an older one', summary, span(0, 5, { isSummary: true })],
    ['a summary and a range with its ends', summary, span(0, 9)],
    ['more and fewer attempts', span(0, 0, { ...FAILED, executions: 2 }), span(0, 0, FAILED)],
    ['a failure and a loss', span(0, 0, FAILED), span(0, 0, { ...FAILED, result: 'lost' })],
  ])('are the same in each order of two copies: %s', (_, winner, loser) => {
    expect(merge(withOpen(winner), [withOpen(loser)], NOW).ledger!.open).toEqual([winner]);
    expect(merge(withOpen(loser), [withOpen(winner)], NOW).ledger!.open).toEqual([winner]);
  });
});

describe('A time that is given up', () => {
  const id = scheduleIdOf(DAILY);

  it('is closed by the removal of its job, also in an old copy', () => {
    expect(isOpen(merge(fail(record(), 0), [{ forgottenAt: T + DAY }], NOW), 0)).toBe(false);
  });

  it.each([
    ['missed', false],
    ['failed', true],
  ] as const)('as %s stays open after a completion that can be that of another key: %s', (result, staysOpen) => {
    const ledger = { open: [{ ...spanOf(0), schedule: id, result, executions: 0 }], closed: [] };
    const outcomes = { keptFrom: 0, spans: [{ ...spanOf(0), outcome: 'done' }], severalKeysUntil: T } as const;
    expect(isOpen(merge(record({ ledger }), [{ outcomes }], NOW), 0)).toBe(staysOpen);
  });

  it('never lies in a pause', () => {
    const pause = { at: T + 3 * DAY, by: 'operator', since: T + DAY + 1, until: T + 3 * DAY - 1 };
    const job = givenUp(record({ pause }), [{ ...spanOf(0, 4), schedule: id }], DAILY, NOW);
    expect(days(5).filter((day) => isOpen(job, day))).toEqual([0, 1, 3, 4]);
  });

  it('keeps its failure if the times around it are given up as missed', () => {
    const job = givenUp(fail(record(), 2), [{ ...spanOf(0, 4), schedule: id }], DAILY, NOW);
    expect(job.ledger!.open.map(({ result }) => result)).toEqual(['missed', 'failed', 'missed']);
  });

  it('is resolved together with other times that are not done', () => {
    const job = spansResolved(fail(record(), 0), [spanOf(0)], [spanOf(2)], NOW);
    expect([outcomeOf(job, T), outcomeOf(job, T + 2 * DAY)]).toEqual(['resolved', 'resolved']);
  });
});
