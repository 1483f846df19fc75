import { syncBuiltinESMExports } from 'node:module';
import nodeTimers from 'node:timers';
import type { Random } from '../../../../lib/common/runtime.js';
import { Prng } from '../prng.js';

/** A process. Each timer belongs to the one that has started it, so a crash is exact: that process never runs again. */
export interface TimerOwner {
  readonly id?: number;
  isDead?: boolean;
}

interface Timer {
  readonly at: number;
  readonly callback: () => void;
  readonly owner: TimerOwner;
}

let installed: GlobalClock | undefined;

// The package would also start real timers if the functions changed after its import. So these stay, and only delegate.
const { setTimeout: startReal, clearTimeout: clearReal } = nodeTimers;
const delegates = {
  setTimeout: (callback: () => void, ms = 0) => (installed ? installed.start(callback, ms) : startReal(callback, ms)),
  clearTimeout: (timer: Timer & NodeJS.Timeout) => (installed ? installed.clear(timer) : clearReal(timer)),
};
for (const target of [globalThis, nodeTimers]) Object.assign(target, delegates);
syncBuiltinESMExports();

/** Replaces the clocks and timers of Node, because Nest and `cron` can't be given others. */
export class GlobalClock {
  /** The process whose code runs at the moment. */
  owner: TimerOwner = {};
  #timers: Timer[] = [];
  readonly #originals: [target: object, name: string, value: unknown][] = [];

  constructor(
    public now: number,
    private readonly seed: number,
  ) {}

  get nextTimerAt(): number {
    return this.#timers[0]?.at ?? Infinity;
  }

  install(random: Random): void {
    const startedAt = this.now;
    useTimersOf(this);
    const construct = (Real: DateConstructor, args: unknown[]): Date =>
      Reflect.construct(Real, args.length > 0 ? args : [this.now]);
    this.#replace(Date, 'now', () => this.now);
    this.#replace(globalThis, 'Date', new Proxy(Date, { construct }));
    this.#replace(performance, 'now', () => this.now - startedAt);
    // Nest takes its ids from `Math.random`, so only the package gets these numbers.
    this.#replace(random, 'fraction', () => this.random());
  }

  uninstall(): void {
    for (const [target, name, value] of this.#originals.splice(0)) Reflect.set(target, name, value);
    useTimersOf(undefined);
  }

  /**
   * Depends only on the seed, the process, the minute and the purpose. With a sequence, a build that needs one more
   * number would get other numbers for the rest of the story.
   */
  random(purpose = ''): number {
    const parts = [this.owner.id ?? 0, Math.floor(this.now / 60_000), ...Buffer.from(purpose)];
    return new Prng(parts.reduce((hash, part) => Math.imul(hash, 1_000_003) + part, this.seed)).fraction();
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.start(resolve, ms));
  }

  fireNextTimer(): void {
    const { at, callback, owner } = this.#timers.shift()!;
    if (owner.isDead) return;
    this.now = Math.max(this.now, at);
    this.owner = owner;
    callback();
  }

  #replace(target: object, name: string, value: unknown): void {
    this.#originals.push([target, name, Reflect.get(target, name)]);
    Reflect.set(target, name, value);
  }

  start(callback: () => void, ms: number): Timer {
    const at = this.now + Math.max(1, Math.ceil(ms));
    const timer = { at, callback, owner: this.owner, ref: () => timer, unref: () => timer };
    this.#timers.splice(this.#timers.findLastIndex((each) => each.at <= at) + 1, 0, timer);
    return timer;
  }

  clear(timer: Timer): void {
    this.#timers = this.#timers.filter((each) => each !== timer);
  }
}

function useTimersOf(clock: GlobalClock | undefined): void {
  installed = clock;
}
