import { describe, expect, it } from '@jest/globals';
import { scheduleIdOf, type JobRecord } from '../../../../lib/jobs/record/job-record.js';
import {
  MOST_OPEN_SPANS,
  opened,
  spanResolved,
  withTidyLedger,
} from '../../../../lib/jobs/record/ledger-transitions.js';
import { contains, spanAt } from '../../../../lib/jobs/record/ledger.js';
import { merge } from '../../../../lib/jobs/record/record-merge.js';
import { decodeRecord, encodeLedger } from '../../../../lib/jobs/storage/record-format.js';
import { MAX_LOG_ENTRIES } from '../../../../lib/stores/support/shared-logs.js';
import { Prng } from '../../../verification/simulation/prng.js';
import { DAILY, DAY, entry, record, schedule, T } from '../record-fixtures.js';

const NOW = T + 1000 * DAY;
const days = (length: number, first = 0) => Array.from({ length }, (_, index) => first + index);
const spanOf = (first: number, last = first) => ({ first: T + first * DAY, last: T + last * DAY });
const tidy = (job: JobRecord) => withTidyLedger(job, DAILY, NOW);
const isOpen = ({ ledger }: JobRecord, day: number) => ledger?.open.some((span) => contains(span, spanOf(day)));
const countOf = ({ ledger }: JobRecord) => ledger!.open.reduce((sum, { count }) => sum + count!, 0);

function fail(job: JobRecord, first: number, last = first): JobRecord {
  const span = { ...spanOf(first, last), schedule: scheduleIdOf(DAILY), result: 'failed', executions: 1 } as const;
  return tidy(opened(job, [span], DAILY, NOW));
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
    const entries = encodeLedger(job.ledger);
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
