import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { createParamDecorator, Get, Inject, RequestTimeoutException, Sse, UseInterceptors } from '@nestjs/common';
import type { NestInterceptor } from '@nestjs/common';
import { REQUEST } from '@nestjs/core';
import { InterceptorsConsumer } from '@nestjs/core/interceptors/interceptors-consumer.js';
import { LockLostError, LockManager, WithLock, type LockBusyError } from 'nestjs-fenced-lock';
import { AsyncLocalStorage } from 'node:async_hooks';
import * as rx from 'rxjs';
import { deferred } from './deferred.js';
import { FakeTransaction } from './fake-transaction.js';
import { FORMS, gate, letServerReact, ONCE, PLATFORMS, startIntercepted, transaction } from './intercepted-route.js';
import { NEST_VERSION } from './nest-version.js';
import { answerOf, closeApplications, startRoutes, until } from './route-application.js';

afterEach(async () => {
  jest.restoreAllMocks();
  await closeApplications();
});

const piping = (operator: rx.OperatorFunction<unknown, unknown>): NestInterceptor => ({
  intercept: (_, next) => next.handle().pipe(operator),
});
const timeoutAt = (moment: Promise<unknown>): NestInterceptor =>
  piping((values) => values.pipe(rx.takeUntil(moment.then(() => Promise.reject(new RequestTimeoutException())))));
const failsFirst = (): (() => void) => {
  let calls = 0;
  return () => {
    if (++calls === 1) throw new Error('Could not serialize.');
  };
};

// Before version 12, Nest never sends a result after a teardown has thrown, also on a route without a lock.
const TEARDOWN_ENDINGS = NEST_VERSION < 12 ? ['fails'] : ['answers', 'fails'];

const COMMITS: Record<string, (commit: () => Promise<void>) => NestInterceptor> = {
  promise: transaction,
  operator: (commit) => piping(rx.concatMap((result) => commit().then(() => result))),
  'async function': (commit) => ({
    async intercept(_, next) {
      const result: unknown = await rx.firstValueFrom(next.handle());
      await commit();
      return rx.of(result);
    },
  }),
};

describe.each(PLATFORMS.flatMap((platform) => FORMS.map((form) => ({ platform, form }))))(
  'The lock of a route ($form, $platform)',
  (route) => {
    describe.each(Object.entries(COMMITS))('whose interceptor commits in a %s', (_, committing) => {
      it.each([{}, ONCE])('lasts until that has ended, with %j', async (options) => {
        const commit = gate();
        const interceptors = [committing(commit.pass)];
        const { post, isLocked, isDone, logs } = await startIntercepted({ ...route, options, interceptors });
        const answer = post();
        await commit.begun;
        expect(await isLocked()).toBe(true);
        commit.end();
        expect(await answer).toBe('201 paid');
        // A handler with `@Res()` has answered before the commit.
        expect(route.form !== '@Res()' && (await isLocked())).toBe(false);
        expect([await isDone(), logs]).toEqual([options === ONCE, []]);
      });

      it('leaves no marker if that fails', async () => {
        const interceptors = [committing(() => Promise.reject(new Error('Deferred constraint.')))];
        const { post, isDone, seen } = await startIntercepted({ ...route, options: ONCE, interceptors });
        await post();
        expect([await isDone(), seen.runs]).toEqual([false, 1]);
      });

      it.each([false, true])('outlasts a client that leaves during the commit (fails: %s)', async (fails) => {
        const commit = gate();
        const interceptors = [committing(commit.pass)];
        const { connect, isLocked, isDone } = await startIntercepted({ ...route, options: ONCE, interceptors });
        const disconnect = connect();
        await commit.begun;
        await disconnect();
        expect(await isLocked()).toBe(true);
        commit.end(fails ? new Error('Deferred constraint.') : undefined);
        expect(await isDone()).toBe(!fails);
      });
    });

    it('follows the method after a timeout', async () => {
      const [work, timeout] = [gate(), deferred()];
      const interceptors = [transaction(() => undefined), timeoutAt(timeout.promise)];
      const setup = { ...route, options: ONCE, interceptors, work: work.pass };
      const { post, isLocked, isDone } = await startIntercepted(setup);
      const answer = post();
      await work.begun;
      timeout.resolve();
      expect([await answer, await isLocked()]).toEqual([expect.stringMatching(/^408/), true]);
      work.end();
      expect(await isDone()).toBe(true);
    });

    it.each([false, true])('waits for a commit that outlasts an outer timeout (fails: %s)', async (fails) => {
      const [work, commit, timeout] = [gate(), gate(), deferred()];
      const interceptors = [timeoutAt(timeout.promise), transaction(commit.pass)];
      const setup = { ...route, options: ONCE, interceptors, work: work.pass };
      const { post, isLocked, isDone } = await startIntercepted(setup);
      const answer = post();
      await work.begun;
      timeout.resolve();
      expect(await answer).toMatch(/^408/);
      work.end();
      await commit.begun;
      expect(await isLocked()).toBe(true);
      commit.end(fails ? new Error('Deferred constraint.') : undefined);
      expect(await isDone()).toBe(!fails);
    });

    it.each(TEARDOWN_ENDINGS)(
      'is released without an uncaught error if a `finalize` throws after the method %s',
      async (ending) => {
        const work = ending === 'fails' ? () => Promise.reject(new Error('Declined.')) : undefined;
        const uncaught = (rx.config.onUnhandledError = jest.fn());
        try {
          const interceptors = [piping(rx.identity), piping(rx.finalize(failsFirst()))];
          const { post, isDone } = await startIntercepted({ ...route, interceptors, ...(work && { work }) });
          expect(await post()).toMatch(work ? /^500/ : '201 paid');
          await isDone();
          await new Promise((resolve) => setTimeout(resolve));
          expect(uncaught).not.toHaveBeenCalled();
        } finally {
          rx.config.onUnhandledError = null;
        }
      },
    );

    it('is acquired again when an interceptor retries a failed method', async () => {
      const setup = { ...route, interceptors: [piping(rx.retry(1))], work: failsFirst() };
      const { post, seen } = await startIntercepted(setup);
      expect([await post(), seen]).toEqual(['201 paid', { runs: 2, grants: 2 }]);
    });
  },
);

