import { describe, expect, it } from '@jest/globals';
import { layoutTimeline } from '../../../../lib/dashboard/page/timeline.js';
import type { LockRow, PastHold } from '../../../../lib/dashboard/protocol.js';

const NOW = 1_800_000_000_000;
const layout = (pastHolds: readonly PastHold[], ...locks: LockRow[]) =>
  layoutTimeline({ pastHolds, locks, now: NOW, seenAt: NOW });
const hold = (pod: string, from: number, to: number, end: PastHold['end'] = 'ended'): PastHold => ({
  key: 'a',
  pod,
  token: from,
  end,
  from: NOW - from,
  to: NOW - to,
});

describe('The timeline of a key', () => {
  it('has a lane for each process, the latest holder last, with each of its holds', () => {
    const lock = { key: 'a', holderId: '1', pod: 'green', since: NOW - 5000 };
    const { lanes, spanMs } = layout([hold('green', 50_000, 40_000), hold('blue', 40_000, 5000, 'expired')], lock);
    expect(spanMs).toBe(60_000);
    expect(lanes.map(({ name, bars }) => [name, bars.map(({ kind }) => kind)])).toEqual([
      ['blue', ['expired']],
      ['green', ['ended', 'held well']],
    ]);
    expect(lanes[1]!.bars[1]).toMatchObject({ from: NOW - 5000, to: NOW });
  });

  it('covers all holds, but at most one day', () => {
    const spans = [1000, 59_000, 200_000, 10 * 86_400_000].map((from) => layout([hold('blue', from, 0)]).spanMs);
    expect(spans).toEqual([60_000, 300_000, 300_000, 86_400_000]);
  });

  it('accepts a key without a holder, and a holder without a name', () => {
    expect(layout([]).lanes).toEqual([]);
    expect(layout([], { key: 'a', holderId: '1' }).lanes).toMatchObject([
      { name: 'unknown', bars: [{ from: NOW, to: NOW }] },
    ]);
  });

  it('shows the last eight holders', () => {
    const holds = Array.from({ length: 20 }, (_, index) =>
      hold(`pod-${index}`, 20_000 - index * 100, 19_950 - index * 100),
    );
    expect(layout(holds).lanes.map(({ name }) => name)).toEqual(
      Array.from({ length: 8 }, (_, index) => `pod-${index + 12}`),
    );
  });
});
