import { LockBusyError, LockReentryError } from '../../common/errors.js';
import { formatDuration } from '../../common/format-duration.js';
import { adviseOnStalledTurn, TURNS_IN_A_CIRCLE } from '../../common/lock-advice.js';
import { startPause, type Runtime } from '../../common/runtime.js';
import type { Lock } from '../lock.js';
import type { LockSettings } from '../lock.options.js';
import { currentUnits } from './unit.js';

/** What a call asks for. The lock can have more keys. */
interface Request {
  readonly keys: readonly string[];
  readonly isShared: boolean;
  /** The running calls that it is inside of. They lend it their turn. */
  readonly outer: readonly Turn[];
}

interface Turn extends Request {
  readonly id: number;
  readonly handle: object;
}

/** Waiting calls with the same request. If the first one can't begin, none can. */
interface Line extends Request {
  readonly calls: Map<Turn, () => void>;
}

interface TurnOptions {
  /** Handles that the call is inside of, although its async context doesn't show that. */
  readonly insideOf?: readonly Lock[] | undefined;
  /** By default, the call waits as long as other turns end. */
  readonly maxWaitMs?: number | undefined;
}

const turnsByLock = new WeakMap<Lock, ReentryTurns>();

export function turnsOf(lock: Lock, runtime: Runtime): ReentryTurns {
  return turnsByLock.getOrInsertComputed(lock, () => new ReentryTurns(runtime));
}

/** Lets the calls that share one lock exclude each other, as their own locks would. */
export class ReentryTurns {
  readonly #running = new Map<object, Turn>();
  readonly #lines = new Map<string, Line>();
  /** The running calls whose caller has their handle. Calls that start together with one are not inside of it. */
  readonly #delivered = new WeakSet<object>();
  #lastId = 0;
  #lastEndAt = Number.NEGATIVE_INFINITY;

  constructor(private readonly runtime: Runtime) {}

  /**
   * Resolves when the call has its turn. Must be called in the async context of the call.
   * @throws LockReentryError if the calls wait for each other, or seem to; LockBusyError after `maxWaitMs`; the reason of
   * an aborted `signal`
   */
  async take(handle: object, keys: readonly string[], settings: LockSettings, options: TurnOptions): Promise<void> {
    const { insideOf = [], maxWaitMs } = options;
    const around = [...currentUnits().flatMap((unit) => unit.handle ?? []), ...insideOf];
    const outer = around.flatMap((each) => (this.#delivered.has(each) && this.#running.get(each)) || []);
    const turn: Turn = { id: ++this.#lastId, handle, keys, isShared: settings.mode === 'shared', outer };
    const [blocker] = this.#findBlockers(turn);
    if (!blocker) this.#running.set(handle, turn);
    const key = blocker && keys.find((each) => blocker.keys.includes(each));
    // Without an `await`, the work would begin on the stack of its caller, which a deep recursion would overflow.
    await (key === undefined ? undefined : this.#wait(turn, key, settings, maxWaitMs));
    this.#delivered.add(handle);
  }

  end(handle: object): void {
    if (!this.#running.delete(handle)) return;
    this.#lastEndAt = this.runtime.clock.monotonic();
    const firstId = ({ calls }: Line): number => calls.keys().next().value!.id;
    for (const line of [...this.#lines.values()].sort((one, other) => firstId(one) - firstId(other))) {
      for (const [turn, begin] of line.calls) {
        if (this.#findBlockers(turn).length > 0) break;
        this.#running.set(turn.handle, turn);
        begin();
      }
    }
  }

  #wait(turn: Turn, key: string, { waitMs, ttlMs, signal }: LockSettings, maxWaitMs?: number): Promise<void> {
    const busy = (): LockBusyError => new LockBusyError(key, undefined, waitMs);
    if (maxWaitMs === 0) throw busy();
    if (this.#closesCircle(turn)) throw new LockReentryError(key, TURNS_IN_A_CIRCLE);
    const { keys, isShared, outer } = turn;
    const name = JSON.stringify([keys, isShared, outer.map(({ id }) => id)]);
    const line = this.#lines.getOrInsertComputed(name, () => ({ keys, isShared, outer, calls: new Map() }));
    // A call can also wait for this one through a promise or a database, which only the lack of progress shows.
    const limitMs = maxWaitMs ?? Math.max(waitMs, ttlMs);
    return new Promise((resolve, reject) => {
      const leaveLine = (): void => {
        cancelTimer();
        signal?.removeEventListener('abort', onAbort);
        line.calls.delete(turn);
        if (line.calls.size === 0) this.#lines.delete(name);
      };
      const fail = (error: unknown): void => {
        leaveLine();
        reject(error as Error);
      };
      const onAbort = (): void => fail(signal!.reason);
      const checkProgress = (): void => {
        const remainingMs = Math.ceil(this.#lastEndAt + limitMs - this.runtime.clock.monotonic());
        if (remainingMs > 0) cancelTimer = startPause(this.runtime, checkProgress, remainingMs);
        else fail(new LockReentryError(key, adviseOnStalledTurn(formatDuration(limitMs))));
      };
      const onLimit = maxWaitMs === undefined ? checkProgress : (): void => fail(busy());
      let cancelTimer = Number.isFinite(limitMs) ? startPause(this.runtime, onLimit, limitMs) : () => undefined;
      signal?.addEventListener('abort', onAbort);
      line.calls.set(turn, () => {
        leaveLine();
        resolve();
      });
    });
  }

  #findBlockers({ keys, isShared, outer }: Request): Turn[] {
    const lenders = new Set(outer);
    return [...this.#running.values()].filter(
      (turn) => !lenders.has(turn) && !(isShared && turn.isShared) && turn.keys.some((key) => keys.includes(key)),
    );
  }

  /** Whether the call would wait for one that it is inside of. A call ends only after those inside of it. */
  #closesCircle(request: Request): boolean {
    const awaited = new Set(this.#findBlockers(request));
    for (const turn of awaited) {
      if (request.outer.includes(turn)) return true;
      for (const line of this.#lines.values()) {
        if (line.outer.includes(turn)) for (const blocker of this.#findBlockers(line)) awaited.add(blocker);
      }
    }
    return false;
  }
}
