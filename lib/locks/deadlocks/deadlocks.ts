import { LockBusyError, type DeadlockLink } from '../../common/errors.js';
import { runInBackground, type Runtime } from '../../common/runtime.js';
import type { Capabilities } from '../../stores/capabilities.js';
import type { LockStore } from '../../stores/lock-store.js';
import { readOwner } from '../../stores/support/owner.js';
import type { HeldLock } from '../holding/held-lock.js';
import type { KeptKeys } from '../keeping/kept-keys.js';
import { blocksItsKeys, type AwaitingWork, type NestedWait } from './nested-wait.js';
import { nameOfKey, SharedWaits, type ToldWait } from './shared-waits.js';
import { failsBefore, WaitGraph, type GraphWait } from './wait-graph.js';

/** Most waits end earlier, and cost nothing. */
const FIRST_ROUND_MS = 1000;
const ROUND_MS = 400;
/** A call whose `wait` is nearly over ends its cycle itself. A victim would be a second failure. */
const SHORTEST_REST_MS = 500;
/** An instance writes an entry after it has looked at its call. So only the second later entry shows a later look. */
const ROUNDS_TO_CONFIRM = 2;

interface DeadlocksContext {
  readonly store: LockStore;
  readonly capabilities: Capabilities;
  readonly runtime: Runtime;
  readonly heldLocks: Iterable<HeldLock>;
  readonly warn: (message: string) => void;
}

/** What stays the same while a call waits. */
type Identity = Pick<GraphWait, 'id' | 'cost' | 'since' | 'wants'>;

interface Waiting {
  readonly startedAt: number;
  /** Set as soon as work around the call has a key. */
  identity?: Identity | undefined;
  /** The cycle in which the call must fail, as it was read first. */
  suspicion?: readonly AnyWait[] | undefined;
}

type OwnWait = GraphWait & { readonly call: NestedWait };
type AnyWait = OwnWait | ToldWait;

/** Finds calls that wait for each other's keys, and fails one call of each cycle. See docs/design/deadlocks.md. */
export class Deadlocks {
  /** In the order of arrival. */
  readonly #calls = new Map<NestedWait, Waiting>();
  readonly #shared: SharedWaits;
  #cancelTimer: (() => void) | undefined;
  #isInRound = false;
  #lastNumber = 0;

  constructor(private readonly context: DeadlocksContext) {
    this.#shared = new SharedWaits(context.capabilities, context.runtime);
  }

  /** For a call that the store has refused. */
  add(call: NestedWait): void {
    if (call.hasEnded) return;
    this.#calls.set(call, { startedAt: this.context.runtime.clock.monotonic() });
    if (this.#calls.size === 1) this.#planRound();
  }

  delete(call: NestedWait): void {
    if (this.#calls.delete(call) && this.#calls.size === 0) this.#cancelTimer?.();
  }

  get #msUntilFirstRound(): number {
    const startedAt = this.#calls.values().next().value?.startedAt ?? Number.POSITIVE_INFINITY;
    return Math.ceil(startedAt + FIRST_ROUND_MS - this.context.runtime.clock.monotonic());
  }

  #planRound(): void {
    if (this.#isInRound || this.#calls.size === 0) return;
    const untilFirstMs = this.#msUntilFirstRound;
    const delayMs = untilFirstMs > 0 ? untilFirstMs : ROUND_MS;
    this.#cancelTimer = runInBackground(() => this.context.runtime.timers.start(() => void this.#runRound(), delayMs));
  }

  async #runRound(): Promise<void> {
    this.#isInRound = true;
    try {
      if (this.#msUntilFirstRound > 0) return;
      const before = await this.#failVictims(new Set());
      if (before.length === 0) return;
      await this.#shared.read();
      // This second look also confirms a cycle within the process.
      const waits = await this.#failVictims(new Set(before.filter(isBlocking).map(({ id }) => id)));
      const since = this.context.runtime.clock.monotonic() - FIRST_ROUND_MS;
      const lasting = waits.filter(
        ({ call }) => (this.#calls.get(call)?.startedAt ?? Number.POSITIVE_INFINITY) <= since,
      );
      await this.#shared.tell(withoutRepeats(lasting));
    } finally {
      this.#isInRound = false;
      this.#planRound();
    }
  }

  /**
   * Resolves with the calls whose surrounding work has a key.
   * @param provenBeforeRead the ids of those that were blocking keys before the logs were read
   */
  async #failVictims(provenBeforeRead: ReadonlySet<string>): Promise<OwnWait[]> {
    const others = this.#shared.others;
    const own = await this.#readOwnWaits(others);
    const graph = new WaitGraph<AnyWait>([...own, ...others]);
    // The end of a victim's caller can free the keys for which the other cycles through the same calls wait.
    const resolved = new Set<AnyWait>();
    for (const wait of own.toSorted((one, other) => (failsBefore(one, other) ? -1 : 1))) {
      const waiting = this.#calls.get(wait.call);
      if (!waiting) continue;
      const cycle = isBlocking(wait) ? graph.findCycleOf(wait) : undefined;
      const { suspicion } = waiting;
      if (!cycle || !suspicion || !isSameCycle(cycle, suspicion)) {
        waiting.suspicion = cycle && hasBegunTogether(cycle, provenBeforeRead) ? cycle : undefined;
      } else if (isConfirmed(cycle, suspicion) && !cycle.some((each) => resolved.has(each))) {
        for (const each of cycle) resolved.add(each);
        const error = this.#toError(wait.call, cycle);
        // A client gets only a 409, and a filter may log nothing.
        this.context.warn(error.fullMessage);
        wait.call.fail(error);
      }
    }
    return own;
  }

  /** Reads a stack trace only for a call whose surrounding work has a key that another one wants. */
  async #readOwnWaits(others: readonly ToldWait[]): Promise<OwnWait[]> {
    const calls = [...this.#calls].flatMap(([call, waiting]) => {
      if (call.remainingMs < SHORTEST_REST_MS) return [];
      const work = call.surroundingWork;
      const identity = (waiting.identity ??= this.#identify(call, work));
      return identity ? [{ call, work, identity }] : [];
    });
    if (calls.length === 0) return [];
    const wanted = new Set([...calls.map(({ identity }) => identity), ...others].flatMap(({ wants }) => wants));
    const blockedBy = createKeyFinder(this.context.heldLocks, wanted);
    return Promise.all(
      calls.map(async ({ call, work, identity }) => {
        const blocks = blockedBy(work).length > 0 ? blockedBy(await call.prove()) : [];
        return { ...identity, call, blocks };
      }),
    );
  }

