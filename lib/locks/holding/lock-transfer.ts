import { hash } from 'node:crypto';
import { SHORTEST_TTL_MS, toMs } from '../../common/duration.js';
import {
  describeFailures,
  formatEnd,
  LockOptionsError,
  LockTicketError,
  LockUnavailableError,
  toNodeFailures,
} from '../../common/errors.js';
import { parallelOption, toKeys } from '../../common/lock-key.js';
import { allTrue } from '../../common/promises.js';
import { quote } from '../../common/redact.js';
import type { Clock, Runtime } from '../../common/runtime.js';
import type { StoreWith } from '../../stores/capabilities.js';
import type { AcquireResult, LockStore } from '../../stores/lock-store.js';
import { ticketOwner } from '../../stores/support/owner.js';
import { isFailedAttempt, type Acquirer, type FailedAttempt } from '../acquiring/acquirer.js';
import { inBothSpellings, toSpellings } from '../key-spellings.js';
import type { HeldLock } from './held-lock.js';
import {
  optionsFor,
  toLockSettings,
  type LockSettings,
  type ResumeOptions,
  type TransferOptions,
} from '../lock.options.js';

/** What the next process needs to continue the lock. */
interface TicketContent {
  readonly key: string;
  /** The other key of the lock, if a template has encoded `key`. */
  readonly plainKey?: string | undefined;
  readonly fencingToken: number;
  /** The owner that has transferred the lock. */
  readonly holder: string;
  /** In ms since 1970, on the clock of the store. */
  readonly transferredAt: number;
  /** How long after that the ticket is valid. */
  readonly withinMs: number;
  /** How long after that `minHold` keeps the key locked. */
  readonly keepForMs: number;
  readonly once?: string | undefined;
  readonly rememberForMs: number;
  readonly secret: string;
}

/** Three names of the maximum length, with escapes and in base64. */
const LONGEST_TICKET = 15_000;
const TICKET = /^([\w-]+)\.([0-9a-f]{16})$/;
const HOLDER = /^[\w.-]{1,100}\/[\w-]{1,40}$/;

/**
 * A ticket is the content and a checksum. While the lock waits for the next process, its owner in the store ends with a
 * hash of the content. So a changed ticket fits no lock. Someone who reads the owner can't create the ticket, because
 * the content has a secret.
 */
function hashTicket(content: string): { readonly checksum: string; readonly id: string } {
  const digest = hash('sha256', content);
  return { checksum: digest.slice(0, 16), id: digest.slice(16, 48) };
}

/** `minHold` can keep the key locked after the ticket has expired. */
function lockedForMs({ withinMs, keepForMs }: TicketContent): number {
  return Math.max(withinMs, keepForMs);
}

/** Ends a lock, and returns the ticket for the next process. `Lock.transfer` describes the errors. */
export async function transferLock(
  store: StoreWith<'transfer'>,
  { clock, random }: Runtime,
  lock: HeldLock,
  { once, rememberForMs, aliases = [], spellings }: LockSettings,
  options: TransferOptions,
): Promise<string> {
  const { key, keys, owner: holder, owners, token: fencingToken } = lock;
  if (lock.lenders) {
    throw new LockOptionsError('transfer of lock', key, 'an open transaction or a route keeps it. Use another lock.');
  }
  const withinMs = toMs('within', options?.within, SHORTEST_TTL_MS);
  const option = parallelOption(lock);
  if ((spellings?.encoded ?? keys).length > 1 || option !== undefined) {
    const remedy = `it has ${option ?? 'several keys'}. Transfer a lock on a single key with a single holder.`;
    throw new LockOptionsError('transfer of lock', key, remedy);
  }
  if (lock.isReentered) {
    const remedy =
      'a call with `reentrant: true` still holds it. Await that call first. If its work has ended, transfer it earlier.';
    throw new LockOptionsError('transfer of lock', key, remedy);
  }
  // The ticket has only the name of `once`. A scheduled run must not start again, whatever the next process does.
  for (const alias of aliases) await lock.addMark(alias);
  lock.assertValid();
  let ticket = '';
  let failure: unknown = 'no answer in time';
  let isAwaited = true;
  await lock.releaseWith(async (keepForMs) => {
    const times = { transferredAt: storeTime(store, clock), withinMs, keepForMs: Math.ceil(keepForMs) };
    const work = { key, plainKey: keys[1], once, rememberForMs };
    const content: TicketContent = { ...work, fencingToken, holder, ...times, secret: random.id() };
    const text = Buffer.from(JSON.stringify(content)).toString('base64url');
    const { checksum, id } = hashTicket(text);
    const nextOwner = ticketOwner(holder, id);
    const grants = keys.map((each, index) => ({ key: each, owner: owners?.[index] ?? holder }));
    let isOwner = true;
    try {
      isOwner = await allTrue(
        grants.map((grant) => store.transfer(grant.key, grant.owner, nextOwner, lockedForMs(content))),
      );
      if (isOwner && isAwaited && !lock.loss) {
        ticket = `${text}.${checksum}`;
        return true;
      }
    } catch (error) {
      failure = error;
    }
    // Nobody gets the ticket, but some nodes can have either owner. A late transfer fails once the first is released.
    await Promise.allSettled(
      grants.flatMap((grant) =>
        [grant.owner, nextOwner].map((owner) => store.release(grant.key, owner, content.keepForMs || undefined)),
      ),
    );
    return isOwner;
  });
  isAwaited = false;
  if (ticket !== '') return ticket;
  if (lock.loss) throw lock.loss;
  const causes = toNodeFailures(failure);
  const message = `Lock ${quote(key)} could not be transferred, and is not held any more: ${describeFailures(causes)}`;
  throw new LockUnavailableError(key, causes, message);
}

