import { expect, it } from '@jest/globals';
import { setImmediate } from 'node:timers/promises';
import { runnersOf } from '../../../../lib/locks/units/lock-scope.js';
import { takeRunner } from '../../../../lib/locks/units/runners.js';
import { currentUnits } from '../../../../lib/locks/units/unit.js';
import { FakeTransaction } from '../../../integration/nest/fake-transaction.js';
import { manualLocks } from '../../../support/locks/manual-locks.js';
import { provided } from '../../../support/locks/provided-transaction.js';

it('A call gets the runner of an earlier one only when that has ended, also with an error', async () => {
  const first = takeRunner(() => []);
  const { promise: work, reject } = Promise.withResolvers<void>();
  const running = first(() => work);
  expect(takeRunner(() => [])).not.toBe(first);
  reject(new Error('failed'));
  await expect(running).rejects.toThrow('failed');
  expect(takeRunner(() => [])).toBe(first);
});

it('No call gets the runner of a call around it, however many calls lie between them', () => {
  const around = Array.from({ length: 300 }, () => takeRunner(() => []));
  const names = new Set(Array.from({ length: 5000 }, () => takeRunner(() => around).name));
  expect(around.filter(({ name }) => names.has(name))).toEqual([]);
});

it('A call for a lock knows the runners of the locks and transactions around it, so that it gets another one', async () => {
  const { locks } = manualLocks();
  const readRunners = async () => runnersOf(currentUnits());
  const runners = await locks.withLock('a', () =>
    provided(new FakeTransaction(), () => setImmediate().then(readRunners)),
  );
  expect(runners).toEqual([expect.any(Function), expect.any(Function)]);
});
