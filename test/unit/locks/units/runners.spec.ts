import { expect, it } from '@jest/globals';
import { takeRunner } from '../../../../lib/locks/units/runners.js';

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
