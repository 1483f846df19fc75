import { withClockDrift } from '../../common/deadline.js';
import { LockOptionsError, LockUnavailableError } from '../../common/errors.js';
import type { Runtime } from '../../common/runtime.js';
import { tokenAfter } from '../lock-store.js';
import { describeConflict, PROTOCOL_VERSION } from '../protocol-version.js';
import { ApiError, CONFLICT, NOT_FOUND, type ApiClient } from './api-client.js';
import { fromLeaseObject, isHeld, leaseName, NAMESPACE_LABEL, toLeaseObject } from './lease-object.js';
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

/**
 * Reads and writes the `Lease` objects of an application, and remembers them.
 *
 * The API server never ends a lease. So a key is free when this process has seen the same version of its object for the
 * whole duration. The clocks of other processes don't matter.
 */
export class LeaseClient {
  readonly #known = new Map<string, KnownLease>();
  readonly #path: string;
  /** The highest token that this process has seen. All new ones are above it, also if an object was deleted. */
  #highestToken = 0;

  constructor(
    private readonly api: ApiClient,
    /** The Kubernetes namespace. */
    leaseNamespace: string,
    /** The `namespace` of the application. */
    private readonly namespace: string | undefined,
    private readonly runtime: Runtime,
  ) {
    this.#path = `/apis/coordination.k8s.io/v1/namespaces/${leaseNamespace}/leases`;
  }

  /** The path of all objects of the application, with a query. */
  get listPath(): string {
    return `${this.#path}?labelSelector=${encodeURIComponent(`${NAMESPACE_LABEL}=${this.namespace ?? ''}`)}`;
  }

  nameOf(key: string): string {
    return leaseName(key, this.namespace);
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

  /** Returns a token above all earlier ones of any key. */
  nextToken(): number {
    return tokenAfter(this.#highestToken, this.#wallMs);
  }

  async read(name: string, limitMs?: number): Promise<KnownLease | undefined> {
    const before = this.#known.get(name);
    const { status, body } = await this.api.request({ path: `${this.#path}/${name}` }, limitMs);
    if (status === NOT_FOUND) this.#onDeleted(name, before);
    else this.#onAnswer(fromLeaseObject(body as LeaseObject), before);
    return this.#known.get(name);
  }

  /** Creates the object, or replaces this version of it. Returns false if there is another version by now. */
  async write(lease: KeyLease, limitMs?: number): Promise<boolean> {
    const before = this.#known.get(lease.name);
    // Such an instance may have started after this one, or while the server was unreachable.
    const { protocol = PROTOCOL_VERSION } = before ?? {};
    const reason = protocol > PROTOCOL_VERSION ? this.#describeConflict(protocol) : undefined;
    if (reason !== undefined) {
      throw new LockUnavailableError(lease.key, [{ node: this.api.reachability.node, reason, permanent: true }]);
    }
    const body = toLeaseObject(lease, this.namespace, this.#wallMs);
    const { status, body: answer } = await this.api.request(
      lease.version
        ? { method: 'PUT', path: `${this.#path}/${lease.name}`, body }
        : { method: 'POST', path: this.#path, body },
      limitMs,
    );
    if (status === CONFLICT) return false;
    if (status === NOT_FOUND) throw new ApiError(status, answer); // There is no such namespace.
    this.#onAnswer(fromLeaseObject(answer as LeaseObject), before);
    return true;
  }

  /** Returns a page of all objects, also those of free keys. */
  async list(limit: number, cursor = ''): Promise<{ leases: readonly KeyLease[]; cursor: string | undefined }> {
    const before = new Map(this.#known);
    const path = `${this.listPath}&limit=${limit}&continue=${encodeURIComponent(cursor)}`;
    const { body } = await this.api.request({ path });
    const leases = (body.items as readonly LeaseObject[]).map(fromLeaseObject);
    for (const lease of leases) this.#onAnswer(lease, before.get(lease.name));
    return { leases, cursor: (body.metadata.continue as string) || undefined };
  }

  /** @throws LockOptionsError if the objects belong to instances that can't work together with this one. */
  async checkProtocol(): Promise<void> {
    let highest = 0;
    for (let cursor: string | undefined = ''; cursor !== undefined;) {
      const page = await this.list(PAGE_SIZE, cursor);
      for (const { protocol = 0 } of page.leases) highest = Math.max(highest, protocol);
      cursor = page.cursor;
    }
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
      const body = { kind: 'DeleteOptions', apiVersion: 'v1', preconditions: version };
      const answer = version && (await this.api.request({ method: 'DELETE', path: `${this.#path}/${name}`, body }));
      if (answer?.status !== CONFLICT) this.#onDeleted(name, lease);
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
    return describeConflict(protocol, `the leases with the label "${NAMESPACE_LABEL}=${this.namespace ?? ''}"`);
  }

  get #wallMs(): number {
    return this.runtime.clock.wall() + this.api.clock.correctionMs;
  }

  /**
   * Applies an answer. `before` is what was known when the request was sent. If that has changed since, the answer can be
   * older than the change. Otherwise, it is the latest version, also after a restore from a backup.
   */
  #onAnswer(lease: KeyLease, before: KnownLease | undefined): void {
    const known = this.#known.get(lease.name);
    if (known === before || !isEarlier(lease, known)) this.#update(lease);
  }

  /** Like `onAnswer`, for an object that does not exist. */
  #onDeleted(name: string, before: KnownLease | undefined): void {
    if (this.#known.get(name) === before) this.#remove(name);
  }

  #update(lease: KeyLease): void {
    const { clock, random } = this.runtime;
    const seenAt = clock.monotonic();
    const known = this.#known.get(lease.name);
    const isSame = known?.version?.resourceVersion === lease.version?.resourceVersion;
    const untilFreeMs = lease.durationMs > 0 ? withClockDrift(lease.durationMs) + SPREAD_MS * random.fraction() : 0;
    const endsAt = known && isSame ? known.endsAt : seenAt + untilFreeMs;
    this.#known.set(lease.name, { ...lease, endsAt, confirmedAt: seenAt });
    this.#highestToken = Math.max(this.#highestToken, lease.token);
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
