import { expect, it } from '@jest/globals';
import { LockManager, MemoryStore } from 'nestjs-fenced-lock';

it.each([null, '', 0, {}])('`forceRelease` refuses the owner %j, and releases nobody', async (owner) => {
  const locks = new LockManager(new MemoryStore());
  await using _lock = await locks.acquire('report');
  await expect(locks.forceRelease('report', owner as string)).rejects.toMatchObject({ option: 'owner' });
  expect(await locks.isLocked('report')).toBe(true);
});
