import { expect } from '@jest/globals';
import { LockUnavailableError } from '../../../../lib/common/errors.js';
import { createFailover } from '../../../../lib/stores/failover/connect-failover.js';
import type { FailoverCoordinator } from '../../../../lib/stores/failover/failover-coordinator.js';
import type { FailoverLease } from '../../../../lib/stores/failover/failover-lease.js';
import type {
  FailoverRecord,
  InstanceReport,
  FallbackStore,
  PrimaryStore,
} from '../../../../lib/stores/fallback-store.js';
import { toFailoverSettings, type FailoverOptions } from '../../../../lib/stores/failover/failover.options.js';
import type { FailoverStore } from '../../../../lib/stores/failover/failover.store.js';
import type { RedisHealth } from '../../../../lib/stores/failover/redis-health.js';
import type { AcquireResult, FailoverState } from '../../../../lib/stores/lock-store.js';
import { MemoryStore } from '../../../../lib/stores/memory.store.js';
import { ManualRuntime } from '../../../../lib/testing/manual-runtime.js';

export const LEASE_MS = 6000;
export const TTL_MS = 30_000;
const FAR = Number.MAX_SAFE_INTEGER;

/** Redis, in memory. While it is `down`, every request fails. */
export class PrimaryStandIn extends MemoryStore implements PrimaryStore {
  down = false;
  floor = 0;
  /** Replies to `acquire` wait for this promise. */
  gate: Promise<void> | undefined;

  override async acquire(key: string, owner: string, ttlMs: number): Promise<AcquireResult> {
    if (this.down) throw new Error('Redis is down');
    const { floor } = this;
    const result = await super.acquire(key, owner, ttlMs);
    await this.gate;
    if (!result.acquired || result.fencingToken > floor) return result;
    await super.raiseFence(key, owner, floor + 1);
    return { acquired: true, fencingToken: floor + 1 };
  }

  override async renew(...args: Parameters<MemoryStore['renew']>): Promise<boolean> {
    if (this.down) throw new Error('Redis is down');
    return super.renew(...args);
  }

  override async release(...args: Parameters<MemoryStore['release']>): Promise<boolean> {
    if (this.down) throw new Error('Redis is down');
    return super.release(...args);
  }

  override async markDone(...args: Parameters<MemoryStore['markDone']>): Promise<boolean> {
    if (this.down) throw new Error('Redis is down');
    return super.markDone(...args);
  }

  override async isDone(...args: Parameters<MemoryStore['isDone']>): Promise<boolean> {
    if (this.down) throw new Error('Redis is down');
    return super.isDone(...args);
  }

  proposeAbove(fencingToken: number): void {
    this.floor = fencingToken;
  }
}

/** PostgreSQL, in memory. The test sets the failover state, and operations that need another state are refused as on a server. */
export class FallbackStandIn extends MemoryStore implements FallbackStore {
  row: FailoverRecord = {
    state: 'REDIS',
    epoch: 1,
    reason: 'nothing has happened yet',
    leaseMs: LEASE_MS,
    ttlMs: TTL_MS,
    tokenFloor: 0,
    tokenLead: 0,
    tokenCeiling: FAR,
    instances: { all: 1, down: 0, up: 0 },
  };
  /** While this is set, the failover state and completed work can't be read. */
  downReason: string | undefined;
  readonly reports: InstanceReport[] = [];
  readonly transitions: string[] = [];
  /** Whether the next confirmation is the last one. */
  otherInstancesAreDrained = false;
  readonly confirmations: string[] = [];
  readonly signedOff: string[] = [];
  notify: () => void = () => undefined;
  /** The keys that only this store has. */
  readonly postgresOnly = new Set<string>();
  /** Migrations wait for this promise. */
  gate: Promise<void> | undefined;
  /** Work whose lock was on Redis. */
  readonly #remembered = new Set<string>();
  #lost: (() => void) | undefined;

  changeTo(state: FailoverState, reason = `to ${state}`): void {
    this.row = { ...this.row, state, epoch: this.row.epoch + 1, reason };
  }

  async sendReport(report: InstanceReport): Promise<FailoverRecord> {
    if (this.downReason !== undefined) throw new Error(this.downReason);
    this.reports.push(report);
    const { leaseMs, ttlMs } = this.row;
    this.row = { ...this.row, leaseMs: Math.max(leaseMs, report.leaseMs), ttlMs: Math.max(ttlMs, report.ttlMs) };
    return this.row;
  }

  async changeState(epoch: number, to: FailoverState, reason: string): Promise<FailoverRecord> {
    this.transitions.push(to);
    if (epoch === this.row.epoch && !(to === 'REDIS' && this.postgresOnly.size > 0)) this.changeTo(to, reason);
    return this.row;
  }

