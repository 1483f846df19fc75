import { expect, it } from '@jest/globals';
import { isClosedForRetry } from '../../../../lib/jobs/monitoring/retry-choices.js';
import type { RequestedRun } from '../../../../lib/jobs/record/job-record.js';
import { spanAt } from '../../../../lib/jobs/record/span.js';
import { after, HOUR, T } from '../record-fixtures.js';

it.each<['done' | 'resolved', RequestedRun['state'] | undefined, boolean]>([
  ['done', undefined, true],
  ['done', 'failed', true],
  ['resolved', undefined, true],
  ['resolved', 'resolved', true],
  ['resolved', 'failed', false],
])('`ifIncomplete` skips a time that is %s, with a request that is %s: %s', (outcome, state, isSkipped) => {
  const requests = state && [{ time: T, requestedAt: T + HOUR, state, at: T + HOUR, token: 0 }];
  const job = after([], { requests, outcomes: { keptFrom: 0, spans: [{ ...spanAt(T), outcome }] } });
  expect(isClosedForRetry(job, T)).toBe(isSkipped);
});
