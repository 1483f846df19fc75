import { expect, it } from '@jest/globals';
import { LockShutdownError } from '../../../lib/common/errors.js';
import { HandlerRun } from '../../../lib/nest/calls/handling.js';

it('A shutdown can abandon the call of a queue job without failing it, also after the end of that job', () => {
  const run = new HandlerRun([]);
  const abandon = (): void => run.onAbandoned(new LockShutdownError('order'));
  expect(abandon).not.toThrow();
  run.end();
  expect(abandon).not.toThrow();
});
