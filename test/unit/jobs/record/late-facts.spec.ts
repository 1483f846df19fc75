import { describe, expect, it } from '@jest/globals';
import { findTime } from '../../../../lib/jobs/record/job-record.js';
import { marked } from '../../../../lib/jobs/record/job-transitions.js';
import { loopHandedOver } from '../../../../lib/jobs/record/loop-transitions.js';
import { requestEnded } from '../../../../lib/jobs/record/requested-runs.js';
import { after, DAY, entry, HOUR, OWN, T } from '../record-fixtures.js';

const NOW = T + HOUR;

describe('The record of a job', () => {
  it.each(['lost', 'missed'] as const)('counts a %s loop as done if its mark exists', (state) => {
    const job = after([entry(state)], {}, { kind: 'called' });
    expect(marked(job, findTime(job, T)!, NOW).times).toMatchObject([{ type: 'loop', state: 'done', executions: 1 }]);
  });

  it('gives no further attempt to a loop for the hand-over of an earlier execution', () => {
    const job = after([entry('running', { executions: 2 })], {}, { kind: 'called' });
    const handOver = (execution: number) => loopHandedOver(job, { own: OWN, time: T, execution }, NOW).times;
    expect(handOver(1)).toMatchObject([{ handovers: 0 }]);
    expect(handOver(2)).toMatchObject([{ handovers: 1 }]);
  });

  it.each([
    ['done', true],
    ['failed', undefined],
  ] as const)('resolves an abandoned run only if its retry has succeeded (%s)', (state, isResolved) => {
    const time = T - 5 * DAY;
    const request = { time, requestedAt: T, state: 'running', at: T, token: 7 } as const;
    const job = after([], { requests: [request], abandoned: { at: time, time, state: 'failed', executions: 1 } });
    expect(requestEnded(job, request, state, NOW).abandoned?.isResolved).toBe(isResolved);
  });
});
