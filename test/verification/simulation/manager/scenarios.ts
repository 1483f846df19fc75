import { validityMs } from '../../../../lib/common/deadline.js';
import type { LockLostError } from '../../../../lib/common/errors.js';
import type { Runtime } from '../../../../lib/common/runtime.js';
import { Lock } from '../../../../lib/locks/lock.js';
import type { TransferOptions } from '../../../../lib/locks/lock.options.js';
import type { LockNode, NodeRequest, ReplyHandler } from '../../../../lib/stores/redis/node/lock-node.js';
import type { Mutated } from '../campaign.js';
import type { SimulatedProcess } from '../simulated-process.js';
import type { ModelNode } from '../tokens/model-node.js';
import {
  CounterNode,
  EndlessMinHoldNode,
  FirstReleaseNode,
  UnwrittenTokenNode,
  LateMarkNode,
  NewestReaderNode,
  RecreatingRenewalNode,
  UncheckedPickupNode,
  UncheckedReleaseNode,
  UncheckedTransferNode,
} from '../tokens/mutations.js';
import { AnonymousNode } from './forgetful-redis.js';
import type { NodeConnection } from './node-connection.js';

/** A lock as its holder uses it. `onRenewed` is called after each renewal. */
export interface UsedLock {
  readonly lock: Lock;
  onRenewed(): void;
}

/** The parts of an instance that a mutation replaces. */
export interface Mutation {
  readonly Node?: typeof ModelNode;
  readonly quarantine?: false;
  /** `false`: no node restarts without data. */
  readonly dataLoss?: false;
  /** One Redis with default options is flushed, restarts with or without old data, or is replaced by a replica. */
  readonly forgets?: true;
  /** Most jobs do named work with the option `once`. */
  readonly once?: true;
  /** Most jobs use the option `slots`, with different numbers. */
  readonly slots?: true;
  /** Most jobs use `mode: 'shared'`. */
  readonly shared?: true;
  /** Many jobs transfer their lock, and any instance resumes it. */
  readonly transfers?: true;
  /** Many jobs wait for one key, and hold it briefly, so that instances take turns. */
  readonly hotKey?: true;
  /** Each instance holds locks on several keys beside other locks, for longer than their ttl, so renewals form batches. */
  readonly severalKeys?: true;
  /** Jobs make several calls at once, and take time without yielding, under their locks and after them. */
  readonly computes?: true;
  /** Other calls can compute between the look at the lease and the work. */
  readonly yieldsBeforeWork?: true;
  /** Some locks have 20 times the default ttl, and `minHold` can exceed that. */
  readonly longTtl?: true;
  /** Instances don't run jobs, but elect a leader. */
  readonly leader?: true;
  /** About half of the instances receive their messages from a replica. */
  readonly replicas?: true;
  /** When the holder wrongly marks its work as done. */
  readonly marksWork?: 'at the grant' | 'after a failure';
  /** A call that finds its work done tells all waiting calls of its process that theirs is. */
  readonly tellsOtherWork?: true;
  readonly useLock?: (lock: Lock, ttlMs: number, process: SimulatedProcess) => UsedLock;
  readonly runtime?: (process: SimulatedProcess) => Runtime;
  readonly connection?: (connection: NodeConnection) => LockNode;
}

export interface Scenario extends Mutation {
  /** Replaces the number of its campaign. */
  readonly minGrantsPerRun?: number;
  readonly name: string;
  /** Default: one or three nodes, depending on the seed. */
  readonly nodes?: number;
  /** The number of runs in `npm run test:release`. A mutation has to be detected within them. 0: too rare for a test. */
  readonly runs: number;
}

