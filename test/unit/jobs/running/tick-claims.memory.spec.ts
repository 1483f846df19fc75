import { describe, expect, it } from '@jest/globals';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { runWithTick, type JobContext } from '../../../../lib/jobs/job.js';
import { TickClaims } from '../../../../lib/jobs/running/tick-claims.js';
import type { LockSettings } from '../../../../lib/locks/lock.options.js';
import { eventually } from '../../../support/eventually.js';
import { DAILY, DAY, T } from '../record-fixtures.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const CONTEXT = { capabilities: { find: () => ({}) } } as unknown as JobContext;

describe('TickClaims', () => {
  it('does not keep the keys of each job that an application has ever added', async () => {
    const claims = new TickClaims(CONTEXT);
    const claimedKeysOf = (caller: string): Set<string> =>
      runWithTick({ time: T, nextTime: T + DAY, schedule: DAILY, caller }, () =>
        Reflect.get(claims.find([caller], { waitMs: 0 } as LockSettings)!, 'claimed'),
      );
    const first = new WeakRef(claimedKeysOf('reminder 0'));
    for (let id = 1; id < 5000; id++) claimedKeysOf(`reminder ${id}`);
    await eventually(() => {
      collectGarbage();
      expect(first.deref()).toBeUndefined();
    });
    expect(claimedKeysOf('reminder 4999')).toBe(claimedKeysOf('reminder 4999'));
  });
});
