import { DeadlineTimer } from '../../../common/deadline-timer.js';
import type { Failure } from '../../../common/failure.js';
import { withTimeout } from '../../../common/promises.js';
import { runInBackground, type Timers } from '../../../common/runtime.js';
import { keyPrefixOf, type RedisClient } from '../redis-client.js';
import { followMovedSlots, slotOf } from '../replicas/cluster-slots.js';
import type { WitnessSettings } from './data-witness.js';
import { lockName } from './key-names.js';
import { asksForGrant, missesLock, reliesOnData } from './lock-node.js';
import type { LockNode, NodeReply, NodeRequest, ReplyHandler } from './lock-node.js';
import { ShardSurvey, type Primary } from './shard-survey.js';

/** A server process that is or was the primary of these slots. */
interface Shard extends Primary {
  /** Whether it has replaced a process whose locks it may lack. */
  readonly mayLackWrites: boolean;
  /** One quarantine after any instance has first met it, on the monotonic clock. */
  readonly newUntil: number;
}

/** Limits the surveys that no reply waits for. */
const RECHECK_INTERVAL_MS = 1000;
const NOT_COMPARED: Failure = { reason: 'the primary of this key is new, and could not be checked for lost locks' };

/**
 * Pauses the shard of a Cluster whose primary has restarted or was replaced.
 *
 * A lock script can't read a marker in another slot. So its reply names the server process, and a reply of an unknown
 * process waits until the primaries are surveyed. A new process that serves the slots of one that is gone may lack its
 * locks. If the earlier process is still a primary, the slots have only moved. The store undoes a grant in a pause.
 */
export class ShardWitness {
  /** By the run id of the process. */
  readonly #shards = new Map<string, Shard>();
  /** The primaries that had no slots at the last survey. One gets requests while its first slot moves to it. */
  readonly #importers = new Set<string>();
  /** The shards whose pause the log has reported, until it has reported the end. */
  readonly #paused = new Map<string, Shard>();
  readonly #survey: ShardSurvey;
  readonly #timer: DeadlineTimer;
  #running: Promise<unknown> = Promise.resolve();
  /** The survey that follows the running one. */
  #next: Promise<ReadonlySet<number>> | undefined;
  #surveyedAt = Number.NEGATIVE_INFINITY;
  #isClosed = false;

  constructor(
    private readonly client: RedisClient,
    private readonly settings: WitnessSettings & { readonly timeoutMs: number },
    private readonly timers: Timers,
    private readonly onPauseEnd: () => void,
  ) {
    this.#survey = new ShardSurvey(client, settings, timers);
    this.#timer = new DeadlineTimer({ clock: settings.clock, timers }, () => this.#reportEnds());
  }

  connected(): void {
    void this.#surveyAgain();
  }

  async whenChecked(): Promise<void> {
    await this.#running;
  }

  close(): void {
    this.#isClosed = true;
    this.#timer.cancel();
  }

