import { LockUnavailableError, type NodeFailure } from '../../../common/errors.js';
import { groupBy } from '../../../common/group-by.js';
import type { LockState } from '../../lock-store.js';
import type { LockNode, NodeLockState } from '../node/lock-node.js';
import { READERS } from '../node/reader-lua.js';
import { parseOwner } from '../node/reply-parser.js';
import { type NodeGroup, QuorumRequest } from './quorum-request.js';

/** What the nodes have for one key. */
export interface KeyView {
  /** Names the owner with the most nodes. `locked` is true if they are a majority. */
  readonly state: LockState;
  /** Whether the failed nodes can't change whether the key is locked. */
  readonly isCertain: boolean;
  /** All owners that have the key on any node, as the nodes store them. */
  readonly owners: readonly string[];
  readonly lockedOn: readonly LockNode[];
  readonly failures: readonly NodeFailure[];
}

/** Reads one key on all nodes, and waits until each has replied or failed. */
export class QuorumRead extends QuorumRequest<KeyView> {
  constructor(group: NodeGroup, key: string) {
    super(group, { verb: 'inspect', key, owner: '', ttlMs: 0, minToken: 0 });
  }

  protected override countVotes(): KeyView | undefined {
    if (this.pending > 0) return undefined;
    const { yes, no, failures } = this;
    const { quorum } = this.group;
    const states = yes.flatMap(({ reply }) => reply.state ?? []);
    const leading = largestGroup(states, ({ owner }) => owner);
    const holding = leading.length;
    const replies = [...yes, ...no].map(({ reply }) => reply);
    const fencingToken = Math.max(0, ...replies.map(({ token }) => token));
    const works = replies.flatMap((reply) => reply.lastDone ?? []);
    // A node that was down can have an earlier value than the others.
    const [lastDone] = largestGroup(works, (work) => work);
    return {
      state: {
        ...this.#toLockState(leading),
        ...(fencingToken > 0 ? { fencingToken } : {}),
        ...(lastDone === undefined ? {} : { lastDone }),
      },
      isCertain: holding >= quorum || holding + failures.length < quorum,
      owners: [...new Set(states.map(({ owner }) => owner))],
      lockedOn: yes.map(({ node }) => node),
      failures,
    };
  }

  /** @param states those of the nodes that name the same owner */
  #toLockState(states: readonly NodeLockState[]): LockState {
    const value = states[0]?.owner;
    if (value === undefined) return { locked: false };
    const { quorum, nodes } = this.group;
    const locked = states.length >= quorum;
    // The lock ends when less than a majority has it.
    const remaining = states.map(({ remainingMs }) => remainingMs).sort((a, b) => b - a);
    const readers = states.map((state) => state.readers ?? 0).sort((a, b) => b - a);
    const answering = this.yes.length + this.no.length;
    return {
      locked,
      ...(value === READERS ? { readers: readers[locked ? quorum - 1 : 0]! } : parseOwner(value)),
      remainingMs: remaining[locked ? quorum - 1 : 0]!,
      // Only a single node has a queue.
      ...(nodes.length === 1
        ? { waiters: states[0]?.waiters ?? 0 }
        : { nodes: { holding: states.length, answering, all: nodes.length } }),
    };
  }
}

function largestGroup<T>(items: readonly T[], keyOf: (item: T) => string): T[] {
  return groupBy(items, keyOf).sort((one, other) => other.length - one.length)[0] ?? [];
}

/** Looks for the mark of completed work. */
export class IsDoneRequest extends QuorumRequest<boolean> {
  /**
   * Returns true as soon as one node has the mark: a minority has it after a `markDone` without enough replies. Returns
   * false only when no node is pending, and a majority has no mark.
   */
  protected override countVotes(): boolean | undefined {
    if (this.yes.length > 0) return true;
    if (this.pending > 0) return undefined;
    if (this.no.length >= this.group.quorum) return false;
    throw new LockUnavailableError(this.request.key, this.failures);
  }
}

/** Returns who holds the key on a majority. @throws LockUnavailableError if the failed nodes decide that. */
export async function inspectKey(group: NodeGroup, key: string): Promise<LockState> {
  const { state, isCertain, failures } = await new QuorumRead(group, key).send();
  if (!isCertain) throw new LockUnavailableError(key, failures);
  return state;
}

/** Releases the lock of one owner, also if only a minority of the nodes has it. */
class ForceReleaseRequest extends QuorumRequest<boolean> {
  constructor(group: NodeGroup, key: string, owner: string) {
    super(group, { verb: 'release', key, owner, ttlMs: 0, minToken: 0 });
  }

  /** Returns true as soon as a majority has released the key, because no renewal can bring it back then. */
  protected override countVotes(): boolean | undefined {
    const { yes, failures, pending, group } = this;
    if (yes.length >= group.quorum) return true;
    if (pending > 0) return undefined;
    if (failures.length > 0 && yes.length + failures.length >= group.quorum) {
      throw new LockUnavailableError(this.request.key, failures);
    }
    return yes.length > 0;
  }
}

/**
 * Releases a key in place of its holder: for each owner that a node names. So a late command can't release the lock of
 * a later holder, and waiting callers are notified as after any release.
 */
export async function forceRelease(group: NodeGroup, key: string, expectedOwner?: string): Promise<boolean> {
  const view = await new QuorumRead(group, key).send();
  const owners = view.owners.filter(
    (value) => expectedOwner === undefined || parseOwner(value).owner === expectedOwner,
  );
  if (owners.length === 0 && !view.isCertain) throw new LockUnavailableError(key, view.failures);
  const release = async (value: string): Promise<boolean> => {
    const isReleased = await new ForceReleaseRequest(group, key, value).send();
    if (isReleased && group.nodes.length === 1)
      await group.nodes[0]!.announceForcedRelease?.(key, parseOwner(value).owner);
    return isReleased;
  };
  const released = await Promise.all(owners.map(release));
  return released.includes(true);
}
