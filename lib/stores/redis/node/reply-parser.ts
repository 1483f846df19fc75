import type { Failure } from '../../../common/failure.js';
import type { RedisClient } from '../redis-client.js';
import type { NodeReply, NodeRequest, NodeVerb } from './lock-node.js';
import { classify, IN_TRANSACTION } from './node-errors.js';

/** The status at the start of a reply that is a list. lua.ts contains the scripts that return them. */
const FAILED = -1;
const REFUSED = 0;
const FOUND = 1;
const IN_QUARANTINE = 2;
const WITH_RUN_ID = 3;

/** The reply of PTTL for a key that does not expire. */
const NO_EXPIRY = -1;

/** An integer as Redis writes it. No safe integer has more digits. */
const INTEGER = /^(?:0|-?[1-9]\d{0,15})$/;

/** A Cluster has `redisOptions` for its connections. */
type ClientOptions = { readonly stringNumbers?: boolean; readonly redisOptions?: ClientOptions };

/**
 * Reads the replies of the lock scripts. A reply that the script of a request can't return, in type, shape or range,
 * does not come from it: the client may be in a transaction or mix up replies, or a proxy may answer. Then the outcome
 * of the request is unknown, and the parser returns a failure.
 */
export class ReplyParser {
  readonly #numbersAreText: boolean;

  constructor(
    { options }: Pick<RedisClient, 'options'>,
    private readonly quarantineMs: number,
  ) {
    const { stringNumbers, redisOptions } = (options ?? {}) as ClientOptions;
    this.#numbersAreText = (stringNumbers ?? redisOptions?.stringNumbers) === true;
  }

  parse(request: NodeRequest, reply: unknown): NodeReply | Failure {
    if (!request.unlessMarked) return this.#parsePlain(request, reply);
    if (!Array.isArray(reply) || reply.length !== 2) return unexpectedReply(reply);
    const parsed = this.#foundMarks(request.unlessMarked, reply[1]) ?? this.#parsePlain(request, reply[1]);
    return 'reason' in parsed ? parsed : (this.#withClock(parsed, reply[0]) ?? unexpectedReply(reply));
  }

  #parsePlain(request: NodeRequest, reply: unknown): NodeReply | Failure {
    if (Array.isArray(reply) && reply.length === 3 && this.#integer(reply[0]) === WITH_RUN_ID) {
      const [runId, parsed] = [toText(reply[1]), this.#parsePlain(request, reply[2])];
      if (runId === undefined) return unexpectedReply(reply);
      return 'reason' in parsed ? parsed : { ...parsed, runId };
    }
    const value = this.#integer(reply);
    if (value !== undefined && this.#isExpected(request, value)) {
      return { status: 'yes', token: value };
    }
    return this.#parseList(request.verb, reply) ?? unexpectedReply(reply);
  }

  /** If one part of the reply can't come from the script, the whole reply is rejected. */
  parseBatch(requests: readonly NodeRequest[], reply: unknown): readonly (NodeReply | Failure)[] | Failure {
    if (!Array.isArray(reply) || reply.length !== requests.length) return unexpectedReply(reply);
    const parsed: (NodeReply | Failure)[] = [];
    for (let index = 0; index < requests.length; index++) {
      const part: unknown = reply[index];
      const error = this.#scriptError(part);
      const result = error ?? this.parse(requests[index]!, part);
      if (error === undefined && 'reason' in result) return result;
      parsed.push(result);
    }
    return parsed;
  }

  /** Returns the indexes of the locks that were not renewed. */
  parseRenewals(count: number, reply: unknown): readonly number[] | Failure {
    if (this.#integer(reply) === count) return [];
    if (!Array.isArray(reply) || reply.length === 0) return unexpectedReply(reply);
    const refused: number[] = [];
    for (const part of reply) {
      const index = this.#integer(part);
      if (index === undefined || index <= (refused.at(-1) ?? -1) || index >= count) return unexpectedReply(reply);
      refused.push(index);
    }
    return refused;
  }

  /** Whether the script can return this number when the request succeeds. */
  #isExpected({ verb, minToken }: NodeRequest, value: number): boolean {
    switch (verb) {
      case 'acquire':
      case 'queue':
        // The granted token is never lower. So no reply to something else is taken for a grant.
        return value >= minToken && value > 0;
      case 'share':
        return value === minToken;
      case 'renew':
      case 'release':
      case 'transfer':
        return value >= 0;
      case 'inspect':
      case 'isDone':
      case 'ping':
        return false;
      case 'undo':
      case 'leave':
      case 'repair':
      case 'raiseFence':
      case 'markDone':
      case 'renewShared':
      case 'unshare':
      case 'announceWriter':
      case 'withdrawWriter':
        return value === 0;
    }
  }

  #parseList(verb: NodeVerb, reply: unknown): NodeReply | undefined {
    if (!Array.isArray(reply) || reply.length !== 2) return undefined;
    const status = this.#integer(reply[0]);
    const value: unknown = reply[1];
    if (verb === 'transfer' && status === IN_QUARANTINE) return this.#quarantine(value);
    switch (verb) {
      case 'acquire':
      case 'queue':
      case 'share':
        if (status === REFUSED) return this.#holder(value);
        return status === IN_QUARANTINE ? this.#quarantine(value) : undefined;
      case 'inspect':
        return status === FOUND ? this.#lockState(value) : status === REFUSED ? this.#freeKey(value) : undefined;
      case 'raiseFence':
        return status === REFUSED ? this.#refusal(value) : undefined;
      case 'renew':
      case 'transfer':
      case 'release':
      case 'undo':
      case 'repair':
      case 'markDone':
      case 'renewShared':
      case 'unshare':
        return status === REFUSED && this.#integer(value) === 0 ? { status: 'no', token: 0 } : undefined;
      case 'isDone':
        if (status === IN_QUARANTINE) return this.#quarantine(value);
        if (status !== REFUSED && status !== FOUND) return undefined;
        return this.#withClock({ status: status === FOUND ? 'yes' : 'no', token: 0 }, value);
      case 'ping':
        return this.#withClock(this.#readiness(status), value);
      case 'leave':
      case 'announceWriter':
      case 'withdrawWriter':
        return undefined;
    }
  }

