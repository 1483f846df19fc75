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

/** A log keeps 20 entries, so these have room for 160 waits of all instances. */
const LOGS = Array.from({ length: 8 }, (_, index) => `waits/${index}`);
const KEEP_MS = 5000;
const LONGEST_ENTRY = 500;
const MOST_WAITS_PER_ROUND = 16;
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
    const waits = LOGS.flatMap((log) => logs?.get(log) ?? []).flatMap((entry) => toWait(entry) ?? []);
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
    const chosen = [...blocking, ...idle].slice(0, MOST_WAITS_PER_ROUND);
    for (const { id } of chosen) toldIn.set(id, round);
    this.#toldIn = toldIn;
    await Promise.all(chosen.map((wait) => this.#ask(async () => this.#append({ ...wait, round }))));
  }

  /** Call this with the id of each wait of this manager, whose own entries are older than what it knows. */
  recognize(id: string): void {
    this.#manager ??= managerOf(id);
  }

  #append(wait: ToldWait): Promise<void> | undefined {
    const log = LOGS[Number.parseInt(hash('sha256', wait.id).slice(0, 8), 16) % LOGS.length]!;
    return this.capabilities.find('logs')?.appendToLog(log, toEntry(wait), KEEP_MS);
  }

  #ask<T>(request: () => Promise<T>): Promise<T | undefined> {
    return request().catch(() => undefined);
  }
}

/** Leaves out keys until the entry fits. That can hide a cycle, but never invents one. */
function toEntry({ id, round, cost, since, wants, blocks }: ToldWait): string {
  for (let count = Math.min(Math.max(wants.length, blocks.length), LONGEST_ENTRY / 10); ; count--) {
    const entry = JSON.stringify([id, round, cost, since, wants.slice(0, count), blocks.slice(0, count)]);
    if (entry.length <= LONGEST_ENTRY || count === 0) return entry;
  }
}

/** Returns undefined for an entry in another format, as a later release can write it. */
function toWait(entry: string): ToldWait | undefined {
  try {
    const [id, round, cost, since, wants, blocks] = JSON.parse(entry) as [
      string,
      number,
      number,
      number,
      string[],
      string[],
    ];
    const isValid = typeof id === 'string' && Array.isArray(wants) && Array.isArray(blocks);
    return isValid ? { id, round, cost, since, wants, blocks } : undefined;
  } catch {
    return undefined;
  }
}