describe('The lock of a route with interceptors', () => {
  it('loses no update of 200 requests at once', async () => {
    let [saved, pending] = [0, 0];
    const commit = async (): Promise<void> => {
      const value = pending;
      await letServerReact();
      saved = value;
    };
    const work = (): void => void (pending = saved + 1);
    const { post } = await startIntercepted({ options: { wait: '1m' }, interceptors: [transaction(commit)], work });
    const answers = await Promise.all(Array.from({ length: 200 }, post));
    expect([new Set(answers), saved]).toEqual([new Set(['201 paid']), 200]);
  });

  it.each([{ mode: 'shared' }, { slots: 2 }] as const)('lasts until the commit with %j', async (options) => {
    const commit = gate();
    const { post, locks } = await startIntercepted({ options, interceptors: [transaction(commit.pass)] });
    const answer = post();
    await commit.begun;
    expect((await locks.health()).held).toBe(1);
    commit.end();
    expect([await answer, (await locks.health()).held]).toEqual(['201 paid', 0]);
  });

  it('lasts until a rollback has ended, and is released before the error is sent', async () => {
    const rollback = gate();
    const interceptors = [piping(rx.catchError((error: Error) => rollback.pass().then(() => Promise.reject(error))))];
    const { post, isLocked } = await startIntercepted({ interceptors, work: failsFirst() });
    const answer = post();
    await rollback.begun;
    expect(await isLocked()).toBe(true);
    rollback.end();
    expect([await answer, await isLocked()]).toEqual([expect.stringMatching(/^500/), false]);
  });

  it.each([
    ['the commit', [transaction(failsFirst())], undefined],
    ['the method', [], failsFirst()],
  ])('leaves no marker if an interceptor hides the failure of %s', async (_, inner, work) => {
    const interceptors = [piping(rx.catchError(() => rx.of('sorry'))), ...inner];
    const { post, isDone } = await startIntercepted({ options: ONCE, interceptors, ...(work && { work }) });
    expect([await post(), await isDone()]).toEqual(['201 sorry', false]);
  });

  it('keeps its marker if a timeout comes during a commit that succeeds', async () => {
    const [commit, timeout] = [gate(), deferred()];
    const interceptors = [timeoutAt(timeout.promise), COMMITS.operator!(commit.pass)];
    const { post, isLocked, isDone } = await startIntercepted({ options: ONCE, interceptors });
    const answer = post();
    await commit.begun;
    timeout.resolve();
    expect([await answer, await isLocked()]).toEqual([expect.stringMatching(/^408/), true]);
    commit.end();
    expect(await isDone()).toBe(true);
  });

  it('waits for a commit behind an early answer', async () => {
    const commit = gate();
    const answerAtOnce: NestInterceptor = { intercept: (_, next) => (next.handle().subscribe(), rx.of('accepted')) };
    const { post, isLocked, isDone } = await startIntercepted({
      options: ONCE,
      interceptors: [answerAtOnce, transaction(commit.pass)],
    });
    expect(await post()).toBe('201 accepted');
    await commit.begun;
    expect(await isLocked()).toBe(true);
    commit.end();
    expect(await isDone()).toBe(true);
  });

  it.each<[string, NestInterceptor]>([
    ['never calls the handler', { intercept: () => rx.of('cached') }],
    ['never subscribes to it', { intercept: (_, next) => (next.handle(), rx.of('cached')) }],
  ])('is not taken if one %s', async (_, interceptor) => {
    const { post, seen } = await startIntercepted({ interceptors: [interceptor] });
    expect([await post(), seen]).toEqual(['201 cached', { runs: 0, grants: 0 }]);
  });

  it('is released if one shares the result with later requests', async () => {
    let cached: rx.Observable<unknown> | undefined;
    const cache: NestInterceptor = { intercept: (_, next) => (cached ??= next.handle().pipe(rx.shareReplay(1))) };
    const { post, seen, isLocked } = await startIntercepted({ interceptors: [cache, transaction(letServerReact)] });
    const answers = [...(await Promise.all([post(), post()])), await post()];
    expect([new Set(answers), seen.runs, await isLocked()]).toEqual([new Set(['201 paid']), 1, false]);
  });

  it('is released before the answer if one takes only the first value', async () => {
    const { post, isLocked } = await startIntercepted({ interceptors: [piping(rx.first()), piping(rx.identity)] });
    expect([await post(), await isLocked()]).toEqual(['201 paid', false]);
  });

  it('gives them the error in place of the result if it is lost during the method', async () => {
    const errors: unknown[] = [];
    const work = (): Promise<unknown> => rx.firstValueFrom(rx.fromEvent(LockManager.current()!.signal, 'abort'));
    const interceptors = [piping(rx.tap({ error: (error) => errors.push(error) }))];
    const { post } = await startIntercepted({ options: { maxHold: '20ms' }, interceptors, work });
    expect([await post(), errors]).toEqual([expect.stringMatching(/^500/), [expect.any(LockLostError)]]);
  });

  it('fails the request if it is lost during the commit', async () => {
    const commit = gate();
    const { post, locks } = await startIntercepted({ interceptors: [transaction(commit.pass)] });
    const answer = post();
    await commit.begun;
    await locks.forceRelease('order');
    commit.end();
    expect(await answer).toMatch(/^500/);
  });

  it('keeps a shutdown waiting for the commit', async () => {
    const commit = gate();
    const { app, connect, isLocked, isDone } = await startIntercepted({
      options: ONCE,
      interceptors: [transaction(commit.pass)],
    });
    const disconnect = connect();
    await commit.begun;
    await disconnect();
    let isClosed = false;
    const closed = app.close().then(() => (isClosed = true));
    await letServerReact();
    expect([isClosed, await isLocked()]).toEqual([false, true]);
    commit.end();
    await closed;
    expect(await isDone()).toBe(true);
  });

  it('covers a request-scoped controller, and causes no warning of an open transaction', async () => {
    /** Like a transaction of Drizzle, it doesn't tell whether it has ended. */
    class Transaction {
      $with(): void {}
      rollback(): void {}
    }
    const [commit, InTransaction] = [gate(), createParamDecorator(() => new Transaction())];
    class Orders {
      constructor(@Inject(REQUEST) readonly request: unknown) {}

      @Get()
      @UseInterceptors(transaction(commit.pass))
      @WithLock('order')
      async pay(@InTransaction() _transaction: unknown): Promise<void> {}
    }
    const { url, locks, logs } = await startRoutes(Orders);
    const answer = answerOf(url);
    await commit.begun;
    expect(await locks.isLocked('order')).toBe(true);
    commit.end();
    expect([await answer, logs]).toEqual(['200', []]);
  });

  it.each(['commit', 'rollBack'] as const)('lasts until the %s of the transaction of a middleware', async (end) => {
    const tx = new FakeTransaction();
    const InTransaction = createParamDecorator(() => tx);
    class Orders {
      @Get()
      @UseInterceptors(piping(rx.identity))
      @WithLock('order', ONCE)
      async pay(@InTransaction() _transaction: unknown): Promise<void> {}
    }
    const { url, locks } = await startRoutes(Orders);
    const whileOpen = [await answerOf(url), await locks.isLocked('order')];
    await tx[end]();
    expect(whileOpen).toEqual(['200', true]);
    expect([await locks.isLocked('order'), await locks.isDone('order', 'pay')]).toEqual([false, end === 'commit']);
  });

  it.each([false, true])('waits for a commit after the last event of a stream (fails: %s)', async (fails) => {
    const commit = gate();
    class Orders {
      @Sse()
      @UseInterceptors(piping(rx.concatWith(rx.defer(commit.pass).pipe(rx.ignoreElements()))))
      @WithLock('order', ONCE)
      pay(): rx.Observable<string> {
        return rx.of('paid');
      }
    }
    const { url, locks } = await startRoutes(Orders);
    const answer = answerOf(url);
    await commit.begun;
    expect(await locks.isLocked('order')).toBe(true);
    commit.end(fails ? new Error('Deferred constraint.') : undefined);
    await answer;
    expect(await locks.withLock('order', { wait: '20s' }, () => locks.isDone('order', 'pay'))).toBe(!fails);
  });

  it('adds nothing to a route without a lock, or without interceptors', async () => {
    const own = piping(rx.identity);
    class Orders {
      @Get('plain')
      @UseInterceptors(own)
      plain(): void {}

      @Get('locked')
      @WithLock('order')
      async locked(): Promise<void> {}
    }
    const { url } = await startRoutes(Orders);
    const intercept = jest.spyOn(InterceptorsConsumer.prototype, 'intercept');
    for (const path of ['plain', 'locked']) await answerOf(`${url}/${path}`);
    expect(intercept.mock.calls.map(([interceptors]) => interceptors)).toEqual([[own], []]);
  });
});

