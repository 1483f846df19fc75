import { LockManager, type Lock, type WithLockOptions } from 'nestjs-fenced-lock';
import { FaultyStore, ManualRuntime } from 'nestjs-fenced-lock/testing';
import { RevocableStore } from '../../../lib/testing/test-locks.js';
import { INSTANCES, STEP_MS, type Call, type Nested, type Scenario } from './scenario.js';

const TTL_MS = 3000;
const SHUTDOWN_MS = 1500;
const ABORT_AFTER_MS = 1200;
const WITHIN_MS = 500;
const METHODS = ['acquire', 'renew', 'release', 'transfer', 'raiseFence', 'markDone', 'isDone'] as const;

type Instance = Model['instances'][number];
interface Holder {
  readonly lock: Lock;
  /** The work has ended its lock itself. */
  hasLeft?: boolean;
}

/** Runs a scenario on real lock managers, and compares what happens with what the invariants allow. */
export class Model {
  readonly violations = new Set<string>();
  /** What has happened, to show that the scenarios reach it. */
  readonly outcomes = new Set<string>();
  readonly runtime = new ManualRuntime(Date.UTC(2030, 0));
  readonly memory = new RevocableStore(this.runtime);
  readonly instances = Array.from({ length: INSTANCES + 1 }, () => {
    const store = new FaultyStore(this.memory);
    const warnings: string[] = [];
    const log = { warn: (message: string) => void warnings.push(message) };
    const locks = new LockManager(store, { defaults: { ttl: `${TTL_MS}ms` }, log }, this.runtime);
    return { store, locks, warnings, shutdownAt: Infinity };
  });
  readonly #running = new Set<Holder>();
  readonly #tokens = new Map<string, number>();
  readonly #keptUntil = new Map<string, number>();
  /** The keys of work with `once` that has returned, and of such work whose call has also succeeded. */
  readonly #returned = new Set<string>();
  readonly #confirmed = new Set<string>();
  #openCalls = 0;
  #hadFault = false;

  async run({ calls, elections, faults }: Scenario) {
    const at = (ms: number, action: () => unknown) => void this.#sleep(ms).then(action);
    for (const { atMs, instance, call, nested } of calls)
      at(atMs, () => this.#call(this.instances[instance]!, call, nested));
    for (const { atMs, instance, key } of elections) at(atMs, () => this.#elect(this.instances[instance]!, key));
    for (const fault of faults) at(fault.atMs, () => this.#inject(fault));
    await this.runtime.advance(40_000);
    this.#expect(this.#openCalls === 0, 'a call never ends');
    this.#expect((await this.memory.list({ prefix: '', limit: 9 })).keys.length === 0, 'a key stays taken');
    this.#expect(this.runtime.pendingTimers === 0, 'a timer is left behind');
  }

  get #now() {
    return this.runtime.clock.monotonic();
  }

  #sleep(ms: number) {
    return new Promise<void>((resolve) => this.runtime.timers.start(resolve, ms));
  }

  #expect(holds: boolean | undefined, violation: string) {
    if (!holds) this.violations.add(violation);
  }

  async #inject({ instance: index, kind, durationMs }: Scenario['faults'][number]) {
    const instance = this.instances[index]!;
    if (kind === 'shutdown') {
      const startedAt = this.#now;
      instance.shutdownAt = Math.min(instance.shutdownAt, startedAt);
      this.#openCalls++;
      await instance.locks.shutdown(SHUTDOWN_MS);
      this.#openCalls--;
      return this.#expect(this.#now <= startedAt + SHUTDOWN_MS, 'a shutdown takes too long');
    }
    // A forced release while a reply is on its way gives two holders by design.
    if (kind === 'loss' && this.#hadFault) return;
    this.#hadFault = true;
    if (kind === 'loss') return void (await this.memory.revoke('a'));
    for (const method of METHODS) instance.store.fail(method, kind);
    await this.#sleep(durationMs);
    instance.store.heal();
  }