/** The correct code. No run may violate an invariant. */
export const SCENARIOS: readonly Scenario[] = [
  { name: 'manager on one Redis', nodes: 1, runs: 400 },
  { name: 'manager on one Redis that forgets', nodes: 1, runs: 400, forgets: true },
  { name: 'manager with once on one Redis that forgets', nodes: 1, runs: 100, forgets: true, once: true },
  // A leader keeps its grant, and the pauses take much of a run.
  {
    name: 'manager with a leader on one Redis that forgets',
    nodes: 1,
    runs: 100,
    forgets: true,
    leader: true,
    minGrantsPerRun: 1,
  },
  { name: 'manager on three nodes', nodes: 3, runs: 100 },
  { name: 'manager on five nodes', nodes: 5, runs: 50 },
  { name: 'manager with turns at a hot key on three nodes', nodes: 3, runs: 100, hotKey: true },
  { name: 'manager with claims at a hot key on one Redis', nodes: 1, runs: 100, hotKey: true },
  { name: 'manager with work that computes', runs: 100, computes: true },
  { name: 'manager with work that computes at a hot key', runs: 100, computes: true, hotKey: true },
  { name: 'manager with work that computes, and once', runs: 50, computes: true, once: true },
  { name: 'manager with work that computes, and slots', runs: 50, computes: true, slots: true },
  { name: 'manager with work that computes, and readers', runs: 50, computes: true, shared: true },
  { name: 'manager with a long ttl and a longer minHold', runs: 100, longTtl: true },
  { name: 'manager with several keys beside other locks on one Redis', nodes: 1, runs: 100, severalKeys: true },
  { name: 'manager with several keys beside other locks on three nodes', nodes: 3, runs: 50, severalKeys: true },
  { name: 'manager with once on one Redis', nodes: 1, runs: 200, once: true },
  { name: 'manager with once on three nodes', nodes: 3, runs: 100, once: true },
  { name: 'manager with once at a hot key', runs: 100, once: true, hotKey: true },
  { name: 'manager with slots on one Redis', nodes: 1, runs: 200, slots: true },
  { name: 'manager with slots on three nodes', nodes: 3, runs: 100, slots: true },
  { name: 'manager with readers on one Redis', nodes: 1, runs: 200, shared: true },
  { name: 'manager with readers on three nodes', nodes: 3, runs: 100, shared: true },
  { name: 'manager with transfers on one Redis', nodes: 1, runs: 200, transfers: true },
  { name: 'manager with transfers on three nodes', nodes: 3, runs: 100, transfers: true },
  { name: 'manager with a leader on one Redis', nodes: 1, runs: 200, leader: true },
  { name: 'manager with a leader on three nodes', nodes: 3, runs: 100, leader: true },
  { name: 'manager with subscribers on a replica', nodes: 1, runs: 100, replicas: true },
  { name: 'manager with slots and subscribers on a replica', nodes: 1, runs: 50, slots: true, replicas: true },
  { name: 'manager with readers and subscribers on a replica', nodes: 1, runs: 50, shared: true, replicas: true },
  // The first mutation extends this node. It shows that the mutation doesn't fail because of the counter.
  { name: 'manager, tokens from a counter, without data loss', nodes: 3, runs: 40, dataLoss: false, Node: CounterNode },
];

/** Calculates the lease from the reply to a renewal, instead of from before its request. */
class LeaseFromReply extends Lock implements UsedLock {
  readonly lock = this;
  readonly key: string;
  readonly keys: readonly string[];
  #repliedAt: number;
  #isReleased = false;

  constructor(
    private readonly inner: Lock,
    private readonly ttlMs: number,
    private readonly process: SimulatedProcess,
  ) {
    super();
    this.key = inner.key;
    this.keys = inner.keys;
    this.#repliedAt = process.clock.monotonic();
  }

  get fencingToken(): number {
    return this.inner.fencingToken;
  }

  override get slots(): number | undefined {
    return this.inner.slots;
  }

  override get mode(): 'exclusive' | 'shared' {
    return this.inner.mode;
  }

