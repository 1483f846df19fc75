import { describe, expect, it } from '@jest/globals';
import { Logger } from '@nestjs/common';
import { LockBusyError, LockLostError, LockManager, MemoryStore, WithLock } from 'nestjs-fenced-lock';
import { defer, EMPTY, firstValueFrom, lastValueFrom, NEVER, Observable, of, Subject, throwError, toArray } from 'rxjs';
import { managerProperty } from '../../../../lib/nest/decorators/inject-lock-manager.decorator.js';

Logger.overrideLogger(false);

const store = new MemoryStore();
const manager = new LockManager(store);
const elsewhere = new LockManager(store);

describe('@WithLock on a method that returns an Observable', () => {
  class Service {
    calls = 0;
    constructor(readonly source: Observable<unknown> = of('a', 'b')) {}
    @WithLock('stream')
    stream(): Observable<unknown> {
      this.calls++;
      return this.source;
    }
    @WithLock('stream', { wait: '30s' })
    patient(): Observable<unknown> {
      return this.source;
    }
    @WithLock('stream', { onBusy: 'skip' })
    skipping(): Observable<unknown> {
      return this.source;
    }
    @WithLock('short', { ttl: '100ms', autoRenew: false })
    short(): Observable<unknown> {
      return this.source;
    }
    @WithLock('short', { ttl: '100ms', autoRenew: false, onLost: 'ignore' })
    lax(): Observable<unknown> {
      return this.source;
    }
  }
  const serving = (source: Observable<unknown>): Service =>
    Object.assign(new Service(source), { [managerProperty()]: manager });
  const freed = async (key: string): Promise<void> => {
    await using _ = await elsewhere.acquire(key, { wait: '20s' });
  };

  it('calls the method for each subscription, and not before', async () => {
    const service = serving(of('a', 'b'));
    const stream = service.stream();
    expect(service.calls).toBe(0);
    await expect(lastValueFrom(stream.pipe(toArray()))).resolves.toEqual(['a', 'b']);
    await expect(lastValueFrom(stream.pipe(toArray()))).resolves.toEqual(['a', 'b']);
    expect(service.calls).toBe(2);
  });

  it('releases the lock before the Observable completes', async () => {
    const source = new Subject<string>();
    const seen = firstValueFrom(source);
    const done = lastValueFrom(serving(source).stream());
    while (!source.observed) await new Promise(setImmediate);
    await expect(elsewhere.tryAcquire('stream')).resolves.toBeNull();
    source.next('only');
    source.complete();
    await expect(Promise.all([seen, done])).resolves.toEqual(['only', 'only']);
    await expect(manager.isLocked('stream')).resolves.toBe(false);
  });

  it('releases the lock when the Observable fails, and passes the error on', async () => {
    const failing = throwError(() => new RangeError('business'));
    await expect(lastValueFrom(serving(failing).stream())).rejects.toThrow(new RangeError('business'));
    await expect(manager.isLocked('stream')).resolves.toBe(false);
  });

  it('releases the lock when the subscriber unsubscribes', async () => {
    const source = new Subject<string>();
    const subscription = serving(source).stream().subscribe();
    while (!source.observed) await new Promise(setImmediate);
    subscription.unsubscribe();
    expect(source.observed).toBe(false);
    await freed('stream');
  });

  it('leaves no lock behind when the subscriber unsubscribes while the call waits, or while the store responds', async () => {
    const held = await elsewhere.acquire('stream');
    const service = serving(NEVER);
    const waiting = service.patient().subscribe();
    await new Promise(setImmediate);
    waiting.unsubscribe();
    await held.release();
    service.stream().subscribe().unsubscribe();
    await freed('stream');
    expect(service.calls).toBe(0);
  });

  it('stops waiting when the subscriber unsubscribes', () => {
    const signals: (AbortSignal | undefined)[] = [];
    const endless = {
      withLock: (_keys: string, options: { signal?: AbortSignal }) => {
        signals.push(options.signal);
        return new Promise(() => undefined);
      },
    };
    const service = Object.assign(new Service(), { [managerProperty()]: endless });
    const waiting = service.patient().subscribe();
    expect(signals.map((signal) => signal?.aborted)).toEqual([false]);
    waiting.unsubscribe();
    expect(signals.map((signal) => signal?.aborted)).toEqual([true]);
  });

  it('fails when the key is busy, without calling the method', async () => {
    await using _ = await elsewhere.acquire('stream');
    const service = serving(EMPTY);
    await expect(lastValueFrom(service.stream())).rejects.toThrow(LockBusyError);
    expect(service.calls).toBe(0);
    await expect(lastValueFrom(service.skipping())).resolves.toBeUndefined();
  });

  it('runs the subscription in the context of the lock', async () => {
    const source = defer(async () => LockManager.current()?.key);
    await expect(lastValueFrom(serving(source).stream())).resolves.toBe('stream');
  });

  it("fails with LockLostError as soon as the lock is lost, unless onLost is 'ignore'", async () => {
    const endless = new Subject<string>();
    await expect(lastValueFrom(serving(endless).short())).rejects.toThrow(LockLostError);
    expect(endless.observed).toBe(false);

    const source = new Subject<string>();
    const result = lastValueFrom(serving(source).lax());
    while (!source.observed) await new Promise(setImmediate);
    while (await elsewhere.isLocked('short')) await new Promise(setImmediate);
    source.next('after the loss');
    source.complete();
    await expect(result).resolves.toBe('after the loss');
  });
});
