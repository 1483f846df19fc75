import { expect, it } from '@jest/globals';
import { LoopCalls } from '../../../../lib/jobs/running/loop-calls.js';

it('A lost call stays a problem if work with the same name succeeds under another key', () => {
  const calls = new LoopCalls();
  calls.ended('tenant:a', 'january', 'lost');
  expect([calls.ended('tenant:b', 'january', 'done'), calls.hasProblem('lost')]).toEqual([false, true]);
  expect([calls.ended('tenant:a', 'january', 'done'), calls.hasProblem('lost')]).toEqual([true, false]);
});
