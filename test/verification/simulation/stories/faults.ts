import type { GlobalClock } from './global-clock.js';
import { isDuring, type Life, type Observations, type Outage } from './observations.js';
import type { Fault, Trigger } from './story.js';

/** What happens to a request that gets no answer. Only the first two fail at once. */
type Fate = 'refused' | 'denied' | 'dropped' | 'applied' | 'applied later';
type Action = () => Promise<unknown>;

export interface Failure {
  readonly fate: Fate;
  /** Runs the action as soon as the store is reachable again. */
  readonly afterFault: (action: Action) => void;
}

const HISTORY_WRITES = ['write record', 'replace', 'add', 'appendToLog'];
const HISTORY_CALLS = [...HISTORY_WRITES, 'readLogs', 'read'];
const TIMEOUT_MS = 1000;
/** After so much time, an outage only repeats itself, and the clock may jump over its timeouts. */
const EXACT_TIMEOUTS_MS = 60_000;

/** The faults of the store in one story. */
export class Faults {
  /** The clock must not jump before this time, because a late timeout would look like a blocked event loop. */
  exactUntil = 0;
  /** These wait for their trigger, and then for their call in the instance that has caused it. */
  #armed: { readonly fault: Fault; life?: Life }[] = [];
  readonly #postponed = new Map<Outage, Action[]>();

  constructor(
    private readonly clock: GlobalClock,
    private readonly seen: Observations,
    private readonly world: { onBegin(outage: Outage): void; idleMs(): number },
  ) {}

  get active(): Outage[] {
    return this.seen.outages.filter((outage) => isDuring(outage, this.clock.now));
  }

  /** @param life the victim of a fault that begins at once, and reaches only one instance */
  add(fault: Fault, life: Life | undefined): void {
    if (fault.after) this.#armed.push({ fault });
    else if (life || fault.reach !== 'one instance') this.#begin(fault, life);
  }

  notice(trigger: Trigger, life: Life): void {
    for (const armed of this.#armed) if (armed.fault.after === trigger) armed.life ??= life;
  }

  /** Whether the next request of this instance can fail. */
  mayReach(life: Life): boolean {
    return this.active.some((each) => (each.life ?? life) === life) || this.#armed.some((each) => each.life === life);
  }

  /** Returns undefined if the request gets its answer. */
  failureOf(life: Life, call: string): Failure | undefined {
    if (call === 'acquire') this.notice('attempt', life);
    const due = this.#armed.find((armed) => armed.life === life && armed.fault.call === call);
    this.#armed = this.#armed.filter((armed) => armed !== due);
    const outage = due ? this.#begin(due.fault, life) : this.active.find((each) => (each.life ?? life) === life);
    const fate = outage && this.#fateOf(outage, call, due !== undefined);
    if (!fate) return undefined;
    const afterFault = (action: Action): void => {
      const postponed = outage.style === 'flaky' ? undefined : this.#postponed.get(outage);
      if (postponed) postponed.push(action);
      else void this.clock.sleep(50).then(action);
    };
    return { fate, afterFault };
  }

  timeOut(): Promise<void> {
    if (this.world.idleMs() < EXACT_TIMEOUTS_MS) this.exactUntil = this.clock.now + TIMEOUT_MS + 1;
    return this.clock.sleep(TIMEOUT_MS);
  }

  async end(outage: Outage): Promise<void> {
    outage.until = Math.min(outage.until, this.clock.now);
    const postponed = this.#postponed.get(outage) ?? [];
    this.#postponed.delete(outage);
    for (const action of postponed) await action();
  }

  async endAll(): Promise<void> {
    this.#armed = [];
    for (const outage of this.active) await this.end(outage);
  }

  #begin({ reach, style, durationMs }: Fault, life: Life | undefined): Outage {
    const { now } = this.clock;
    const outage = {
      reach,
      style,
      from: now,
      until: now + durationMs,
      life: reach === 'one instance' ? life : undefined,
    };
    this.seen.outages.push(outage);
    this.#postponed.set(outage, []);
    this.world.onBegin(outage);
    return outage;
  }

  #fateOf({ style, from }: Outage, call: string, isFirstCall: boolean): Fate | undefined {
    const { now } = this.clock;
    switch (style) {
      case 'refused':
        return 'refused';
      case 'silent':
        return 'dropped';
      case 'answers lost':
        return 'applied';
      case 'cut':
        return isFirstCall ? 'applied' : 'refused';
      case 'frozen':
        return now < from + TIMEOUT_MS ? 'applied later' : 'dropped';
      case 'full history':
        return HISTORY_WRITES.includes(call) ? 'refused' : undefined;
      case 'denied history':
        return HISTORY_WRITES.includes(call) ? 'denied' : undefined;
      case 'no history':
        return HISTORY_CALLS.includes(call) ? 'refused' : undefined;
      case 'partial':
        return undefined;
      case 'partial without locks':
        return HISTORY_CALLS.includes(call) ? undefined : 'refused';
      case 'flaky':
        return (['applied', 'dropped'] as const)[
          Math.floor(6 * this.clock.random(`${call} ${Math.floor(now / 1000)}`))
        ];
    }
  }
}
