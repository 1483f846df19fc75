import { describe, expect, it } from '@jest/globals';
import { OncePerMethod } from '../../../lib/common/once-per-method.js';

describe('OncePerMethod', () => {
  it.each([
    ['descriptions with the same name', { name: 'pay' }, { name: 'pay' }],
    ['names', 'Payments.pay', 'Payments.refund'],
    ['code with and without a name', undefined, 'Payments.pay'],
  ])('logs the first warning of each method, for %s', (_, first, second) => {
    const lines: string[] = [];
    const warnings = new OncePerMethod({ warn: (line) => lines.push(line) });

    warnings.warn(first, 'first');
    warnings.warn(second, 'second');
    warnings.warn(first, 'first again');
    warnings.warn(second, 'second again');

    expect(lines).toEqual(['first', 'second']);
  });
});