  #identify(call: NestedWait, { locks, keepers }: AwaitingWork): Identity | undefined {
    const held = [...locks, ...keepers.flatMap(({ firstLock }) => firstLock ?? [])];
    if (held.length === 0) return undefined;
    const id = `${held[0]!.owner}/${++this.#lastNumber}`;
    this.#shared.recognize(id);
    const firstGrant = Math.min(...held.map(({ heldSince }) => heldSince.wall));
    const since = Math.round(firstGrant + (this.context.store.clockCorrection?.() ?? 0));
    return { id, cost: call.cost, since, wants: call.keys.map(nameOfKey) };
  }

  #toError(call: NestedWait, cycle: readonly AnyWait[]): LockBusyError {
    const links = cycle.map(({ wants }, index): DeadlockLink => {
      const next = cycle[(index + 1) % cycle.length]!;
      return { key: wants.find((key) => next.blocks.includes(key))!, holder: readOwner(next.id) };
    });
    const key = call.keys.find((each) => nameOfKey(each) === links[0]!.key)!;
    const waitedMs = this.context.runtime.clock.monotonic() - this.#calls.get(call)!.startedAt;
    const { holder } = links[0]!;
    const deadlock = [{ key, holder }, ...links.slice(1)];
    return new LockBusyError(key, undefined, Math.round(waitedMs), { holder, deadlock });
  }
}

/** Returns a function that lists the names of the wanted keys which some work holds. */
function createKeyFinder(heldLocks: Iterable<HeldLock>, wanted: ReadonlySet<string>): (work: AwaitingWork) => string[] {
  const wantedKeysOf = ({ keys }: HeldLock): string[] => keys.filter((key) => wanted.has(nameOfKey(key)));
  const byLock = new Map([...heldLocks].filter(blocksItsKeys).map((lock) => [lock, wantedKeysOf(lock)]));
  const wantedKeys = [...new Set([...byLock.values()].flat())];
  // A transaction can have thousands of keys and of calls, so each one is asked only once.
  const byKeeper = new Map<KeptKeys, string[]>();
  const keptBy = (kept: KeptKeys): string[] =>
    byKeeper.getOrInsertComputed(kept, () => wantedKeys.filter((key) => byLock.has(kept.lockOf(key)!)));
  return ({ locks, keepers }) =>
    [...new Set([...locks.flatMap((lock) => byLock.get(lock) ?? []), ...keepers.flatMap(keptBy)])].map(nameOfKey);
}

/** Calls that block no key only tell which keys are wanted, and one is enough for that. */
function withoutRepeats(waits: readonly GraphWait[]): GraphWait[] {
  const told = new Set<string>();
  return waits.filter(({ wants, blocks }) => {
    const name = JSON.stringify(wants);
    return blocks.length > 0 || (!told.has(name) && told.add(name));
  });
}

function isSameCycle(one: readonly GraphWait[], other: readonly GraphWait[]): boolean {
  return one.length === other.length && one.every(({ id }, index) => id === other[index]!.id);
}

function isBlocking({ blocks }: GraphWait): boolean {
  return blocks.length > 0;
}

function isOwn(wait: AnyWait): wait is OwnWait {
  return 'call' in wait;
}

/** Whether all its calls had begun to wait when the logs were read. */
function hasBegunTogether(cycle: readonly AnyWait[], provenBeforeRead: ReadonlySet<string>): boolean {
  return cycle.every(isOwn) || cycle.filter(isOwn).every(({ id }) => provenBeforeRead.has(id));
}

/** Whether all its calls were seen waiting after that read too, so that they have waited at the same moment. */
function isConfirmed(cycle: readonly AnyWait[], first: readonly AnyWait[]): boolean {
  return cycle.every(
    (wait, index) => isOwn(wait) || wait.round >= (first[index] as ToldWait).round + ROUNDS_TO_CONFIRM,
  );
}