  get remaining(): number {
    const correct = this.inner.remaining;
    if (this.#isReleased || (this.loss && this.loss.reason !== 'expired')) return 0;
    return Math.max(correct, this.#repliedAt + validityMs(this.ttlMs) - this.process.clock.monotonic(), 0);
  }

  get held(): boolean {
    return this.remaining > 0;
  }

  get loss(): LockLostError | undefined {
    return this.inner.loss;
  }

  get signal(): AbortSignal {
    return this.inner.signal;
  }

  assertHeld(): void {
    this.inner.assertHeld();
  }

  renew(): Promise<void> {
    return this.inner.renew();
  }

  transfer(options: TransferOptions): Promise<string> {
    return this.inner.transfer(options);
  }

  complete(): Promise<void> {
    return this.inner.complete();
  }

  release(): Promise<boolean> {
    this.#isReleased = true;
    return this.inner.release();
  }

  onRenewed(): void {
    this.#repliedAt = this.process.clock.monotonic();
  }
}

function withLateTimers({ clock, random, timers }: SimulatedProcess): Runtime {
  return { clock, random, timers: { start: (callback, delayMs) => timers.start(callback, delayMs * 1.5 + 20) } };
}

/** One of 50 timers never fires. */
function withLostTimers({ clock, random, timers }: SimulatedProcess): Runtime {
  const ignore = (): void => undefined;
  return {
    clock,
    random,
    timers: { start: (callback, delayMs) => timers.start(random.fraction() < 0.02 ? ignore : callback, delayMs) },
  };
}

function withMethod<K extends 'onRelease' | 'send'>(
  connection: NodeConnection,
  method: K,
  replacement: NodeConnection[K],
): LockNode {
  return new Proxy(connection, {
    get: (target, name) => {
      if (name === method) return replacement;
      const value = Reflect.get(target, name) as unknown;
      return typeof value === 'function' ? (value.bind(target) as unknown) : value;
    },
  });
}

/** Ignores calls that remove a listener for releases. */
function withLeakedListeners(connection: NodeConnection): LockNode {
  return withMethod(connection, 'onRelease', (...args) => {
    connection.onRelease(...args);
    return () => undefined;
  });
}

/** Counts a node that failed to mark work as done as if it had confirmed the mark. */
function withUnconfirmedMarks(connection: NodeConnection, writesMarks: (request: NodeRequest) => boolean): LockNode {
  return withMethod(connection, 'send', (request, timeoutMs, handler, skipIfDown) => {
    const confirming: ReplyHandler = {
      onReply: (node, reply) => handler.onReply(node, reply),
      onFailure: (node) => handler.onReply(node, { status: 'yes', token: 0 }),
      onLateReply: (node, reply) => handler.onLateReply(node, reply),
    };
    connection.send(request, timeoutMs, writesMarks(request) ? confirming : handler, skipIfDown);
  });
}

/** The code with one rule missing. Some runs must violate an invariant, or the simulation is useless. */
export const MUTATIONS: readonly Mutated<Scenario>[] = [
  {
    name: 'manager, INCR on each node and the maximum at the client',
    breaks: 'did not rise',
    nodes: 3,
    runs: 400,
    dataLoss: false,
    Node: UnwrittenTokenNode,
  },
  {
    name: 'manager, renewal that creates the lock again',
    breaks: 'renewed although',
    runs: 0,
    Node: RecreatingRenewalNode,
  },
  {
    name: 'manager, lease calculated from the reply',
    breaks: 'renewed although',
    runs: 200,
    useLock: (lock, ttlMs, process) => new LeaseFromReply(lock, ttlMs, process),
  },
  { name: 'manager without quarantine', breaks: 'two holders', runs: 200, quarantine: false },
  {
    name: 'manager on one Redis that forgets, without quarantine',
    breaks: 'two holders',
    runs: 200,
    nodes: 1,
    forgets: true,
    quarantine: false,
  },
  {
    name: 'manager on one Redis that forgets, without a run id',
    breaks: 'two holders',
    runs: 400,
    nodes: 1,
    forgets: true,
    Node: AnonymousNode,
  },
  { name: 'manager, release without owner check', breaks: 'two holders', runs: 100, Node: UncheckedReleaseNode },
  { name: 'manager with late timers', breaks: 'took too long', runs: 100, runtime: withLateTimers },
  { name: 'manager with lost timers', breaks: 'did not end', runs: 100, runtime: withLostTimers },
  { name: 'manager, minHold that never ends', breaks: 'is still locked', runs: 100, Node: EndlessMinHoldNode },
  {
    name: 'manager, a promise between the lease check and the work',
    breaks: 'with a stale lease',
    runs: 100,
    computes: true,
    yieldsBeforeWork: true,
  },
  { name: 'manager with leaked listeners', breaks: 'listeners left', runs: 100, connection: withLeakedListeners },
  {
    name: 'manager with once, mark written at the grant',
    breaks: 'was never completed',
    runs: 100,
    once: true,
    marksWork: 'at the grant',
  },
  {
    name: 'manager with once, mark left by failed work',
    breaks: 'was never completed',
    runs: 100,
    once: true,
    marksWork: 'after a failure',
  },
  {
    name: 'manager with once, mark confirmed by a minority',
    breaks: 'completed work was granted again',
    nodes: 3,
    runs: 1000,
    once: true,
    dataLoss: false,
    connection: (connection) => withUnconfirmedMarks(connection, ({ verb }) => verb === 'markDone'),
  },
  {
    name: 'manager with once, release with marks confirmed by a minority',
    breaks: 'completed work was granted again',
    nodes: 3,
    runs: 1000,
    once: true,
    dataLoss: false,
    connection: (connection) => withUnconfirmedMarks(connection, ({ marks }) => marks !== undefined),
  },
  {
    name: 'manager with once, key freed before its marks are written',
    breaks: 'completed work was granted again',
    runs: 200,
    once: true,
    dataLoss: false,
    Node: LateMarkNode,
  },
  {
    name: 'manager with once, marks not read at the pickup',
    breaks: 'completed work was granted again',
    nodes: 1,
    runs: 200,
    once: true,
    dataLoss: false,
    Node: UncheckedPickupNode,
  },
  {
    name: 'manager with once, waits for other work ended as duplicates',
    breaks: 'was never completed',
    runs: 100,
    once: true,
    hotKey: true,
    tellsOtherWork: true,
  },
  {
    name: 'manager with slots, release without owner check',
    breaks: 'more holders',
    runs: 100,
    slots: true,
    Node: UncheckedReleaseNode,
  },
  { name: 'manager with slots, without quarantine', breaks: 'two holders', runs: 400, slots: true, quarantine: false },
  {
    name: 'manager with slots, lease calculated from the reply',
    breaks: 'renewed although',
    runs: 200,
    slots: true,
    useLock: (lock, ttlMs, process) => new LeaseFromReply(lock, ttlMs, process),
  },
  {
    name: 'manager with readers, without quarantine',
    breaks: 'two holders',
    runs: 400,
    shared: true,
    quarantine: false,
  },
  {
    name: 'manager with readers, key free with the newest reader',
    breaks: 'two holders',
    runs: 400,
    shared: true,
    Node: NewestReaderNode,
  },
  {
    name: 'manager with readers, key free after one release',
    breaks: 'two holders',
    runs: 100,
    shared: true,
    Node: FirstReleaseNode,
  },
  {
    name: 'manager with transfers, without owner check',
    breaks: 'two holders',
    runs: 100,
    transfers: true,
    Node: UncheckedTransferNode,
  },
  {
    name: 'manager with a leader, without quarantine',
    breaks: 'two leaders',
    runs: 400,
    leader: true,
    quarantine: false,
  },
  {
    name: 'manager with a leader, release without owner check',
    breaks: 'two leaders',
    runs: 400,
    leader: true,
    Node: UncheckedReleaseNode,
  },
];

export function withoutMutation(mutation: Scenario): Scenario {
  const control = { ...mutation };
  const faults = [
    'Node',
    'quarantine',
    'useLock',
    'runtime',
    'connection',
    'yieldsBeforeWork',
    'marksWork',
    'tellsOtherWork',
  ] as const;
  for (const fault of faults) delete control[fault];
  return control;
}
