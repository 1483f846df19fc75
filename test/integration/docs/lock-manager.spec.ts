import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import type { Type } from '@nestjs/common';
import { LockBusyError, LockManager, MemoryStore } from 'nestjs-fenced-lock';
import { ManualRuntime } from 'nestjs-fenced-lock/testing';
import { hostname } from 'node:os';
import { Snippets } from './snippets.js';

const snippets = new Snippets('docs/lock-manager.md');
beforeAll(() => snippets.write());
afterAll(() => snippets.remove());

/** Returns the function of the page that has this name. */
async function example(name: string): Promise<(...args: unknown[]) => Promise<unknown>> {
  return (await snippets.claim(`function ${name}(`).load<any>())[name];
}

function start() {
  const runtime = new ManualRuntime();
  const store = new MemoryStore(runtime);
  return { locks: new LockManager(store, {}, runtime), elsewhere: new LockManager(store, {}, runtime), runtime, store };
}

describe('The page on the LockManager', () => {
  it('returns the result of a callback', async () => {
    const { StockService } = await snippets.claim('class StockService').load<{ StockService: Type }>();
    expect(await new StockService(start().locks).reserve('pen')).toBe('Reserved under stock:pen');
  });

  it('closes an account and releases its lock, or fails if the account stays locked for five seconds', async () => {
    const { locks, elsewhere, runtime, store } = start();
    const close = await example('close');
    await close(locks, 'a');
    expect(await store.inspect('account:a')).toEqual({ locked: false });

    await using _ = await elsewhere.acquire('account:a');
    let outcome: unknown = 'waiting';
    const closing = close(locks, 'a').catch((error: unknown) => (outcome = error));
    await runtime.advance(4_900);
    expect(outcome).toBe('waiting');
    await runtime.advance(200);
    await closing;
    expect(outcome).toBeInstanceOf(LockBusyError);
  });

  it('runs the audit, or skips it if another instance is running it', async () => {
    const { locks, elsewhere, store } = start();
    const audit = await example('audit');
    expect(await audit(locks)).toBe('done');
    expect(await store.inspect('job:audit')).toEqual({ locked: false });

    await using _ = await elsewhere.acquire('job:audit');
    expect(await audit(locks)).toBe('another instance runs the audit');
  });

  it('finds the current lock', async () => {
    const describeCurrentLock = await example('describeCurrentLock');
    expect(await start().locks.withLock('a', () => describeCurrentLock())).toBe('holding a');
    expect(await describeCurrentLock()).toBe('holding no lock');
  });

  it('names the holder of a key, and releases its lock by force', async () => {
    const { locks, elsewhere } = start();
    const isAuditRunning = await example('isAuditRunning');
    const describeAudit = await example('describeAudit');
    const unblockAudit = await example('unblockAudit');
    await using _ = await elsewhere.acquire('job:audit');

    expect([await isAuditRunning(locks), await describeAudit(locks)]).toEqual([true, `running on ${hostname()}`]);
    expect([await unblockAudit(locks), await unblockAudit(locks)]).toEqual([true, false]);
    expect([await isAuditRunning(locks), await describeAudit(locks)]).toEqual([false, 'not running']);
  });

  it('lists more locks than one page has', async () => {
    const { locks, elsewhere } = start();
    const lockedAccounts = await example('lockedAccounts');
    const keys = Array.from({ length: 150 }, (_, id) => `account:${id}`);
    for (const key of [...keys, 'other']) await elsewhere.acquire(key);

    expect(new Set((await lockedAccounts(locks)) as string[])).toEqual(new Set(keys));
  });
});
