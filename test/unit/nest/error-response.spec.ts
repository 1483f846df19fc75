import { expect, it } from '@jest/globals';
import { LockShutdownError } from '../../../lib/common/errors.js';
import { toSafeError } from '../../../lib/nest/errors/error-response.js';

function sellTicket(key: string) {
  return new LockShutdownError(key);
}

it.each(['secret', 'a\n    at secret'])('the error for a filter has the original frames, but not the key %j', (key) => {
  const { stack } = toSafeError(sellTicket(key));
  expect(stack).toContain('at sellTicket');
  expect(stack).not.toContain('secret');
});