/** A lock that waits for the process with its ticket. */
export class TransferredLock {
  readonly #content: TicketContent;
  readonly #owner: string;
  /** By key. */
  readonly #cleanups = new Map<string, Promise<unknown>>();

  /** @throws LockTicketError for an invalid ticket */
  constructor(
    ticket: string,
    private readonly store: StoreWith<'transfer'>,
    private readonly clock: Clock,
  ) {
    const [, text = '', checksum] = (isText(ticket, LONGEST_TICKET) && TICKET.exec(ticket)) || [];
    const expected = hashTicket(text);
    const content = checksum === expected.checksum ? parseContent(text) : undefined;
    if (!content) {
      const problem =
        'The ticket is invalid: it was changed or cut off. Pass the text that `lock.transfer()` returned.';
      throw new LockTicketError('invalid', problem);
    }
    this.#content = content;
    this.#owner = ticketOwner(content.holder, expected.id);
  }

  get key(): string {
    return this.#content.key;
  }

  /** Checks the options, and adds the settings that belong to the work and not to a process. */
  toSettings(options: ResumeOptions | undefined, defaults: LockSettings): LockSettings {
    const { key, plainKey, once, rememberForMs, keepForMs } = this.#content;
    const minHoldMs = Math.max(0, keepForMs - this.#elapsedMs);
    const settings = toLockSettings(options, defaults, optionsFor('resume'));
    const spellings = plainKey === undefined ? undefined : toSpellings(key, plainKey);
    return { ...settings, once, rememberForMs, minHoldMs, spellings };
  }

  /** Makes one attempt. Unlike an attempt to acquire a key, it needs a key that has the owner of the ticket. */
  async resume(acquirer: Acquirer, settings: LockSettings): Promise<HeldLock | FailedAttempt> {
    const { store } = this;
    const exchange: LockStore = {
      acquire: (key, owner, ttlMs) => this.#exchange(key, owner, ttlMs),
      renew: (...args) => store.renew(...args),
      release: (key, owner) => this.#undoExchange(key, owner),
      clockCorrection: () => store.clockCorrection?.() ?? 0,
    };
    const outcome = await acquirer.through(exchange).attempt(inBothSpellings([this.key], settings), settings);
    return isFailedAttempt(outcome) && outcome.kind === 'busy' ? { ...outcome, error: () => this.#refusal() } : outcome;
  }

  /** Ends a resumed lock that no caller has received, so that the ticket works again. */
  giveBack(lock: HeldLock): Promise<boolean> {
    return lock.releaseWith(() => allTrue(lock.keys.map((key) => this.#undoExchange(key, lock.owner))));
  }

  async #undoExchange(key: string, owner: string): Promise<boolean> {
    await this.#cleanups.get(key);
    const remainingMs = lockedForMs(this.#content) - this.#elapsedMs;
    return remainingMs > 0 ? this.store.transfer(key, owner, this.#owner, remainingMs) : this.store.release(key, owner);
  }

  async #exchange(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
    const { fencingToken, withinMs, keepForMs } = this.#content;
    if (keepForMs > withinMs && this.#elapsedMs >= withinMs) return { acquired: false };
    try {
      const acquired = await this.store.transfer(key, this.#owner, owner, ttlMs);
      // On a node that did not answer, the key can still have the owner of the ticket, or this one after a refusal.
      const cleanup = this.store.release(key, acquired ? this.#owner : owner).catch(() => undefined);
      this.#cleanups.set(key, cleanup);
      return acquired ? { acquired, fencingToken } : { acquired };
    } catch (error) {
      // Some nodes may have made the exchange. They undo it, so that the ticket still works.
      await this.#undoExchange(key, owner).catch(() => undefined);
      throw error;
    }
  }

  /** The time since the transfer. 0 if the clock of one of the processes is wrong, and shows an earlier time. */
  get #elapsedMs(): number {
    return Math.max(0, storeTime(this.store, this.clock) - this.#content.transferredAt);
  }

  #refusal(): LockTicketError {
    const { key, transferredAt, withinMs } = this.#content;
    const lock = `Lock ${quote(key)}`;
    if (this.#elapsedMs >= withinMs) {
      const problem = `${lock} was not resumed in time: its ticket has expired at ${formatEnd(transferredAt + withinMs)}.`;
      const remedy = 'Take a new lock. If this happens again, raise `within` of `lock.transfer()`.';
      return new LockTicketError('expired', `${problem} ${remedy}`);
    }
    const problem = `${lock} does not wait for this ticket: another call has already resumed it, it was released by force, the store has lost its data, or this process uses another store or \`namespace\`.`;
    return new LockTicketError('used', `${problem} Drop this work if another call does it. Otherwise take a new lock.`);
  }
}

function storeTime(store: LockStore, clock: Clock): number {
  return Math.floor(clock.wall() + (store.clockCorrection?.() ?? 0));
}

/** Everybody can calculate the checksum, so each value is checked. Returns undefined if one is invalid. */
function parseContent(text: string): TicketContent | undefined {
  try {
    const content = JSON.parse(Buffer.from(text, 'base64url').toString()) as TicketContent;
    const {
      key,
      plainKey = key,
      once = key,
      holder,
      fencingToken,
      transferredAt,
      withinMs,
      keepForMs,
      rememberForMs,
    } = content;
    toKeys([key, plainKey, once]);
    const numbers = [fencingToken, transferredAt, withinMs, keepForMs, rememberForMs];
    const isValid = isText(holder, LONGEST_TICKET) && HOLDER.test(holder) && numbers.every(isCount);
    return isValid ? content : undefined;
  } catch {
    return undefined;
  }
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && Number(value) >= 0;
}

function isText(value: unknown, maxLength: number): value is string {
  return typeof value === 'string' && value.length <= maxLength;
}
