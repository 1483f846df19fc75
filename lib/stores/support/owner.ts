import { hash } from 'node:crypto';
import { hostname } from 'node:os';
import { BoundedMap } from '../../common/bounded-map.js';
import type { Timestamp } from '../../common/deadline.js';
import type { LockHolder } from '../../common/errors.js';
import type { Random } from '../../common/runtime.js';

/** Longer host names keep their end, because that is where the names of pods differ. */
const LONGEST_HOST = 48;
/** Hand-offs are addressed to it, so no two processes may share it. */
const RANDOM_DIGITS = 12;
const MOST_UNANSWERED = 1024;
const RADIX = 36;

/** The host name, as it is contained in the owners of this process. */
export function podName(host = hostname()): string {
  return host.replace(/[^\w.-]/g, '-').slice(-LONGEST_HOST) || 'unnamed';
}

/** Returns `<host>-<pid>-<random>`, which no other process has, and which tells an operator where to look. */
export function createInstanceId(random: Random, host = hostname()): string {
  return `${podName(host)}-${process.pid}-${hash('sha256', random.id()).slice(0, RANDOM_DIGITS)}`;
}

interface OwnerSettings {
  readonly isElection?: true;
  readonly slots?: number | undefined;
  readonly autoRenew?: boolean;
  readonly ttlMs?: number;
  readonly spellings?: object | undefined;
}

/** What the holder uses the key for, unless it is an ordinary lock. */
export interface LockUse {
  /** The holder is the leader of an election. */
  readonly leader?: true;
  /** The key is a slot of a semaphore with this number of slots. */
  readonly slots?: number;
  /** The holder has transferred the lock, and no other process has resumed it yet. */
  readonly inTransfer?: true;
}

/**
 * Creates the owner ids for the attempts of one manager: `<host>-<pid>-<random>/<time>-<number>`, with `-leader` or
 * `-slots4` at the end for a `LockUse`. The part before the slash identifies the manager. It contains neither spaces nor
 * slashes.
 *
 * If the lock is renewed, `0<ttl in ms>r` stands before the number. If its keys have two spellings, `0s` follows. No
 * number continues after a leading 0.
 */
export class Owners {
  readonly #manager: string;
  /** The latest attempts that got no answer in time. What the store has granted to them is being undone. */
  readonly unanswered = new BoundedMap<string, true>(MOST_UNANSWERED);
  #count = 0;
  #time = Number.NaN;
  #ttlMs: number | undefined = undefined;
  /** The start of the owners with that time and ttl. */
  #prefix = '';

  constructor(random: Random, host = hostname()) {
    this.#manager = createInstanceId(random, host);
  }

  /** @param correctionMs what to add to the clock of this process, so that other processes see the right time */
  next({ wall }: Timestamp, correctionMs = 0, settings: OwnerSettings = {}): string {
    const { isElection, slots } = settings;
    const ttlMs = renewedTtlOf(settings);
    const time = wall + correctionMs;
    if (time !== this.#time || ttlMs !== this.#ttlMs) {
      [this.#time, this.#ttlMs] = [time, ttlMs];
      const renewal = ttlMs === undefined ? '' : `0${ttlMs}r`;
      this.#prefix = [this.#manager, '/', Math.max(0, Math.floor(time)).toString(RADIX), '-', renewal].join('');
    }
    const number = (this.#count++).toString(RADIX);
    // Unlike `+`, `join` returns one flat string, which takes less memory.
    const owner = [this.#prefix, settings.spellings ? `0s${number}` : number].join('');
    if (slots !== undefined) return `${owner}-slots${slots}`;
    return isElection ? `${owner}-leader` : owner;
  }

  recordUnanswered(owner: string): void {
    this.unanswered.set(owner, true);
  }

  /** Whether this manager has created the owner. A process that was restarted can have the same host name and pid. */
  includes(owner: string): boolean {
    return owner.startsWith(`${this.#manager}/`);
  }
}

/** Returns the ttl that an owner announces. A slot announces none, because it can go to a call with other options. */
export function renewedTtlOf({ autoRenew, ttlMs, slots }: OwnerSettings): number | undefined {
  return autoRenew && ttlMs !== undefined && slots === undefined ? Math.floor(ttlMs) : undefined;
}

/** Returns the ttl with which this owner renews its lock, in ms. Undefined if it doesn't, or doesn't say. */
export function readRenewedTtl(owner: string): number | undefined {
  const [, ttlMs] = /^[^/]+\/[0-9a-z]+-0(\d+)r/.exec(owner) ?? [];
  return ttlMs === undefined ? undefined : Number(ttlMs);
}

/** Whether this owner holds its keys in two spellings, because a template has encoded a value. */
export function hasTwoSpellings(owner: string): boolean {
  return /^[^/]+\/[0-9a-z]+-(?:0\d+r)?0s/.test(owner);
}

/** Returns the part that all owners of one manager have in common. */
export function managerOf(owner: string): string {
  return owner.split('/', 1)[0]!;
}

const OWNER = /^([\w.-]+)-(\d+)-[0-9a-f]{12}\/([0-9a-z]{1,10})-[0-9a-z]+(?:-(leader)|-slots(\d+))?(?:\/(ticket-)?|$)/;

/** Only the owner of a ticket contains this. */
export const TICKET_INFIX = '/ticket-';

/** Returns the owner of a key while its lock is transferred. The hash identifies the ticket. */
export function ticketOwner(holder: string, ticketHash: string): string {
  return `${holder}${TICKET_INFIX}${ticketHash}`;
}

/** Returns undefined if `Owners` didn't create this id. */
export function readOwner(owner: string): (LockHolder & LockUse) | undefined {
  const [, pod, pid, time, leader, slots, ticket] = OWNER.exec(owner) ?? [];
  if (pod === undefined || pid === undefined || time === undefined) return undefined;
  return {
    pod,
    pid: Number(pid),
    since: new Date(Number.parseInt(time, RADIX)),
    ...(leader ? { leader: true } : {}),
    ...(slots ? { slots: Number(slots) } : {}),
    ...(ticket ? { inTransfer: true } : {}),
  };
}
