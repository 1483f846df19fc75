import { pause } from '../../common/promises.js';
import type { Runtime } from '../../common/runtime.js';
import type { Unit } from '../units/unit.js';
import type { Task, TimeoutEffect } from './task-group.js';

/** No event tells that a request or a job has ended, or that another instance has got a key. */
const CHECK_MS = 250;
/** A key that this process has released reaches its next call within this time, unless another instance takes it. */
const HAND_OFF_MS = 500;

/** What the shutdown knows about its tasks at present. */
export interface WaitRules {
  /** Whether the request or job of this call may go on after the timeout, and the call may wait meanwhile. */
  maySpare(task: Task): boolean;
  /** Returns the calls that have their lock, and that the shutdown still waits for. */
  findAwaitedHolders(): Task[];
  effectOn(task: Task): TimeoutEffect;
  /** How long a call can work in a shutdown until its signal aborts. */
  workingMs(): number;
}

/**
 * The calls that still wait for a key at the timeout. One of an open request or a job goes on waiting while work of this
 * process has that key, because the shutdown waits for both anyway. So a deploy never waits for another instance.
 *
 * The hooks of the application wait for these calls, and a holder can be waiting for a hook. So each holder counts only
 * for as long as work may take in a shutdown.
 */
export class LateWaits {
  /** A call stays here after its grant, until it has had its time. */
  readonly #tasks = new Map<Task, PromiseWithResolvers<void>>();
  /** The requests and jobs whose calls have had their key after the timeout. */
  readonly #served = new Set<Unit>();
  /** On the monotonic clock. */
  readonly #releasedAt = new Map<string, number>();
  #cancelCheck: (() => void) | undefined;
  #acceptsCalls = true;

  constructor(
    private readonly runtime: Runtime,
    private readonly rules: WaitRules,
  ) {}

  /** Refuses these tasks, apart from those that may go on waiting. */
  timedOut(tasks: readonly Task[]): void {
    for (const task of tasks) {
      if (this.#acceptsCalls && task.keys && !task.lock) this.#tasks.getOrInsert(task, Promise.withResolvers());
      else task.refuse?.();
    }
    this.#check();
  }

  /**
   * Waits for the calls that are here now, and then for their requests and jobs to end. Each step has a time limit.
   * From now on, other calls are refused at their timeout, so that a load can't delay the shutdown.
   */
  async finish(): Promise<void> {
    const { rules, runtime } = this;
    this.#acceptsCalls = false;
    await Promise.all(this.#tasks.values().map(({ promise }) => promise));
    const endsAt = runtime.clock.monotonic() + rules.workingMs();
    while (this.#served.values().some(({ isOpen }) => isOpen) && runtime.clock.monotonic() < endsAt)
      await pause(runtime, CHECK_MS);
  }

  /** Must be called for each task that ends during the shutdown. */
  ended(task: Task): void {
    if (this.#tasks.has(task) && task.lock && task.awaited) this.#served.add(task.awaited);
    this.#remove(task);
    if (this.#tasks.size === 0) this.#cancelCheck?.();
    if (task.lock) for (const key of task.keys ?? []) this.#releasedAt.set(key, this.runtime.clock.monotonic());
  }

  #remove(task: Task): void {
    this.#tasks.get(task)?.resolve();
    this.#tasks.delete(task);
  }

  #check(): void {
    const { rules, runtime } = this;
    for (const [key, at] of this.#releasedAt)
      if (at + HAND_OFF_MS <= runtime.clock.monotonic()) this.#releasedAt.delete(key);
    const isInTime = ({ lock }: Task): boolean => lock!.heldMs < rules.workingMs();
    const holders = rules.findAwaitedHolders().filter(isInTime);
    const ownKeys = new Set([...holders.flatMap(({ keys }) => keys ?? []), ...this.#releasedAt.keys()]);
    for (const task of [...this.#tasks.keys()]) {
      const { lock, keys = [] } = task;
      const hasTime = lock ? isInTime(task) : rules.maySpare(task) && keys.some((key) => ownKeys.has(key));
      if (hasTime) continue;
      this.#remove(task);
      if (!lock) task.refuse?.();
      else if (!lock.isReleased && rules.effectOn(task) !== 'spares') lock.interrupt();
    }
    this.#cancelCheck?.();
    if (this.#tasks.size > 0) this.#cancelCheck = runtime.timers.start(() => this.#check(), CHECK_MS);
  }
}
