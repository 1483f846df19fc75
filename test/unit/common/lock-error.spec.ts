import { describe, expect, it, jest } from '@jest/globals';
import { inspect } from 'node:util';
import {
  FencedTransactionError,
  LockBusyError,
  LockDoneError,
  LockFieldError,
  LockLostError,
  LockOptionsError,
  LockReentryError,
  LockShutdownError,
  LockTicketError,
  LockUnavailableError,
  renewalError,
  StaleTokenError,
  type LockError,
} from '../../../lib/common/errors.js';
import { messageOf } from '../../../lib/common/redact.js';
import { KeyTemplate, KeyValueError } from '../../../lib/nest/decorators/key-template.js';

const PLACEHOLDER = { text: '{0}', argument: 0, path: [] };
const KEY = 'payout:ada';
const TOKEN = 1_798_509_600_004_000;
const holder = { pod: 'internal-host', pid: 4711, since: new Date(0) };
const causes = [{ node: '10.0.0.7:6379', reason: 'no answer' }];
const SECRETS = /payout|ada\b|internal-host|4711|10\.0\.0\.7|17985/;

describe.each<[string, () => LockError]>([
  ['a busy key', () => new LockBusyError(KEY, 1000, 0, { holder })],
  ['a busy key with other advice', () => new LockBusyError(KEY, 1000, 0, { holder }).replaceAdvice('Wait.')],
  ['completed work', () => new LockDoneError(KEY, 'invoice of ada')],
  ['an outage', () => new LockUnavailableError(KEY, causes)],
  ['an outage that a store describes itself', () => new LockUnavailableError(KEY, causes, `${KEY} is gone.`)],
  ['a failed renewal', () => renewalError(KEY, new LockUnavailableError(KEY, causes), 100)],
  ['a shutdown', () => new LockShutdownError(KEY)],
  ['a lost lock', () => new LockLostError({ key: KEY, fencingToken: TOKEN }, 'taken', 1, true, holder.pod)],
  ['a second call for the same key', () => new LockReentryError(KEY)],
  ['a stale token', () => new StaleTokenError(KEY, TOKEN)],
  ['an ended transaction', () => new FencedTransactionError([KEY], TOKEN, 'ended')],
  ['a used ticket', () => new LockTicketError('used', `Lock "${KEY}" was resumed.`)],
  ['a missing field', () => new LockFieldError('id', 'is missing', `${KEY}:{0.id} has no value.`)],
  [
    'a missing value',
    () => new KeyValueError(new KeyTemplate(`${KEY}:{0}`), PLACEHOLDER, 'is missing', 'Pass a value.'),
  ],
  ['an invalid key', () => new LockOptionsError('lock key', KEY, 'it is too long.')],
  ['an invalid name of work', () => new LockOptionsError('once', KEY, 'it is too long.')],
])('The error for %s', (_, create) => {
  it('has a message without keys, holders, tokens and servers', () => {
    expect(create().message).not.toMatch(SECRETS);
  });

  it('tells loggers all of it', () => {
    const error = create();
    const heading = `${error.name}: ${error.fullMessage}`;
    expect(error.fullMessage).toContain(KEY);
    expect(error.stack).toContain(`${heading}\n    at `);
    expect(inspect(error)).toContain(error.fullMessage);
    expect(String(error)).toBe(heading);
    expect(messageOf(error)).toBe(error.fullMessage);
    expect(Object.keys(error)).not.toContain('fullMessage');
  });
});

describe('The text of a busy key', () => {
  it('is formatted only when it is read', () => {
    const since = new Date(0);
    const format = jest.spyOn(since, 'toISOString');
    const error = new LockBusyError(KEY, 1000, 0, { holder: { ...holder, since } });
    expect([error.message, error.code]).toEqual([expect.stringContaining('Try again later'), 'LOCK_BUSY']);
    expect(format).not.toHaveBeenCalled();
    expect(error.situation).toContain('since 1970-01-01 00:00:00 UTC');
  });

  it('counts the expiry from the refusal, also if it is read much later', () => {
    const now = jest.spyOn(Date, 'now').mockReturnValue(0);
    const error = new LockBusyError(KEY, 30_000, 0, { holder });
    now.mockRestore();
    expect(error.fullMessage).toContain('at 1970-01-01 00:00:30 UTC');
  });

  it('is shown by loggers, also in the cause of another error', () => {
    const cause = new LockBusyError(KEY, 1000, 0, { holder });
    expect(inspect(new Error('failed', { cause }))).toContain(`situation: 'Lock "${KEY}" is held by`);
  });

  it('falls back to the message in a copy without symbols', () => {
    const error = new LockBusyError(KEY, 1000, 0, { holder });
    const copy = Object.create(LockBusyError.prototype);
    for (const name of Object.getOwnPropertyNames(error))
      Object.defineProperty(copy, name, Object.getOwnPropertyDescriptor(error, name)!);
    expect(String(copy)).toBe(`LockBusyError: ${error.message}`);
  });

  it('is in a copy of the error, and can be read through a proxy and from a frozen error', () => {
    const error = Object.freeze(new LockBusyError(KEY, 1000, 0, { holder }));
    for (const view of [{ ...error }, JSON.parse(JSON.stringify(error)), new Proxy(error, {})])
      expect(view.situation).toContain(KEY);
  });
});