describe('An interceptor that calls the handler again', () => {
  it.each<[string, (commit: () => void) => NestInterceptor[]]>([
    ['around a transaction', (commit) => [piping(rx.retry(1)), transaction(commit)]],
    [
      'and commits itself',
      (commit) => [{ intercept: (_, next) => rx.defer(() => next.handle()).pipe(rx.tap(commit), rx.retry(1)) }],
    ],
  ])('%s repeats work with `once` whose commit has failed', async (_, create) => {
    const { post, seen, isDone } = await startIntercepted({ options: ONCE, interceptors: create(failsFirst()) });
    expect([await post(), seen, await isDone()]).toEqual(['201 paid', { runs: 2, grants: 2 }, true]);
  });

  it('finds the signal of the failed run aborted, and gives the next run its own', async () => {
    const [signals, aborted] = [[] as AbortSignal[], [] as boolean[][]];
    const note = (): void => void aborted.push(signals.map((signal) => signal.aborted));
    const fail = failsFirst();
    const work = (): void => {
      signals.push(LockManager.current()!.signal);
      note();
      fail();
    };
    const { post } = await startIntercepted({
      interceptors: [piping(rx.retry(1)), piping(rx.tap({ error: note }))],
      work,
    });
    expect([await post(), aborted]).toEqual(['201 paid', [[false], [true], [true, false]]]);
  });

  it('saves the marker if the transaction of the second run commits', async () => {
    let [tx, runs] = [new FakeTransaction(), 0];
    const InTransaction = createParamDecorator(() => tx);
    const commitSecond = async (): Promise<void> => {
      if (runs === 2) return tx.commit();
      await tx.rollBack();
      tx = new FakeTransaction();
      throw new Error('Could not serialize.');
    };
    class Orders {
      @Get()
      @UseInterceptors(piping(rx.retry(1)), transaction(commitSecond))
      @WithLock('order', ONCE)
      async pay(@InTransaction() _transaction: unknown): Promise<void> {
        runs++;
      }
    }
    const { url, locks } = await startRoutes(Orders);
    expect([await answerOf(url), runs, await locks.isDone('order', 'pay')]).toEqual(['200', 2, true]);
  });

  it('leaves no marker if the last run fails', async () => {
    const work = (run: number): unknown => run === 2 && Promise.reject(new Error('Declined.'));
    const interceptors = [piping(rx.retry(1)), transaction(failsFirst())];
    const { post, isDone } = await startIntercepted({ options: ONCE, interceptors, work });
    expect([await post(), await isDone()]).toEqual([expect.stringMatching(/^500/), false]);
  });

  it('gives each run its own async context, and the lock', async () => {
    const [context, seen] = [new AsyncLocalStorage<number>(), [] as unknown[]];
    let transactions = 0;
    const begin: NestInterceptor = { intercept: (_, next) => context.run(++transactions, () => next.handle()) };
    const work = (): void => void seen.push([context.getStore(), LockManager.current()?.held]);
    const { post } = await startIntercepted({ interceptors: [piping(rx.repeat(2)), begin], work });
    await post();
    expect(seen).toEqual([
      [1, true],
      [2, true],
    ]);
  });

  it.each(['method', 'commit'])('after a timeout during the %s runs work with `once` only once', async (slow) => {
    const [step, timeout] = [gate(), new rx.Subject<void>()];
    const retrying = piping((values) => rx.race(values, timeout.pipe(rx.tap(failsFirst()))).pipe(rx.retry(1)));
    const { post, seen, isDone } = await startIntercepted({
      options: { ...ONCE, wait: '1m' },
      interceptors: slow === 'commit' ? [retrying, transaction(step.pass)] : [retrying],
      ...(slow === 'method' && { work: step.pass }),
    });
    const answer = post();
    await step.begun;
    timeout.next();
    await letServerReact();
    step.end();
    expect([await answer, seen.runs, await isDone()]).toEqual(['201', 1, true]);
  });

  it('in parallel gets the key for each call in turn', async () => {
    const twice: NestInterceptor = { intercept: (_, next) => rx.forkJoin([next.handle(), next.handle()]) };
    const { post } = await startIntercepted({ options: { wait: '1m' }, interceptors: [twice] });
    expect(await post()).toBe('201 ["paid","paid"]');
  });
});