  async #call(instance: Instance, call: Call, nested: Nested, outer?: Holder, isAwaited = false) {
    const { keys, options } = call;
    const startedAt = this.#now;
    const ownError = new Error('own');
    const work = keys.join();
    let state = 'refused' as 'refused' | 'running' | 'threw' | 'returned' | 'transferred';
    this.#openCalls++;
    try {
      await instance.locks.withLock(keys, options as WithLockOptions, async (lock) => {
        state = 'running';
        const grantedAt = this.#now;
        const isReentry = lock.signal === outer?.lock.signal;
        const holder = this.#enter(lock, isReentry);
        if (isReentry) this.outcomes.add('re-entered');
        if (options.once) this.#expect(!this.#confirmed.has(work), 'completed work runs again');
        try {
          if (nested) {
            await this.#work(holder, nested.afterMs, call.stopsOnAbort);
            const inner = this.#call(instance, nested.call, null, holder, nested.isAwaited);
            if (nested.isAwaited) await inner;
          }
          await this.#work(holder, call.durationMs, call.stopsOnAbort);
          if (options.minHold && lock.held && !isReentry && !nested && call.ending !== 'release') {
            for (const key of lock.keys) this.#keptUntil.set(key, grantedAt + options.minHold * 1000);
          }
          state = await this.#end(holder, call, instance);
          if (state === 'threw') throw ownError;
          if (options.once && state === 'returned' && !lock.signal.aborted) this.#returned.add(work);
        } finally {
          this.#running.delete(holder);
        }
      });
      this.outcomes.add(state === 'refused' ? 'skipped' : state);
      this.#expect(state !== 'threw', 'the error of the work is hidden');
      if (state === 'refused') this.#expect(this.#returned.has(work), 'work that is not done is skipped');
      const isReported = instance.warnings.some((warning) => warning.includes('it can run again'));
      if (state === 'returned' && options.once && !isReported) this.#confirmed.add(work);
    } catch (error) {
      const { code = 'own', deadlock } = error as { code?: string; deadlock?: unknown };
      this.outcomes.add(code);
      if (state === 'threw') return this.#expect(error === ownError, 'the error of the work is hidden');
      if (state !== 'refused') return this.#expect(code === 'LOCK_LOST', `work that returns fails with ${code}`);
      const hasWaited = this.#now - startedAt >= (options.wait ?? 0) * 1000;
      const isAllowed: Record<string, boolean | undefined> = {
        LOCK_OPTIONS: isContradictory(call),
        LOCK_BUSY: hasWaited || (outer && isAwaited && deadlock !== undefined),
        LOCK_UNAVAILABLE: hasWaited && this.#hadFault,
        LOCK_REENTRY: outer && (isAwaited || hasWaited),
        LOCK_SHUTDOWN: this.#now >= instance.shutdownAt + (outer ? ABORT_AFTER_MS : 0),
      };
      this.#expect(isAllowed[code], `a call is refused with ${code} without a reason`);
    } finally {
      this.#openCalls--;
    }
  }

  #enter(lock: Lock, continuesLock: boolean) {
    for (const { lock: other, hasLeft } of this.#running) {
      const mayOverlap = other.signal === lock.signal || (other.mode === 'shared' && lock.mode === 'shared');
      if (mayOverlap || hasLeft || !other.keys.some((key) => lock.keys.includes(key))) continue;
      this.#expect(!other.held || !lock.held, 'a key has two holders');
      const isFreedEarly =
        other.loss?.reason === 'shutdown' && this.#now < this.#firstShutdownAt + ABORT_AFTER_MS + TTL_MS / 2;
      this.#expect(!isFreedEarly || this.#hadFault, 'a shutdown frees the key of running work');
    }
    for (const key of continuesLock ? [] : lock.keys) {
      this.#expect(this.#hadFault || this.#now >= (this.#keptUntil.get(key) ?? 0), '`minHold` is lost');
      if (lock.mode === 'shared' || lock.slots) continue;
      this.#expect(lock.fencingToken > (this.#tokens.get(key) ?? 0), 'a token does not rise');
      this.#tokens.set(key, lock.fencingToken);
    }
    const holder: Holder = { lock };
    this.#running.add(holder);
    return holder;
  }

  get #firstShutdownAt() {
    return Math.min(...this.instances.map(({ shutdownAt }) => shutdownAt));
  }

  async #work({ lock }: Holder, durationMs: number, stopsOnAbort: boolean) {
    for (let ms = 0; ms < durationMs && !(stopsOnAbort && lock.signal.aborted); ms += STEP_MS) {
      await this.#sleep(STEP_MS);
      this.#expect(lock.held || lock.loss !== undefined, 'running work loses its lock in silence');
    }
  }

  async #end(holder: Holder, { ending }: Call, instance: Instance) {
    if (ending === 'return') return 'returned';
    if (ending === 'throw') return 'threw';
    holder.hasLeft = true;
    if (ending === 'release') return holder.lock.release().then(() => 'returned' as const);
    const ticket = await holder.lock.transfer({ within: `${WITHIN_MS}ms` }).catch(() => undefined);
    if (ticket === undefined) return 'threw';
    if (ending === 'transfer')
      void this.#resume(ticket, this.instances[(this.instances.indexOf(instance) + 1) % INSTANCES]!);
    return 'transferred';
  }

  /** The reply takes a while, so that a shutdown can begin meanwhile. The last instance has no faults. */
  async #resume(ticket: string, { locks, store }: Instance) {
    await this.#sleep(STEP_MS);
    store.fail('transfer', 'late', 1);
    void this.#sleep(3 * STEP_MS).then(() => store.heal('transfer'));
    try {
      const lock = await locks.resume(ticket).catch(() => this.instances[INSTANCES]!.locks.resume(ticket));
      this.outcomes.add('resumed');
      if (!this.#hadFault) this.#running.delete(this.#enter(lock, true));
      await lock.release();
    } catch {
      this.#expect(this.#hadFault, 'a valid ticket is refused');
    }
  }

  async #elect({ locks, shutdownAt }: Instance, key: string) {
    if (shutdownAt <= this.#now) return;
    let steppedDownAt = -Infinity;
    const election = await locks.elect(key, {
      onLeadershipAcquired: async (lock) => {
        this.outcomes.add('led');
        this.#expect(
          this.#hadFault || this.#now >= steppedDownAt + 1000,
          'a leader that steps down leads again at once',
        );
        const holder = this.#enter(lock, false);
        await this.#work(holder, 3 * STEP_MS, true);
        this.#running.delete(holder);
        if (await lock.release()) steppedDownAt = this.#now;
      },
    });
    await this.#sleep(4000);
    await election.stop();
  }
}

function isContradictory({ keys, options: { once, reentrant, slots, mode, minHold } }: Call) {
  const isParallel = slots ?? mode;
  return Boolean(
    (once && (reentrant ?? isParallel)) || (isParallel && keys.length > 1) || (mode && (minHold ?? slots)),
  );
}
