import { inspect } from 'node:util';
import { describe, expect, it } from '@jest/globals';
import { describeFailures, isPermanent, LockUnavailableError, toUnavailableError } from '../../../lib/common/errors.js';
import { FailureError, type Failure } from '../../../lib/common/failure.js';
import { failureBehind, toNodeFailure, withoutPermanent } from '../../../lib/common/node-failure.js';

const GENERAL_ADVICE = 'Check these nodes';

function errorFor(failure: Failure): LockUnavailableError {
  return new LockUnavailableError('a', [toNodeFailure('n', failure)]);
}

describe('The kind of a failure', () => {
  it.each([
    [
      { reason: 'r', kind: 'connection-lost', serverCode: 'LOADING' },
      { node: 'n', reason: 'r' },
    ],
    [
      { reason: 'r', kind: 'login', serverCode: 'NOAUTH' },
      { node: 'n', reason: 'r', permanent: true },
    ],
  ] as const)('is not visible in the causes: %j', (failure, fields) => {
    const { causes } = errorFor(failure);
    const withoutKind = new LockUnavailableError('a', [{ ...fields }]).causes;
    expect(causes).toStrictEqual([fields]);
    expect(inspect(causes, { showHidden: true })).toBe(inspect(withoutKind, { showHidden: true }));
    expect(JSON.stringify(causes)).toBe(JSON.stringify(withoutKind));
    expect(inspect(new FailureError(failure))).not.toContain(failure.kind);
    expect(failureBehind(causes[0]!)).toBe(failure);
  });

  it('decides about the waiting and the advice, whatever the reason says', () => {
    const misleading = errorFor({ reason: 'NOAUTH for the certificate. Give a password' });
    expect([isPermanent(misleading), misleading.fullMessage.includes(GENERAL_ADVICE)]).toEqual([false, true]);
    expect(failureBehind(misleading.causes[0]!).serverCode).toBeUndefined();
    const explained = errorFor({ reason: 'r', kind: 'permanent-with-remedy' });
    expect([isPermanent(explained), explained.fullMessage.includes(GENERAL_ADVICE)]).toEqual([true, false]);
  });

  it('keeps deciding about the advice when a fallback makes the cause temporary', () => {
    const causes = errorFor({ reason: 'r', kind: 'permanent-with-remedy' }).causes.map(withoutPermanent);
    expect([causes, describeFailures(causes)]).toEqual([[{ node: 'n', reason: 'r' }], 'n: r.']);
  });

  it('ends no waiting unless the store reports it as a cause', () => {
    expect(isPermanent(toUnavailableError('a', new FailureError({ reason: 'r', kind: 'permanent' })))).toBe(false);
  });
});

describe('The failure of a store that a user wrote', () => {
  it.each([
    ['the table is full. Raise its limit', false],
    ['the store is closed', false],
    ['no connection', true],
  ])('gets general advice only if its reason needs that: %s', (reason, needsAdvice) => {
    const errors = [
      new LockUnavailableError('a', [{ node: 'n', reason }]),
      new LockUnavailableError('a', [{ node: 'n', reason, permanent: true }]),
      toUnavailableError('a', new Error(reason)),
    ];
    for (const { causes } of errors) expect(describeFailures(causes).includes(GENERAL_ADVICE)).toBe(needsAdvice);
  });

  it('keeps a field `kind` of its own, which decides nothing', () => {
    const cause = { node: 'n', reason: 'not connected (LOADING the data)', kind: 'store-closed' };
    const { causes, fullMessage: message } = new LockUnavailableError('a', [cause]);
    expect([causes, message]).toEqual([[cause], expect.stringContaining(GENERAL_ADVICE)]);
    expect(failureBehind(causes[0]!).serverCode).toBe('LOADING');
  });
});
