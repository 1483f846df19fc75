import { describe, expect, it } from '@jest/globals';
import fc from 'fast-check';
import { mergeOutcomes, OUTCOMES, overlay, type OutcomeSpan } from '../../../../lib/jobs/record/outcomes.js';
import { decodeRecord, encodeRecord } from '../../../../lib/jobs/storage/record-format.js';
import { record } from '../record-fixtures.js';

const MOMENTS = Array.from({ length: 30 }, (_, index) => index);
const spans = (outcomes: readonly OutcomeSpan['outcome'][]) =>
  fc.array(
    fc
      .tuple(fc.nat(20), fc.nat(9), fc.constantFrom(...outcomes))
      .map(([first, length, outcome]): OutcomeSpan => ({ first, last: first + length, outcome })),
    { maxLength: 6 },
  );
const merged = (...copies: (readonly OutcomeSpan[])[]) =>
  mergeOutcomes(
    copies.map((each) => ({ keptFrom: 0, spans: each })),
    0,
  )?.spans ?? [];
const ranksOf = (all: readonly OutcomeSpan[]) =>
  MOMENTS.map((time) =>
    Math.max(
      -1,
      ...all.filter(({ first, last }) => first <= time && time <= last).map(({ outcome }) => OUTCOMES.indexOf(outcome)),
    ),
  );

describe('The outcomes of a job', () => {
  it('have the highest outcome of all copies at each moment, in any order of the merges', () => {
    const copy = spans(OUTCOMES.filter((outcome) => outcome !== 'empty'));
    const property = fc.property(copy, copy, copy, (one, two, three) => {
      expect(ranksOf(merged(merged(one, two), three))).toEqual(ranksOf([...one, ...two, ...three]));
      expect(merged(merged(one, two), three)).toEqual(merged(merged(three, one), two));
    });
    fc.assert(property, { seed: 1, numRuns: 300 });
  });

  it('join equal neighbors across a span without a scheduled time, and add their counts', () => {
    const missed = { outcome: 'missed', schedule: 'a' } as const;
    const parts = [
      { ...missed, first: 1, last: 3, count: 2 },
      { first: 4, last: 4, outcome: 'empty', schedule: 'a' },
      { ...missed, first: 5, last: 5, count: 1 },
    ] as const;
    expect(overlay(parts)).toEqual([{ ...missed, first: 1, last: 5, count: 3 }]);
    expect(merged(overlay(parts), parts)).toEqual(overlay(parts));
  });

  it('keep the time of one schedule in a span in which another one has none', () => {
    const empty = { first: 1, last: 9, outcome: 'empty', schedule: 'a' } as const;
    const missed = (schedule: string) => ({ first: 5, last: 5, outcome: 'missed', schedule }) as const;
    expect(merged([empty], [missed('a')])).toEqual([empty]);
    expect(merged([empty], [missed('b')])).toContainEqual(missed('b'));
  });

  it('do not take back the dropped times from an old copy', () => {
    const old = { keptFrom: 0, spans: [{ first: 1, last: 2, outcome: 'missed' }] } as const;
    const recent = { keptFrom: 5, spans: [{ first: 5, last: 9, outcome: 'done' }] } as const;
    expect(mergeOutcomes([old, recent], 0)).toEqual(recent);
  });

  it('are stored with all their fields', () => {
    const span = {
      first: 5,
      last: 9,
      outcome: 'failed',
      schedule: 'a',
      count: 3,
      hasMore: true,
      isNamed: true,
    } as const;
    const outcomes = { keptFrom: 5, spans: [span] };
    const copies = decodeRecord(encodeRecord(record({ outcomes }))).flatMap((part) => part.outcomes ?? []);
    expect(mergeOutcomes(copies, 0)).toEqual(outcomes);
  });
});