  async confirmDrained(epoch: number, instance: string): Promise<FailoverRecord> {
    this.confirmations.push(instance);
    if (epoch === this.row.epoch && this.otherInstancesAreDrained) this.changeTo('POSTGRES');
    return this.row;
  }

  async signOff(instance: string): Promise<void> {
    this.signedOff.push(instance);
  }

  onStateChange(listener: () => void): void {
    this.notify = listener;
  }

  async acquireInState(
    state: 'POSTGRES' | 'BOTH',
    key: string,
    owner: string,
    ttlMs: number,
  ): Promise<AcquireResult | undefined> {
    if (this.row.state !== state) return undefined;
    const result = await this.acquire(key, owner, ttlMs);
    if (result.acquired && state === 'POSTGRES') this.postgresOnly.add(key);
    return result;
  }

  async migrate(epoch: number, key: string, owner: string, ttlMs: number): Promise<boolean | undefined> {
    await this.gate;
    if (this.row.state !== 'DRAINING' || this.row.epoch !== epoch) return undefined;
    const isOwner = (await this.renew(key, owner, ttlMs)) || (await this.acquire(key, owner, ttlMs)).acquired;
    if (isOwner) this.postgresOnly.add(key);
    return isOwner;
  }

  async reserve(epoch: number, key: string, owner: string, ttlMs: number): Promise<boolean | undefined> {
    if (this.row.state !== 'DRAINING' || this.row.epoch !== epoch) return undefined;
    return (await this.renew(key, owner, ttlMs)) || (await this.acquire(key, owner, ttlMs)).acquired;
  }

  async copyMinHold(key: string, owner: string, _fencingToken: number, keepForMs: number): Promise<void> {
    await this.acquire(key, owner, keepForMs);
    await this.release(key, owner, keepForMs);
  }

  async renewAs(key: string, owner: string, ttlMs: number, postgresOnly: boolean): Promise<boolean | undefined> {
    if (postgresOnly && this.row.state !== 'POSTGRES') return undefined;
    if (!(await this.renew(key, owner, ttlMs))) return false;
    if (postgresOnly) this.postgresOnly.add(key);
    else this.postgresOnly.delete(key);
    return true;
  }

  override async release(key: string, owner: string, keepForMs?: number): Promise<boolean> {
    this.postgresOnly.delete(key);
    return super.release(key, owner, keepForMs);
  }

  override async isDone(key: string, work: string): Promise<boolean> {
    if (this.downReason !== undefined) throw new Error(this.downReason);
    return this.#remembered.has(`${work} under ${key}`) || super.isDone(key, work);
  }

  async rememberDone(key: string, work: string): Promise<void> {
    if (this.downReason !== undefined) throw new Error(this.downReason);
    this.#remembered.add(`${work} under ${key}`);
  }

  onLoss(_key: string, _owner: string, lost: () => void): () => void {
    this.#lost = lost;
    return () => (this.#lost = undefined);
  }

  breakConnection(): void {
    this.#lost?.();
  }
}

/** One instance with both stores and a manual clock. */
export class FailoverSetup {
  readonly log: string[] = [];
  readonly health: RedisHealth;
  readonly lease: FailoverLease;
  readonly coordinator: FailoverCoordinator;
  readonly store: FailoverStore;

  constructor(
    options: FailoverOptions = {},
    readonly runtime = new ManualRuntime(Date.UTC(2030, 0)),
    readonly redis = new PrimaryStandIn(runtime),
    readonly postgres = new FallbackStandIn(runtime),
  ) {
    const settings = toFailoverSettings(options);
    const log = (line: string): void => void this.log.push(line);
    const failover = createFailover(redis, postgres, { instance: 'pod', ttlMs: TTL_MS, settings, runtime, log });
    ({ health: this.health, coordinator: this.coordinator, store: this.store } = failover);
    this.lease = this.coordinator.lease;
  }

  static async start(options?: FailoverOptions): Promise<FailoverSetup> {
    const setup = new FailoverSetup(options);
    await setup.coordinator.start();
    return setup;
  }

  /** Changes the failover state, and lets this instance read it. */
  async changeTo(state: FailoverState): Promise<void> {
    this.postgres.changeTo(state);
    await this.coordinator.refresh();
  }
}

export function tokenOf(result: AcquireResult): number {
  if (!result.acquired) throw new Error('refused');
  return result.fencingToken;
}

export async function unavailableMessage(result: Promise<unknown>): Promise<string> {
  const error: unknown = await result.then(
    () => undefined,
    (reason: unknown) => reason,
  );
  expect(error).toBeInstanceOf(LockUnavailableError);
  return (error as LockUnavailableError).fullMessage;
}