describe('A call of an interceptor for the key of its route', () => {
  /** Runs `calls` in an interceptor, after the handler. */
  async function start(calls: (locks: LockManager) => Promise<unknown>, route = {}) {
    const results: unknown[] = [];
    const commit = async (): Promise<unknown> => results.push(await calls(application.locks));
    const application = await startIntercepted({ interceptors: [COMMITS.operator!(commit as never)], ...route });
    return { ...application, results };
  }

  it.each(FORMS)('borrows the key (%s)', async (form) => {
    const calls = async (locks: LockManager): Promise<unknown> => {
      await (await locks.acquire('order')).release();
      return locks.withLock('order', (lock) => lock.held);
    };
    const { post, results, seen, isDone, logs } = await start(calls, { form });
    expect(await post()).toBe('201 paid');
    await isDone();
    expect([results, seen.grants, logs]).toEqual([[true], 1, []]);
  });

  it.each([rx.tap, rx.finalize])(
    'gets the key before the next request, although nothing awaits it (%#)',
    async (operator) => {
      const audits: Promise<unknown>[] = [];
      const audit = (): void => void audits.push(locks.withLock('order', () => 'written').catch(String));
      const { post, locks }: { post(): Promise<string>; locks: LockManager } = await startIntercepted({
        interceptors: [piping(operator(audit))],
        options: { wait: '20s' },
        work: letServerReact,
      });
      await Promise.all([post(), post(), post()]);
      expect(await Promise.all(audits)).toEqual(['written', 'written', 'written']);
    },
  );

  it('is unlike a task of the handler, which gets the key during the commit only with `reentrant: true`', async () => {
    const commit = gate();
    let results: Promise<unknown[]> | undefined;
    const call = (reentrant: boolean) =>
      locks.withLock('order', { reentrant }, () => 'ran').catch((error: Error) => error.name);
    const { post, locks }: { post(): Promise<string>; locks: LockManager } = await startIntercepted({
      interceptors: [transaction(commit.pass)],
      work: () => void (results = commit.begun.then(() => Promise.all([call(false), call(true)])).finally(commit.end)),
    });
    await post();
    expect(await results).toEqual(['LockBusyError', 'ran']);
  });

  it('ends a deadlock if it waits for another key, whose holder waits for the route', async () => {
    const results: unknown[] = [];
    const callForStock = async (): Promise<unknown> => {
      // The younger work fails, and its age has whole milliseconds.
      await new Promise((resolve) => setTimeout(resolve, 5));
      const stock = otherInstance.withLock('stock', async () => {
        await otherInstance.withLock('order', { wait: '1m' }, () => undefined);
      });
      const audit = letServerReact().then(() => locks.withLock('stock', { wait: '1m' }, () => undefined));
      for (const call of [stock, audit])
        results.push(
          call.then(
            () => 'ran',
            (error: LockBusyError) => error.deadlock?.length,
          ),
        );
      return audit;
    };
    const { post, locks, otherInstance }: Awaited<ReturnType<typeof startIntercepted>> = await startIntercepted({
      interceptors: [transaction(callForStock)],
    });
    expect(await post()).toBe('201 paid');
    expect(await Promise.all(results)).toEqual([2, 'ran']);
  });

  it('has a signal that is not aborted after the method has failed', async () => {
    const onError = rx.catchError(() => locks.withLock('order', ({ signal }) => `aborted: ${signal.aborted}`));
    const { post, locks }: { post(): Promise<string>; locks: LockManager } = await startIntercepted({
      interceptors: [piping(onError)],
      work: failsFirst(),
    });
    expect(await post()).toBe('201 aborted: false');
  });

  it('gets its turn if the route has re-entered the lock of that interceptor, which lasts until the commit', async () => {
    const [commit, reentrant] = [gate(), { reentrant: true }];
    const holding: NestInterceptor = {
      intercept: (_, next) =>
        rx.from(
          locks.withLock('order', async () => {
            await rx.lastValueFrom(next.handle());
            return locks.withLock('order', reentrant, () => 'audited');
          }),
        ),
    };
    const application = await startIntercepted({
      options: reentrant,
      interceptors: [transaction(commit.pass), holding],
    });
    const locks: LockManager = application.locks;
    const answer = application.post();
    await commit.begun;
    expect(await application.isLocked()).toBe(true);
    commit.end();
    expect([await answer, await application.isLocked()]).toEqual(['201 audited', false]);
  });

  it('has its own `once`', async () => {
    const receipt = { once: 'receipt', rememberFor: '1h' } as const;
    const calls = async (locks: LockManager): Promise<unknown> => [
      await locks.withLock('order', receipt, () => 'sent'),
      await locks.withLock('order', receipt, () => 'sent again'),
      await locks.isDone('order', 'pay'),
    ];
    const { post, results, seen, isDone } = await start(calls, { options: ONCE });
    await post();
    expect([results, seen.grants, await isDone()]).toEqual([[['sent', undefined, false]], 1, true]);
  });

  it('excludes its other calls', async () => {
    const steps: string[] = [];
    const work = async (): Promise<void> => {
      steps.push('begin');
      await letServerReact();
      steps.push('end');
    };
    const calls = (locks: LockManager): Promise<unknown> =>
      Promise.all([1, 2, 3].map(() => locks.withLock('order', { wait: '1m' }, work)));
    const { post, seen, logs } = await start(calls);
    await post();
    expect([steps.join(' '), seen.grants, logs]).toEqual(['begin end begin end begin end', 1, []]);
  });

  it('gets a further key while the route keeps its own', async () => {
    const calls = async (locks: LockManager): Promise<unknown> => [
      await locks.withLock(['order', 'stock'], () => 'ran'),
      await locks.isLocked('order'),
    ];
    const { post, results, isLocked } = await start(calls);
    expect([await post(), results, await isLocked()]).toEqual(['201 paid', [['ran', true]], false]);
  });

  it('gets the key after the release if the route has only a shared lock', async () => {
    const calls = (locks: LockManager): Promise<unknown> => locks.withLock('order', () => 'ran');
    const { post, results, seen } = await start(calls, { options: { mode: 'shared' } });
    expect([await post(), results, seen.grants]).toEqual(['201 paid', ['ran'], 2]);
  });

  it('finds the key busy while the method runs', async () => {
    const [work, timeout] = [gate(), deferred()];
    const onTimeout = rx.catchError(async () => `entered: ${(await locks.tryAcquire('order')) !== null}`);
    const interceptors = [piping(onTimeout), timeoutAt(timeout.promise)];
    const { post, locks }: { post(): Promise<string>; locks: LockManager } = await startIntercepted({
      interceptors,
      work: work.pass,
    });
    const answer = post();
    await work.begun;
    timeout.resolve();
    expect(await answer).toBe('201 entered: false');
    work.end();
  });

  it('is the only one that borrows: a task of the method, and another request wait', async () => {
    const commit = gate();
    let hasTaskRun = false;
    const startTask = (run: number): void => {
      const task = (): Promise<unknown> =>
        application.locks.withLock('order', { wait: '1m' }, () => (hasTaskRun = true));
      if (run === 1) void letServerReact().then(task);
    };
    const application = await startIntercepted({ interceptors: [transaction(commit.pass)], work: startTask });
    const answer = application.post();
    await commit.begun;
    expect([await application.post(), hasTaskRun]).toEqual([expect.stringMatching(/^409/), false]);
    commit.end();
    await answer;
    await until(() => hasTaskRun);
  });
});
