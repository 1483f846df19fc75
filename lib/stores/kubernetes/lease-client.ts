import { withClockDrift } from '../../common/deadline.js';
import { LockOptionsError, LockUnavailableError } from '../../common/errors.js';
import { toNodeFailure } from '../../common/node-failure.js';
import type { Runtime } from '../../common/runtime.js';
import { isFromFuture } from '../../common/token-time.js';
import { tokenAfter } from '../lock-store.js';
import { describeConflict, PROTOCOL_VERSION } from '../support/protocol-version.js';
import { ROUNDING_MS, type ApiClient, type ApiResponse } from './api-client.js';
import { NOT_FOUND } from './api-error.js';
import { fromLeaseObject, hashedName, isHeld, labelValue, NAMESPACE_LABEL, toLeaseObject } from './lease-object.js';
import type { KeyLease, LeaseObject } from './lease-object.js';

/** A lock as this process knows it. Times are on the monotonic clock. */
export interface KnownLease extends KeyLease {
  /** When the key is free, unless the object changes. */
  readonly endsAt: number;
  /** When the server has last reported this version. */
  readonly confirmedAt: number;
}

/** Spreads the attempts of waiting processes, so that most of them see that another one got the key. */
export const SPREAD_MS = 50;
/** A holder renews its lock every third of the ttl, and the watch reports that. */
const TRUSTED_SHARE = 0.5;
const LONGEST_TRUST_MS = 15_000;
/** Tokens follow the clock, so the next token of a deleted key is higher unless clocks differ by more than this. */
const KEEP_UNUSED_MS = 3_600_000;
const PAGE_SIZE = 500;
/** How far the clocks of the API servers of a cluster may differ. */
const SERVER_SKEW_MS = 1000;

/**
 * Reads and writes the `Lease` objects of an application, and remembers them.
 *
 * The API server never ends a lease. So a key is free when this process has seen the same version of its object for the
 * whole duration. For versions from before its start, it asks the clock of the server how much of that has passed. The
 * wall clocks of clients don't matter, because they follow that of the server.
 */
export class LeaseClient {
  readonly #known = new Map<string, KnownLease>();
  /** Whether this process has read all objects. From then on, it sees each version when it is new. */
  #hasListed = false;
  /**
   * The highest token that this process has seen. All new ones are above it, also if an object was deleted. Tokens from
   * the future don't count, because they would move the tokens of all keys there.
   */
  #highestToken = 0;
  /** The tokens from the future, by the name of their object. They also outlast its deletion. */
  readonly #futureTokens = new Map<string, number>();

  constructor(
    private readonly api: ApiClient,
    /** The `namespace` of the application. */
    private readonly namespace: string | undefined,
    private readonly runtime: Runtime,
  ) {}

  get size(): number {
    return this.#known.size;
  }

  /** The path of all objects of the application, with a query. */
  get listPath(): string {
    return `${this.api.path}?labelSelector=${encodeURIComponent(`${NAMESPACE_LABEL}=${labelValue(this.namespace)}`)}`;
  }

  nameOf(key: string): string {
    return hashedName('lock', key, this.namespace);
  }

  /** Returns the last known version. */
  find(name: string): KnownLease | undefined {
    return this.#known.get(name);
  }

  /** How long the key stays taken if nothing changes, in ms. 0: it is free, or unknown. */
  remainingMs(name: string): number {
    const known = this.#known.get(name);
    if (!known) return 0;
    // This clock stops while the machine is suspended, so it never ends a lease too early.
    const leftMs = Math.ceil(known.endsAt - this.runtime.clock.monotonic());
    return Math.max(0, Math.min(leftMs, known.durationMs));
  }

  /** Whether the last report is so recent that the watch would have reported a change. */
  isCurrent(name: string): boolean {
    const { durationMs = 0, confirmedAt = 0 } = this.#known.get(name) ?? {};
    const trustedMs = Math.min(durationMs * TRUSTED_SHARE, LONGEST_TRUST_MS);
    return this.runtime.clock.monotonic() - confirmedAt < trustedMs;
  }

