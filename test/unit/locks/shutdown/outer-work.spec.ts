import { describe, expect, it, jest } from '@jest/globals';
import { pause } from '../../../../lib/common/promises.js';
import type { Lock } from '../../../../lib/locks/lock.js';
import { LockManager } from '../../../../lib/manager/lock-manager.js';
import { HandlerUnit } from '../../../../lib/nest/calls/handler-unit.js';
import { manualLocks, watch } from '../../../support/locks/manual-locks.js';
import { surround, type Surroundings } from './surroundings.js';

const TIMEOUT_MS = 10_000;
/** The timeout has asked the work to stop, but has not ended all locks yet. */
const INTERRUPTED_AT = 9200;
const INTERRUPTED = { error: { code: 'LOCK_LOST', reason: 'shutdown' } };

function setUp(surroundings: Surroundings = {}) {
  const { runtime, memory, locks, warnings } = manualLocks();
  surround(locks.context.shutdown, surroundings);
  const work = () => pause(runtime, INTERRUPTED_AT);
  const checksLock = (lock: Lock) => work().then(() => lock.assertHeld());

  /** Runs the call in outer work that catches its error, during a shutdown. */
  async function runAround(call: () => Promise<unknown>, options: object = { once: 'March', rememberFor: '1d' }) {
    await memory.acquire('taken', 'another instance', 600_000);
    const outer = watch(locks.withLock('billing', options, () => call().catch(() => 'caught')));
    await runtime.advance(1);
    void locks.context.shutdown.begin(TIMEOUT_MS);
    await runtime.advance(INTERRUPTED_AT + 100);
    return { outcome: outer.outcome, isDone: await locks.isDone('billing', 'March') };
  }

  const stoppedCalls = {
    'checks its lock': () => locks.withLock('tenant', checksLock),
    'has used its signal': () =>
      locks.withLock('tenant', { onLost: 'ignore' }, ({ signal }) => pause(runtime, 60_000, signal)),
    'comes from `acquire`': () =>
      locks.acquire('tenant').then((lock) => checksLock(lock).finally(() => lock.release())),
    'waits for its key': () => locks.withLock('taken', { wait: '1m' }, work),
    'is two locks deeper': () =>
      locks.withLock('tenant', { onLost: 'ignore' }, () => locks.withLock('account', checksLock).catch(() => 'caught')),
  };
  return { runtime, memory, locks, warnings, work, checksLock, runAround, stoppedCalls };
}

describe.each<[string, Surroundings]>([
  ['that nothing waits for', {}],
  ['of an open job', { awaitedBy: 'application' }],
  ['of an open request, with `shutdownTimeout`', { awaitedBy: 'client', interruptsRequests: true }],
])('In a shutdown, work %s', (_, surroundings) => {
  it.each([
    'checks its lock',
    'has used its signal',
    'comes from `acquire`',
    'waits for its key',
    'is two locks deeper',
  ] as const)('is not done if it catches the error of a call that %s', async (name) => {
    const { runAround, stoppedCalls } = setUp(surroundings);
    expect(await runAround(stoppedCalls[name])).toMatchObject({ outcome: INTERRUPTED, isDone: false });
  });

  it('is done if its call ends without learning of the timeout', async () => {
    const { locks, work, runAround } = setUp(surroundings);
    expect(await runAround(() => locks.withLock('tenant', work))).toEqual({
      outcome: { value: undefined },
      isDone: true,
    });
  });

  it.each(['has used its signal', 'waits for its key'] as const)(
    'is done if only a listener of its `emit` %s',
    async (name) => {
      const { work, runAround, stoppedCalls } = setUp(surroundings);
      const emitAndWork = () => {
        new HandlerUnit().run(stoppedCalls[name]).catch(() => undefined);
        return work();
      };
      expect(await runAround(emitAndWork)).toEqual({ outcome: { value: undefined }, isDone: true });
    },
  );

  it('is done if it catches another error of its call', async () => {
    const { locks, work, runAround } = setUp(surroundings);
    const call = () => locks.withLock('tenant', () => work().then(() => Promise.reject(new Error('declined'))));
    expect(await runAround(call)).toEqual({ outcome: { value: 'caught' }, isDone: true });
  });
});

describe('A request that a shutdown spares, and whose waiting call fails', () => {
  it('keeps its lock, and can respond normally', async () => {
    const { runAround, stoppedCalls } = setUp({ awaitedBy: 'client' });
    expect(await runAround(stoppedCalls['waits for its key'], {})).toMatchObject({ outcome: { value: 'caught' } });
  });

  it.each([
    [
      { once: 'March', rememberFor: '1d' },
      [expect.stringMatching(/lock "billing".*runs again if the request is repeated/)],
    ],
    [{}, []],
  ])('warns only if it loses a completion marker: %j', async (options, expected) => {
    const { warnings, runAround, stoppedCalls } = setUp({ awaitedBy: 'client' });
    await runAround(stoppedCalls['waits for its key'], options);
    expect(warnings).toEqual(expected);
  });

  it('is not marked as done', async () => {
    const { runAround, stoppedCalls } = setUp({ awaitedBy: 'client' });
    expect(await runAround(stoppedCalls['waits for its key'])).toEqual({ outcome: { value: 'caught' }, isDone: false });
  });
});

describe('A stopped call of another manager', () => {
  it('interrupts the outer work, if its manager shuts down too', async () => {
    const { runtime, memory, checksLock, runAround } = setUp();
    const other = new LockManager(memory, {}, runtime);
    const call = () => {
      const ended = other.withLock('tenant', checksLock);
      void other.context.shutdown.begin(TIMEOUT_MS);
      return ended;
    };
    expect(await runAround(call)).toMatchObject({ outcome: INTERRUPTED, isDone: false });
  });

  it('does not end a lock of a manager that stays open', async () => {
    const [{ locks }, { locks: closed }] = [manualLocks(), manualLocks()];
    await closed.shutdown();
    await expect(locks.withLock('billing', () => closed.acquire('tenant').catch(() => 'caught'))).resolves.toBe(
      'caught',
    );
  });
});

it('A job without a lock of its own can tell that a shutdown has stopped one of its calls', async () => {
  const callStopped = jest.fn();
  const { runtime, locks, stoppedCalls } = setUp({ awaitedBy: 'application', callStopped });
  watch(stoppedCalls['checks its lock']());
  void locks.context.shutdown.begin(TIMEOUT_MS);
  await runtime.advance(INTERRUPTED_AT - 100);
  expect(callStopped).not.toHaveBeenCalled();
  await runtime.advance(200);
  expect(callStopped).toHaveBeenCalled();
});
