import { hash } from 'node:crypto';
import type { Runtime } from '../../common/runtime.js';
import type { Capabilities } from '../../stores/capabilities.js';
import { managerOf } from '../../stores/support/owner.js';
import type { GraphWait } from './wait-graph.js';

/** What an instance has told about one of its calls. */
export interface ToldWait extends GraphWait {
  /** Rises each time that instance tells its waits. It looks at its calls again in between. */
  readonly round: number;
}

/** A log keeps 20 entries, so these have room for 160 entries of all instances. */
const LOGS = Array.from({ length: 8 }, (_, index) => `waits/${index}`);
const KEEP_MS = 5000;
/** An entry has at most 500 characters, including its brackets. */
const LONGEST_LIST = 498;
const MOST_KEYS = 50;
/** An entry has room for about five waits with short keys. */
const MOST_ENTRIES_PER_ROUND = 32;
/** A call that blocks no wanted key is in no cycle yet, so it only says from time to time which keys it wants. */
const ROUNDS_PER_REMINDER = 4;
/** An entry stays in its log until later ones replace it. Without a new round for this long, its call has ended. */
const OUTDATED_MS = 2500;
const LONGEST_NAME_BYTES = 60;

/** Returns a text that stands for the key in an entry. A long key keeps its beginning, for messages. */
export function nameOfKey(key: string): string {
  if (Buffer.byteLength(key) <= LONGEST_NAME_BYTES) return key;
  return `${[...key].slice(0, 12).join('')}…${hash('sha256', key, 'base64url').slice(0, 16)}`;
}

/** Tells the other instances about the waits of one manager, and reads theirs, through the shared logs of the store. */
export class SharedWaits {
  readonly #seen = new Map<string, { readonly wait: ToldWait; readonly at: number }>();
  /** The round in which each wait of this manager was told last. */
  #toldIn = new Map<string, number>();
  #round = 0;
  #manager: string | undefined;

  constructor(
    private readonly capabilities: Capabilities,
    private readonly runtime: Runtime,
  ) {}

  /** The waits of other managers, as far as they are known. */
  get others(): ToldWait[] {
    const since = this.runtime.clock.monotonic() - OUTDATED_MS;
    return [...this.#seen.values()].flatMap(({ wait, at }) => (at > since ? [wait] : []));
  }

  /** Never rejects. In an outage, no deadlock between instances is found. */
  async read(): Promise<void> {
    const logs = await this.#ask(async () => this.capabilities.find('logs')?.readLogs(LOGS));
    const waits = LOGS.flatMap((log) => logs?.get(log) ?? []).flatMap(toWaits);
    const at = this.runtime.clock.monotonic();
    const ids = new Set(waits.map(({ id }) => id));
    for (const [id, seen] of this.#seen) if (!ids.has(id) && seen.at <= at - OUTDATED_MS) this.#seen.delete(id);
    for (const wait of waits) {
      const isNew = wait.round > (this.#seen.get(wait.id)?.wait.round ?? 0);
      if (isNew && managerOf(wait.id) !== this.#manager) this.#seen.set(wait.id, { wait, at });
    }
  }

  /** Never rejects. Beyond its limit, it prefers the calls that can be in a cycle, and then those that it told longest ago. */
  async tell(waits: readonly GraphWait[]): Promise<void> {
    const round = ++this.#round;
    const toldIn = new Map(waits.map(({ id }) => [id, this.#toldIn.get(id) ?? Number.NEGATIVE_INFINITY]));
    const isDue = ({ id, blocks }: GraphWait): boolean =>
      blocks.length > 0 || round - toldIn.get(id)! >= ROUNDS_PER_REMINDER;
    const due = waits.filter(isDue).sort((one, other) => toldIn.get(one.id)! - toldIn.get(other.id)! || 0);
    const { blocking = [], idle = [] } = Object.groupBy(due, ({ blocks }) => (blocks.length > 0 ? 'blocking' : 'idle'));
    const { entries, packed } = pack([...blocking, ...idle], round);
    for (const { id } of packed) toldIn.set(id, round);
    this.#toldIn = toldIn;
    await Promise.all(entries.map((entry, index) => this.#ask(async () => this.#append(entry, index))));
  }

  /** Call this with the id of each wait of this manager, whose own entries are older than what it knows. */
  recognize(id: string): void {
    this.#manager ??= managerOf(id);
  }

  #append(entry: string, index: number): Promise<void> | undefined {
    const firstLog = Number.parseInt(hash('sha256', this.#manager!).slice(0, 8), 16);
    const log = LOGS[(firstLog + index) % LOGS.length]!;
    return this.capabilities.find('logs')?.appendToLog(log, entry, KEEP_MS);
  }

  #ask<T>(request: () => Promise<T>): Promise<T | undefined> {
    return request().catch(() => undefined);
  }
}

/** Puts the first waits into the entries of one round. Each entry is a list of waits. */
function pack(waits: readonly GraphWait[], round: number): { entries: string[]; packed: GraphWait[] } {
  const lists: string[] = [];
  const packed: GraphWait[] = [];
  for (const wait of waits) {
    const text = toText({ ...wait, round });
    const extended = `${lists.at(-1)},${text}`;
    if (lists.length > 0 && extended.length <= LONGEST_LIST) lists[lists.length - 1] = extended;
    else if (lists.length < MOST_ENTRIES_PER_ROUND) lists.push(text);
    else break;
    packed.push(wait);
  }
  return { entries: lists.map((list) => `[${list}]`), packed };
}

/** Leaves out keys until the wait fits into an entry. That can hide a cycle, but never invents one. */
function toText({ id, round, cost, since, wants, blocks }: ToldWait): string {
  for (let count = Math.min(Math.max(wants.length, blocks.length), MOST_KEYS); ; count--) {
    const text = JSON.stringify([id, round, cost, since, wants.slice(0, count), blocks.slice(0, count)]);
    if (text.length <= LONGEST_LIST || count === 0) return text;
  }
}

/** Returns none for an entry in another format, as a later release can write it. */
function toWaits(entry: string): ToldWait[] {
  try {
    return (JSON.parse(entry) as [string, number, number, number, string[], string[]][])
      .map(([id, round, cost, since, wants, blocks]) => ({ id, round, cost, since, wants, blocks }))
      .filter(({ id, wants, blocks }) => typeof id === 'string' && Array.isArray(wants) && Array.isArray(blocks));
  } catch {
    return [];
  }
}