  /** Returns a handler that replaces the replies of a paused shard. */
  guard(request: NodeRequest, handler: ReplyHandler): ReplyHandler {
    const onReply = (node: LockNode, reply: NodeReply): void => {
      const { runId } = reply;
      if (missesLock(request, reply)) this.#recheck();
      if (request.verb === 'ping') return handler.onReply(node, this.#toPause([...this.#paused.values()]) ?? reply);
      // In a pause, a busy key may only have an attempt that is being undone.
      if (!runId || !(asksForGrant(request) || reliesOnData(request, reply))) return handler.onReply(node, reply);
      const deliver = (): void => handler.onReply(node, this.#findPause(request.key, runId) ?? reply);
      if (this.#shards.has(runId) || this.#importers.has(runId)) return deliver();
      void this.#meet(runId, request.key).then((isKnown) =>
        isKnown ? deliver() : handler.onFailure(node, NOT_COMPARED),
      );
    };
    return {
      onReply,
      onFailure: (node, failure) => handler.onFailure(node, failure),
      onLateReply: (node, reply) => handler.onLateReply(node, reply),
    };
  }

  #findPause(key: string, runId: string): NodeReply | undefined {
    const own = this.#shards.get(runId);
    // An instance that has known its predecessor may still start the pause of a new process.
    if (own && !own.mayLackWrites && this.#now < own.newUntil) this.#recheck();
    if (this.#paused.size === 0) return undefined;
    const slot = this.#slotOf(key);
    return this.#toPause([...this.#paused.values()].filter((shard) => shard.runId === runId || shard.slots.has(slot)));
  }

  #toPause(shards: readonly Shard[]): NodeReply | undefined {
    const remainingMs = Math.ceil(Math.max(...shards.map(({ newUntil }) => newUntil)) - this.#now);
    return remainingMs > 0 ? { status: 'quarantined', remainingMs } : undefined;
  }

  /** Returns whether a survey could tell what an unknown process has to do with the key. */
  async #meet(runId: string, key: string): Promise<boolean> {
    const surveyedSlots = await this.#surveyAgain();
    if (this.#shards.has(runId)) return true;
    if (!surveyedSlots.has(this.#slotOf(key))) return false;
    this.#importers.add(runId);
    return true;
  }

  #recheck(): void {
    if (this.#now >= this.#surveyedAt + RECHECK_INTERVAL_MS) void this.#surveyAgain();
  }

  /** Resolves after a survey that has begun after this call, with the slots whose primaries have answered. */
  #surveyAgain(): Promise<ReadonlySet<number>> {
    this.#surveyedAt = this.#now;
    this.#next ??= runInBackground(async () => {
      await this.#running;
      this.#next = undefined;
      return this.#compare().catch(() => new Set<number>());
    });
    return (this.#running = this.#next);
  }

  async #compare(): Promise<ReadonlySet<number>> {
    const { client, settings, timers } = this;
    if (this.#isClosed || client.status !== 'ready') return new Set();
    let primaries = await this.#survey.readPrimaries();
    if (this.#shards.size > 0 && primaries.some(({ runId }) => !this.#shards.has(runId))) {
      // After a redirection, the client knows only some of the slots of a new primary.
      await followMovedSlots(client, settings.timeoutMs, timers).catch(() => undefined);
      primaries = await this.#survey.readPrimaries();
    }
    const alive = new Set(primaries.map(({ runId }) => runId));
    const gone = [...this.#shards.values()].filter(({ runId }) => !alive.has(runId));
    const results = await Promise.allSettled(
      primaries
        .filter(({ slots }) => slots.size > 0)
        .map((primary) => withTimeout(this.#toShard(primary, gone), settings.timeoutMs, timers)),
    );
    const shards = results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []));
    const surveyedSlots = new Set(shards.flatMap(({ slots }) => [...slots]));
    this.#importers.clear();
    for (const shard of gone) {
      const slots = shard.slots.difference(surveyedSlots);
      if (slots.size > 0) this.#shards.set(shard.runId, { ...shard, slots });
      else this.#shards.delete(shard.runId);
    }
    for (const shard of shards) this.#learn(shard);
    return surveyedSlots;
  }

  async #toShard(primary: Primary, gone: readonly Shard[]): Promise<Shard> {
    const known = this.#shards.get(primary.runId);
    const predecessor = known ? undefined : gone.find(({ slots }) => !slots.isDisjointFrom(primary.slots));
    const hasRestarted = !primary.isPromoted && predecessor?.address === primary.address;
    const hasEachWrite = primary.isPromoted
      ? this.settings.waitsForReplicas
      : hasRestarted && primary.durability !== undefined && primary.durability === predecessor?.durability;
    const { quarantineMs } = this.settings;
    const knownAgeMs = known ? this.#now - known.newUntil + quarantineMs : 0;
    const { mayLackWrites, ageMs } = await this.#survey.compareMarker(primary, {
      mayLackWrites: known?.mayLackWrites ?? (predecessor !== undefined && !hasEachWrite),
      // The earlier process at the same address has renewed no lock since this one has started.
      ageMs: hasRestarted ? primary.uptimeMs : knownAgeMs,
    });
    return { ...primary, mayLackWrites, newUntil: this.#now + quarantineMs - ageMs };
  }

  #learn(shard: Shard): void {
    const { name, log, readOnly } = this.settings;
    const { runId, address, mayLackWrites, newUntil } = shard;
    const isNews = mayLackWrites && !this.#shards.get(runId)?.mayLackWrites;
    this.#shards.set(runId, shard);
    const remainingMs = newUntil - this.#now;
    if (!isNews || this.#isClosed) return;
    if (!readOnly) log.shardLost(name, address, remainingMs);
    if (remainingMs <= 0) return;
    this.#paused.set(runId, shard);
    this.#timer.schedule(newUntil);
  }

  #reportEnds(): void {
    for (const { runId, address, newUntil } of this.#paused.values()) {
      if (newUntil > this.#now) {
        this.#timer.schedule(newUntil);
        continue;
      }
      this.#paused.delete(runId);
      this.settings.log.ended(this.settings.name, address);
      this.onPauseEnd();
    }
  }

  #slotOf(key: string): number {
    return slotOf(keyPrefixOf(this.client) + lockName(key, this.settings.root));
  }

  get #now(): number {
    return this.settings.clock.monotonic();
  }
}
