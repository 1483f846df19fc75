import { toDefaultSettings } from '../../../../lib/locks/lock.options.js';
import { toNodeTimes } from '../../../../lib/stores/redis/open-redlock.js';
import type { Guarantees } from '../../invariants/invariant-checker.js';
import type { Mutated } from '../campaign.js';
import { ModelNode } from './model-node.js';
import {
  ClientClockNode,
  CounterNode,
  EarlyFenceExpiryNode,
  UnwrittenTokenNode,
  MaximumTokenNode,
  UncheckedOwnerNode,
} from './mutations.js';

/** The defaults of `forRoot` are divided by this number, so that many locks expire in a run. */
const TIME_SCALE = 300;
const DEFAULT_TTL_MS = toDefaultSettings({}).ttlMs;
export const TTL_MS = DEFAULT_TTL_MS / TIME_SCALE;
const LONG_MS = 20 * TTL_MS;

/**
 * The conditions of a run. In every run, requests and replies are lost, delayed, reordered and executed twice, callers stop waiting, and processes die.
 */
export interface Conditions {
  readonly nodes: number;
  /**
   * random: nodes lose single locks at any time, and callers stop waiting at any time. The clocks of the nodes stand still.
   * timed: locks and timeouts end by clocks whose speeds differ by at most 1 %.
   */
  readonly expiry: 'random' | 'timed';
  /** Nodes restart without data, one or all of them, and lose single fences. */
  readonly dataLoss: boolean;
  /** With `dataLoss`: nodes restart from an earlier snapshot instead. */
  readonly oldData?: boolean;
  /** Default: that of `forRoot`. */
  readonly quarantineMs?: number;
  /** The ttl of every second lock. Default: that of the others. */
  readonly longTtlMs?: number;
  /** The longest time for which a release keeps the key. Default: the default ttl. */
  readonly minHoldMs?: number;
  /** The highest error of wall clocks, in ms. unbounded: they are off by weeks, or they stand still, so that all processes propose the same token. */
  readonly skewMs: number | 'unbounded';
  /** How long nodes keep a fence after its lock, in ms. Default: longer than a run. */
  readonly retentionMs?: number;
  /** Tests the second round: all attempts use one key, requests are executed repeatedly, and locks expire almost immediately. */
  readonly repeatedRequests?: boolean;
  /** Default: the correct node. */
  readonly Node?: typeof ModelNode;
  /** Guarantees that these conditions do not allow. The run has to violate them. */
  readonly falseGuarantees?: Partial<Guarantees>;
}

/** Returns the times of a run, in ms. */
export function timesOf({ quarantineMs, longTtlMs = TTL_MS, minHoldMs = TTL_MS }: Conditions): Times {
  const defaults = toNodeTimes({ ttlMs: DEFAULT_TTL_MS });
  return {
    nodeTimeoutMs: defaults.nodeTimeoutMs / TIME_SCALE,
    quarantineMs: quarantineMs ?? defaults.quarantineMs / TIME_SCALE,
    longTtlMs,
    minHoldMs,
  };
}

export type Times = Readonly<Record<'nodeTimeoutMs' | 'quarantineMs' | 'longTtlMs' | 'minHoldMs', number>>;

/**
 * Returns what the protocol guarantees under these conditions.
 *
 * Tokens without data loss: they are unique, and an attempt gets a higher token than all grants before its start. This depends on no clock, neither of nodes nor of processes. Nodes may
 * delete fences after their retention if nobody sets the clock of a node back.
 *
 * Tokens with data loss: an attempt gets a higher token than a grant if it starts later by more than the clocks differ. There is no guarantee for attempts that are closer together or overlap.
 *
 * Mutual exclusion, with leases as `validityMs()` calculates them: if the speeds of the clocks differ by at most 1 %, and nodes either lose no data or restart empty, and stay in quarantine for the longest
 * ttl and `minHold`. A restart also closes the connections of the node, and with them everything in transit.
 */
export function guaranteesUnder(conditions: Conditions): Guarantees {
  const { dataLoss, oldData, expiry, skewMs, falseGuarantees } = conditions;
  const { quarantineMs, longTtlMs, minHoldMs } = timesOf(conditions);
  const isLossCovered = !oldData && quarantineMs >= Math.max(longTtlMs, minHoldMs);
  if (dataLoss && skewMs === 'unbounded')
    throw new Error('After data loss there are no guarantees with unbounded skew');
  return {
    uniqueTokens: !dataLoss,
    // Two clocks that are each off by the skew, and proposals in whole ms.
    tokensRiseAfterMs: dataLoss ? 2 * (skewMs as number) + 2 : 0,
    mutualExclusion: expiry === 'timed' && (!dataLoss || isLossCovered),
    ...falseGuarantees,
  };
}

export interface Scenario extends Conditions {
  readonly name: string;
  /** The number of runs in `npm run test:release`. For a mutation, it has to be detected within them. */
  readonly runs: number;
}

