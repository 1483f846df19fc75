import { expect, it } from '@jest/globals';
import { summarizeNotDone } from '../../../../lib/dashboard/page/not-done-summary.js';
import type { NotDoneRow } from '../../../../lib/dashboard/protocol.js';

const UNCOUNTED: NotDoneRow = { first: 1000, last: 2000, result: 'missed', description: '' };

it.each<[Partial<NotDoneRow>[], string[]]>([
  [[], []],
  [[{ count: 1 }], ['1 run not done']],
  [[{ count: 3 }, { count: 2, result: 'failed' }], ['5 runs not done']],
  [[{ count: 3 }, {}], ['at least 3 runs not done']],
  [[{ count: 1000, hasMore: true }], ['at least 1,000 runs not done']],
  [
    [{ count: 2 }, { result: 'unknown' }],
    ['2 runs not done', 'some runs unknown'],
  ],
])('The ranges %j are summarized as %j', (ranges, expected) => {
  expect(summarizeNotDone(ranges.map((range) => ({ ...UNCOUNTED, ...range })))).toEqual(expected);
});
