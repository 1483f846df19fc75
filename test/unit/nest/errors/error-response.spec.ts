import { expect, it } from '@jest/globals';
import { LockBusyError, LockDoneError, LockFieldError, LockShutdownError } from '../../../../lib/common/errors.js';
import { toResponse, toSafeError } from '../../../../lib/nest/errors/error-response.js';

function sellTicket(key: string) {
  return new LockShutdownError(key);
}

it.each(['secret', 'a\n    at secret'])('the error for a filter has the original frames, but not the key %j', (key) => {
  const { stack } = toSafeError(sellTicket(key));
  expect(stack).toContain('at sellTicket');
  expect(stack).not.toContain('secret');
});

it.each([
  new LockBusyError('a', undefined, 0),
  new LockDoneError('a', 'pay'),
  new LockShutdownError('a'),
  new LockFieldError('id', 'is missing', 'The id is missing.'),
])('a client gets no text that the application adds to the message of a $name', (error) => {
  const { message } = error;
  error.message = `The import into db-7.internal has failed: ${message}`;
  const safe = toSafeError(error);
  expect([toResponse(error).message, safe.message, toResponse(safe as typeof error).message]).toEqual([
    message,
    message,
    message,
  ]);
});