  #holder(value: unknown): NodeReply | undefined {
    if (!Array.isArray(value) || value.length !== 2) return undefined;
    const owner = toText(value[0]);
    const remainingMs = this.#integer(value[1]);
    if (owner === undefined || remainingMs === undefined || remainingMs < NO_EXPIRY) return undefined;
    return { status: 'no', token: 0, holder: { owner, remainingMs } };
  }

  #foundMarks(names: readonly string[], reply: unknown): NodeReply | undefined {
    if (!Array.isArray(reply) || reply.length !== 2 || this.#integer(reply[0]) !== FOUND) return undefined;
    const places: unknown = reply[1];
    if (!Array.isArray(places) || places.length === 0) return undefined;
    const marks = places.flatMap((place) => names[this.#integer(place) ?? -1] ?? []);
    return marks.length === places.length ? { status: 'no', token: 0, marks } : undefined;
  }

  #readiness(status: number | undefined): NodeReply | undefined {
    if (status === 0) return { status: 'yes', token: 0 };
    if (status !== -this.quarantineMs) return this.#quarantine(status);
    return { status: 'quarantined', remainingMs: this.quarantineMs, isPending: true };
  }

  #quarantine(value: unknown): NodeReply | undefined {
    const remainingMs = this.#integer(value);
    if (remainingMs === undefined || remainingMs <= 0 || remainingMs > this.quarantineMs) return undefined;
    return { status: 'quarantined', remainingMs };
  }

  /** Adds the time of the server, which the reply contains in µs. */
  #withClock(reply: NodeReply | undefined, value: unknown): NodeReply | undefined {
    const micros = this.#integer(value) ?? 0;
    return reply && micros > 0 ? { ...reply, serverMs: micros / 1000 } : undefined;
  }

  #refusal(value: unknown): NodeReply | undefined {
    const token = this.#integer(value);
    return token === undefined || token < 0 ? undefined : { status: 'no', token };
  }

  #freeKey(value: unknown): NodeReply | undefined {
    if (!Array.isArray(value) || value.length !== 2) return undefined;
    const reply = this.#refusal(value[0]);
    const done = parseLastDone(value[1]);
    return reply && done && { ...reply, ...done };
  }

  #lockState(value: unknown): NodeReply | undefined {
    if (!Array.isArray(value) || value.length !== 6) return undefined;
    const owner = toText(value[0]);
    const [remainingMs, token, waiters] = value.slice(1, 4).map((part) => this.#integer(part));
    const done = parseLastDone(value[4]);
    const readers = this.#integer(value[5]);
    if (owner === undefined || remainingMs === undefined || token === undefined || !done) return undefined;
    if (waiters === undefined || readers === undefined) return undefined;
    if (remainingMs < NO_EXPIRY || token < 0 || waiters < 0 || readers < 0) return undefined;
    const counts = { ...(waiters > 0 ? { waiters } : {}), ...(readers > 0 ? { readers } : {}) };
    return { status: 'yes', token, state: { owner, remainingMs, ...counts }, ...done };
  }

  #scriptError(reply: unknown): Failure | undefined {
    if (!Array.isArray(reply) || reply.length !== 2 || this.#integer(reply[0]) !== FAILED) return undefined;
    const message = toText(reply[1]);
    return message === undefined ? undefined : classify(message);
  }

  #integer(value: unknown): number | undefined {
    const isText = typeof value === 'string' && this.#numbersAreText && INTEGER.test(value);
    const number = isText ? Number(value) : value;
    return Number.isSafeInteger(number) ? (number as number) : undefined;
  }
}

/** Reads the name of the work that was done last, which is null if there is none. */
function parseLastDone(value: unknown): { readonly lastDone?: string } | undefined {
  if (value === null) return {};
  const lastDone = toText(value);
  return lastDone === undefined ? undefined : { lastDone };
}

/** Some clients return buffers. */
export function toText(value: unknown): string | undefined {
  return Buffer.isBuffer(value) ? value.toString() : typeof value === 'string' ? value : undefined;
}

/** Returns the failure for a reply that no lock script returns, and what to do. */
export function unexpectedReply(reply: unknown): Failure {
  if (toText(reply) === 'QUEUED') return IN_TRANSACTION;
  return {
    reason: `unexpected reply (${describe(reply)}) to a lock command: connect to Redis without a proxy that answers for it, and give the lock module a client of its own`,
  };
}

/** Describes a reply without its contents, which may be a secret of the application if a client mixes up replies. */
function describe(reply: unknown): string {
  const text = toText(reply);
  if (text !== undefined) return text === 'OK' ? text : `text of ${text.length} characters`;
  if (Array.isArray(reply)) return `list of ${reply.length}`;
  return typeof reply === 'object' && reply !== null ? 'object' : String(reply).slice(0, 24);
}

/** Stands before the owner of a lock that was released, but stays taken for its `minHold`. */
const RELEASED = 'released/';

export function toReleasedValue(owner: string): string {
  return RELEASED + owner;
}

/** Reads the value of a lock: its owner, and whether the owner has released it. */
export function parseOwner(value: string): { readonly owner: string; readonly released?: true } {
  return value.startsWith(RELEASED) ? { owner: value.slice(RELEASED.length), released: true } : { owner: value };
}
