import { describe, expect, it, jest } from '@jest/globals';
import { Test } from '@nestjs/testing';
import {
  DistributedLockModule,
  LockManager,
  LockOptionsError,
  LockShutdownError,
  MemoryStore,
  type LockStore,
} from 'nestjs-fenced-lock';
import { RevocableStore } from '../../../lib/testing/test-locks.js';
import { withMethods } from '../../support/locks/manual-locks.js';

async function create(connect: () => LockStore = () => new MemoryStore()) {
  const open = jest.fn(async () => connect());
  const app = await Test.createTestingModule({
    imports: [DistributedLockModule.forRoot({ store: { open } })],
  }).compile();
  app.useLogger(false);
  return { app, open, locks: app.get(LockManager) };
}

describe('The module connects to its store', () => {
  it('at `init()`, and closes it at the end', async () => {
    const close = jest.fn(async () => {});
    const { app, open } = await create(() => withMethods(new MemoryStore(), { close }));
    expect(open).not.toHaveBeenCalled();
    await app.init();
    expect(open).toHaveBeenCalledTimes(1);
    await app.close();
    expect(close).toHaveBeenCalledTimes(1);
  });

  it.each<[string, (locks: LockManager) => Promise<unknown>, unknown]>([
    ['withLock', (locks) => locks.withLock(['a', 'b'], { wait: '5s' }, () => 'ran'), 'ran'],
    ['isLocked', (locks) => locks.isLocked('a'), false],
    ['isDone', (locks) => locks.isDone('a', 'work'), false],
    ['jobs', (locks) => locks.jobs(), []],
    ['health', async (locks) => (await locks.health()).status, 'up'],
  ])('once at an earlier call of %s', async (_, use, expected) => {
    const { app, open, locks } = await create();
    expect(await Promise.all([use(locks), use(locks)])).toEqual([expected, expected]);
    await (await app.init()).close();
    expect(open).toHaveBeenCalledTimes(1);
  });

  it('never if the application closes before that', async () => {
    const { app, open, locks } = await create();
    await app.close();
    await expect(locks.acquire('a')).rejects.toThrow(LockShutdownError);
    await expect(locks.isLocked('a')).rejects.toThrow('the store is closed');
    expect(open).not.toHaveBeenCalled();
  });

  it('and then knows what that store can do', async () => {
    const store = new RevocableStore();
    const { app, locks } = await create(() => withMethods(store, { list: undefined, raiseFence: undefined }));
    await expect(locks.list()).rejects.toThrow('it has no `list`');
    await expect(locks.acquire(['a', 'b'])).rejects.toThrow('it has no `raiseFence`');
    const lock = await locks.acquire('a');
    await store.revoke('a');
    expect(lock.signal.aborted).toBe(true);
    await app.close();
  });

  it('and fails to start if the store refuses that', async () => {
    const { app, locks } = await create(() => {
      throw new LockOptionsError('server', 'old', 'update it.');
    });
    expect((await locks.health()).status).toBe('down');
    await expect(locks.acquire('a')).rejects.toThrow('update it');
    await expect(app.init()).rejects.toThrow('update it');
  });
});