const noDataLoss = { expiry: 'random', dataLoss: false, skewMs: 'unbounded' } as const;
const repeatedRequests = { ...noDataLoss, repeatedRequests: true } as const;
/** A quarantine would never end, because the clocks of the nodes stand still. */
const dataLoss = { ...noDataLoss, dataLoss: true, quarantineMs: 0 } as const;
const leases = { ...noDataLoss, expiry: 'timed' } as const;
const restarts = { ...leases, dataLoss: true, skewMs: 5 } as const;
const longTimes = { longTtlMs: LONG_MS, minHoldMs: 2 * LONG_MS } as const;
const twoHolders = { ...restarts, falseGuarantees: { mutualExclusion: true } } as const;
const shortRetention = { ...leases, retentionMs: 50 } as const;

function onNodes(name: string, runs: number, conditions: Omit<Conditions, 'nodes'>, counts = [1, 3, 5]): Scenario[] {
  return counts.map((nodes) => ({ name: `${name}, ${nodes} nodes`, nodes, runs, ...conditions }));
}

/** The correct protocol. No run may violate a guarantee. */
export const SCENARIOS: readonly Scenario[] = [
  ...onNodes('locks that expire at any time', 300, noDataLoss),
  ...onNodes('repeated requests', 300, repeatedRequests, [3, 5]),
  ...onNodes('data loss with exact clocks', 100, { ...dataLoss, skewMs: 0 }),
  ...onNodes('data loss with clock skew of 1 ms', 100, { ...dataLoss, skewMs: 1 }),
  ...onNodes('data loss with clock skew of 20 ms', 100, { ...dataLoss, skewMs: 20 }),
  ...onNodes('leases', 200, leases),
  ...onNodes('leases with a long ttl and minHold', 200, { ...leases, ...longTimes }),
  ...onNodes('leases with data loss', 200, restarts),
  ...onNodes('leases with old data', 200, { ...restarts, ...longTimes, oldData: true }),
  // This sets the quarantine as docs/redis.md says.
  ...onNodes('leases with data loss and a long quarantine', 200, {
    ...restarts,
    ...longTimes,
    quarantineMs: 2 * LONG_MS,
  }),
  ...onNodes('short retention of fences', 300, shortRetention),
  // Four of the mutations extend this node. It shows that they don't fail because of the counter.
  ...onNodes('tokens from a counter, without data loss', 200, { ...repeatedRequests, Node: CounterNode }, [3, 5]),
];

/** The protocol with one rule or one condition missing. Some runs must violate a guarantee, or the simulation is useless. */
export const MUTATIONS: readonly Mutated<Scenario>[] = [
  ...breaking('equal tokens', [
    ...onNodes(
      'INCR on each node and the maximum at the client',
      100,
      { ...repeatedRequests, Node: UnwrittenTokenNode },
      [3],
    ),
    ...onNodes('raiseFence without owner check', 400, { ...repeatedRequests, Node: UncheckedOwnerNode }, [3]),
    ...onNodes('raiseFence that keeps the higher token', 1500, { ...repeatedRequests, Node: MaximumTokenNode }, [3]),
  ]),
  ...breaking('did not rise', [
    ...onNodes('tokens from a counter, with data loss', 100, { ...dataLoss, skewMs: 1, Node: CounterNode }),
    ...onNodes('data loss with more clock skew than allowed', 100, {
      ...dataLoss,
      skewMs: 400,
      falseGuarantees: { tokensRiseAfterMs: 4 },
    }),
    ...onNodes('deleted fences and tokens from client clocks', 100, { ...shortRetention, Node: ClientClockNode }),
    ...onNodes('fences deleted before the clock has passed them', 100, {
      ...shortRetention,
      Node: EarlyFenceExpiryNode,
    }),
  ]),
  ...breaking('two holders', [
    ...onNodes('data loss without quarantine', 100, { ...twoHolders, quarantineMs: 0 }),
    ...onNodes('data loss with a ttl above the quarantine', 100, { ...twoHolders, longTtlMs: LONG_MS }, [3]),
    ...onNodes('data loss with a minHold above the quarantine', 1000, { ...twoHolders, minHoldMs: LONG_MS }, [3]),
    ...onNodes('restarts with old data that no instance notices', 100, { ...twoHolders, oldData: true }, [3]),
  ]),
];

function breaking(breaks: string, scenarios: readonly Scenario[]): Mutated<Scenario>[] {
  return scenarios.map((scenario) => ({ ...scenario, breaks }));
}

/** Keeps the guarantees that the mutation claims, and restores the node or the conditions that they need. */
export function withoutMutation(mutation: Scenario): Scenario {
  const { falseGuarantees } = mutation;
  if (!falseGuarantees) return { ...mutation, Node: ModelNode };
  if (!falseGuarantees.mutualExclusion) return { ...mutation, skewMs: 1 };
  const { longTtlMs, minHoldMs } = timesOf(mutation);
  return { ...mutation, oldData: false, quarantineMs: Math.max(longTtlMs, minHoldMs) };
}