  /** Returns a token above all earlier ones of the object. */
  nextToken(name: string): number {
    const wallMs = this.#wallMs;
    // The clock can have been set back.
    if (isFromFuture(this.#highestToken, wallMs)) this.#highestToken = 0;
    const ownTokens = [this.#known.get(name)?.token ?? 0, this.#futureTokens.get(name) ?? 0];
    return tokenAfter(Math.max(this.#highestToken, ...ownTokens), wallMs);
  }

  async read(name: string, limitMs?: number): Promise<KnownLease | undefined> {
    const before = this.#known.get(name);
    const response = await this.api.request({ path: `${this.api.path}/${name}` }, limitMs);
    if (response.status === NOT_FOUND) this.#onDeleted(name, before);
    else this.#onAnswer(fromLeaseObject(response.body as LeaseObject), before, response);
    return this.#known.get(name);
  }

  /** Creates the object, or replaces this version of it. Returns false if there is another version by now. */
  async write(lease: KeyLease, limitMs?: number): Promise<boolean> {
    const before = this.#known.get(lease.name);
    // Such an instance may have started after this one, or while the server was unreachable.
    const { protocol = PROTOCOL_VERSION } = before ?? {};
    const reason = protocol > PROTOCOL_VERSION ? this.#describeConflict(protocol) : undefined;
    if (reason !== undefined) {
      throw new LockUnavailableError(lease.key, [
        toNodeFailure(this.api.reachability.node, { reason, kind: 'permanent' }),
      ]);
    }
    const answer = await this.api.write(toLeaseObject(lease, this.namespace, this.#wallMs), { limitMs });
    if (answer) this.#onAnswer(fromLeaseObject(answer), before);
    return answer !== undefined;
  }

  /** Rejects if the server would refuse to write the object for another reason than its version. */
  async dryRun(lease: KeyLease): Promise<void> {
    await this.api.write(toLeaseObject(lease, this.namespace, this.#wallMs), { isDryRun: true });
  }

  /** Returns a page of all objects, also those of free keys. */
  async list(
    limit: number,
    cursor = '',
  ): Promise<{ leases: readonly KeyLease[]; cursor: string | undefined; version: string }> {
    const before = new Map(this.#known);
    const path = `${this.listPath}&limit=${limit}&continue=${encodeURIComponent(cursor)}`;
    const response = await this.api.request({ path });
    const { items, metadata } = response.body;
    if (!Array.isArray(items) || (cursor && metadata.continue === cursor)) {
      throw new Error(`the response with status ${response.status} is not the requested list`);
    }
    const leases = (items as readonly LeaseObject[]).map(fromLeaseObject);
    // Later pages are from the time of the first one, so they can be older than what was known before the request.
    for (const lease of leases) this.#onAnswer(lease, cursor ? undefined : before.get(lease.name), response);
    return { leases, cursor: (metadata.continue as string) || undefined, version: metadata.resourceVersion as string };
  }

  /** Reads all objects. Returns the version from which a watch continues. */
  async readAll(): Promise<string> {
    const missing = new Map(this.#known);
    for (let page = await this.list(PAGE_SIZE); ; page = await this.list(PAGE_SIZE, page.cursor)) {
      for (const { name } of page.leases) missing.delete(name);
      if (page.cursor !== undefined) continue;
      for (const [name, before] of missing) this.#onDeleted(name, before);
      this.#hasListed = true;
      return page.version;
    }
  }

  /** @throws LockOptionsError if the known objects belong to instances that can't work together with this one. */
  checkProtocol(): void {
    let highest = 0;
    for (const { protocol = 0 } of this.#known.values()) highest = Math.max(highest, protocol);
    const conflict = highest > 0 ? this.#describeConflict(highest) : undefined;
    if (conflict !== undefined) throw new LockOptionsError('store', 'kubernetes', `${conflict}.`);
  }

  /** Deletes the objects of keys that nobody has locked for some time. */
  async deleteUnused(unusedForMs = KEEP_UNUSED_MS): Promise<void> {
    for (const lease of [...this.#known.values()]) {
      const { name, token, version, protocol = 0 } = lease;
      // This instance may misread the object of a much newer one as unused.
      if (protocol > PROTOCOL_VERSION + 1) continue;
      if (this.remainingMs(name) > 0 || token > (this.#wallMs - unusedForMs) * 1000) continue;
      // Another process may lock the key in this moment. Then it has a new version.
      if (!version || (await this.api.delete({ name, ...version }))) this.#onDeleted(name, lease);
    }
  }

  /** Applies a change that the watch has reported. Returns it, unless it is already known that there is a later one. */
  apply(object: LeaseObject, isDeleted: boolean): KeyLease | undefined {
    const lease = fromLeaseObject(object);
    const known = this.#known.get(lease.name);
    // Answers can be faster than the watch.
    if (isEarlier(lease, known)) return undefined;
    if (isDeleted) this.#remove(lease.name);
    else this.#update(lease);
    return lease;
  }

  #describeConflict(protocol: number): string | undefined {
    return describeConflict(protocol, `the leases with the label "${NAMESPACE_LABEL}=${labelValue(this.namespace)}"`);
  }

  get #wallMs(): number {
    return this.runtime.clock.wall() + this.api.clock.correctionMs;
  }

  /**
   * Applies an answer. `before` is what was known when the request was sent. If that has changed since, the answer can be
   * older than the change. Otherwise, it is the latest version, also after a restore from a backup.
   */
  #onAnswer(lease: KeyLease, before: KnownLease | undefined, response?: ApiResponse): void {
    const known = this.#known.get(lease.name);
    const ageMs = response && !known && !this.#hasListed ? leastAgeMs(lease, response) : 0;
    if (known === before || !isEarlier(lease, known)) this.#update(lease, ageMs);
  }

  /** Like `onAnswer`, for an object that does not exist. */
  #onDeleted(name: string, before: KnownLease | undefined): void {
    if (this.#known.get(name) === before) this.#remove(name);
  }

  #update(lease: KeyLease, ageMs = 0): void {
    const { clock, random } = this.runtime;
    const seenAt = clock.monotonic();
    const known = this.#known.get(lease.name);
    const isSame = known?.version?.resourceVersion === lease.version?.resourceVersion;
    const untilFreeMs = lease.durationMs > 0 ? withClockDrift(lease.durationMs) + SPREAD_MS * random.fraction() : 0;
    const endsAt = known && isSame ? known.endsAt : seenAt - ageMs + untilFreeMs;
    this.#known.set(lease.name, { ...lease, endsAt, confirmedAt: seenAt });
    this.#rememberToken(lease);
  }

  #rememberToken({ name, token }: KeyLease): void {
    const highest = Math.max(token, this.#futureTokens.get(name) ?? 0);
    if (isFromFuture(highest, this.#wallMs)) return void this.#futureTokens.set(name, highest);
    this.#futureTokens.delete(name);
    this.#highestToken = Math.max(this.#highestToken, highest);
  }

  /**
   * Must be called when the object does not exist. If somebody has deleted it while the key was taken, its holder may not
   * know that yet. So the key stays taken until the lease would have ended.
   */
  #remove(name: string): void {
    const known = this.#known.get(name);
    if (this.remainingMs(name) === 0) this.#known.delete(name);
    else this.#known.set(name, { ...known!, version: undefined, confirmedAt: this.runtime.clock.monotonic() });
  }
}

/** Whether a version is certainly older than the known one. */
function isEarlier(lease: KeyLease, known: KeyLease | undefined): boolean {
  if (!known || lease.token > known.token) return false;
  return lease.token < known.token || (isHeld(lease) && !isHeld(known));
}

/** Returns how long ago the version was written at least. Its holder counts the ttl from before that. */
function leastAgeMs({ writtenAt }: KeyLease, { serverMs, hasServerTime }: ApiResponse): number {
  if (writtenAt === undefined || !hasServerTime) return 0;
  return Math.max(0, serverMs - writtenAt - ROUNDING_MS - SERVER_SKEW_MS);
}
