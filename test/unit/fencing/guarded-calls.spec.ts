import { describe, expect, it } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { fencedTransaction, type LockBusyError } from 'nestjs-fenced-lock';
import { mockFences } from 'nestjs-fenced-lock/testing';
import { pause } from '../../../lib/common/promises.js';
import { HandlerUnit } from '../../../lib/nest/calls/handler-unit.js';
import { manualLocks, watch } from '../../support/locks/manual-locks.js';

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const WAIT = { wait: '10m' } as const;

function start() {
  const db = { transaction: (): void => undefined };
  mockFences(db, {});
  return { ...manualLocks(), db };
}

describe('A guarded transaction', () => {
  it.each<[string, (round: () => Promise<void>) => unknown]>([
    ['a timer', (round) => setImmediate().then(round)],
    ['an event', (round) => new HandlerUnit([]).run(round)],
  ])('that starts its next round with %s keeps no earlier round in memory', async (_, startNext) => {
    const { locks, db } = start();
    const batches: WeakRef<object>[] = [];
    const last = Promise.withResolvers<number>();
    const round = (): Promise<void> =>
      locks.withLock('outbox', WAIT, async (lock) => {
        if (batches.length === 30) {
          await setImmediate();
          collectGarbage();
          return last.resolve(batches.filter((batch) => batch.deref()).length);
        }
        const batch = { isSent: false };
        batches.push(new WeakRef(batch));
        await fencedTransaction(db, lock, () => {
          batch.isSent = true;
          void startNext(round);
        });
      });
    await round();
    expect(await last.promise).toBeLessThan(5);
  });

  it('does not hide a deadlock of the calls that have joined it', async () => {
    const { locks, runtime, db } = start();
    const guarded = (key: string, work: () => Promise<unknown>): Promise<unknown> =>
      locks.withLock(key, WAIT, (lock) => fencedTransaction(db, lock, work));
    const bothHold = Promise.withResolvers<void>();
    let holders = 0;
    const checkout = (index: number) =>
      guarded(`checkout:${index}`, () =>
        guarded(`wallet:${index}`, async () => {
          if (++holders === 2) bothHold.resolve();
          await bothHold.promise;
          await guarded(`wallet:${1 - index}`, () => pause(runtime, 1));
        }),
      ).then(
        () => 'done',
        ({ deadlock }: LockBusyError) => deadlock && 'deadlock',
      );
    const calls = watch(Promise.all([0, 1].map(checkout)));
    await bothHold.promise;
    await runtime.advance(3000);
    expect(calls.outcome).toEqual({ value: expect.arrayContaining(['deadlock', 'done']) });
  });
});
