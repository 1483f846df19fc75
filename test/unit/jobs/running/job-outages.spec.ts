import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockUnavailableError, type NodeFailure } from '../../../../lib/common/errors.js';
import { systemRuntime } from '../../../../lib/common/runtime.js';
import { JobOutages } from '../../../../lib/jobs/running/job-outages.js';

let outages: JobOutages;
let levels: string[];
let lines: string[];

function leaveOut(...reasons: (string | Omit<NodeFailure, 'node'>)[]): void {
  const causes = reasons.map((reason, index) => ({
    node: `node ${index}`,
    ...(typeof reason === 'string' ? { reason } : reason),
  }));
  outages.skipped('Billing.bill', new LockUnavailableError('job', causes));
}

beforeEach(() => {
  outages = new JobOutages({ runtime: systemRuntime, log: new Logger() });
  levels = [];
  lines = [];
  for (const level of ['error', 'warn', 'debug'] as const) {
    jest.spyOn(Logger.prototype, level).mockImplementation((line) => {
      levels.push(level);
      lines.push(String(line));
    });
  }
});
afterEach(() => void jest.restoreAllMocks());

describe('JobOutages', () => {
  it('does not call an overloaded connection a store without a response, and logs an outage after it', () => {
    leaveOut({ reason: 'this process sends more requests than its connection can carry', backlogMs: 3000 });
    leaveOut('no answer within 50 ms');
    expect(levels).toEqual(['error', 'error']);
    expect(lines.map((line) => line.includes('until the store responds again'))).toEqual([false, true]);
  });

  it('logs one error and one recovery for each outage', () => {
    for (const _ of [1, 2]) {
      for (const _ of [1, 2, 3]) leaveOut('no answer within 50 ms');
      for (const _ of [1, 2]) outages.responded();
    }
    expect(levels).toEqual(['error', 'debug', 'debug', 'warn', 'error', 'debug', 'debug', 'warn']);
  });

  it('logs one outage for all methods, with the number of skipped runs of each method', () => {
    leaveOut('connection lost');
    outages.skipped('Report.send', new LockUnavailableError('report', [{ node: 'a', reason: 'connection lost' }]));
    leaveOut('connection lost');
    outages.responded();
    expect(levels).toEqual(['error', 'debug', 'debug', 'warn']);
    expect(lines.at(-1)).toMatch(
      /^Scheduled jobs can run again\. Runs that this instance skipped in \d+ ms: Billing\.bill \(2\), Report\.send \(1\)\.$/,
    );
  });

  it('treats all connection errors as one reason', () => {
    leaveOut('connection lost', 'no answer within 50 ms');
    leaveOut('not connected (connection closed)', 'connection lost');
    leaveOut('not connected (connect ECONNREFUSED 127.0.0.1:6379)');
    expect(levels).toEqual(['error', 'debug', 'debug']);
  });

  it('logs each new reason once, and leaves a quarantine to the store', () => {
    leaveOut('connection lost');
    leaveOut('not connected (LOADING Redis is loading the dataset in memory)');
    leaveOut('connection lost');
    leaveOut({ reason: 'in quarantine until 12:00:01', untilMs: 1 });
    leaveOut({ reason: 'in quarantine until 12:00:02', untilMs: 2 });
    leaveOut('NOPERM its user may not use SET');
    expect(levels).toEqual(['error', 'error', 'debug', 'debug', 'debug', 'error']);
  });
});
