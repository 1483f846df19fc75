import { RENEWALS_PER_TTL } from '../../../common/deadline.js';
import { LockUnavailableError, type NodeFailure } from '../../../common/errors.js';
import type { Failure } from '../../../common/failure.js';
import { toNodeFailure } from '../../../common/node-failure.js';
import type { RenewalRequest } from '../../lock-store.js';
import { answerRenewal } from '../../support/answer-renewal.js';
import { fenceName, lockName } from '../node/key-names.js';
import type { LockNode, RenewalBatch, BatchRenewalHandler, NodeRequest } from '../node/lock-node.js';
import { FENCE_RETENTION_MS } from '../node/lua.js';
import { MajorityVote, type NodeGroup } from './quorum-request.js';

/** Renews one lock. Once a majority has renewed it, the nodes that lost the lock get it back. */
export class RenewRequest extends MajorityVote {
  /** False after a release or transfer. Otherwise a late reply could bring the lock back. */
  mayRepair = true;

  constructor(
    group: NodeGroup,
    request: NodeRequest,
    /** Called when all nodes have replied or failed. */
    private readonly onEnd: () => void,
  ) {
    super(group, request);
  }

  protected override countVotes(): boolean | undefined {
    if (this.pending === 0) this.onEnd();
    const renewed = super.countVotes();
    if (renewed && this.mayRepair) for (const { node } of this.no.splice(0)) this.#repair(node);
    return renewed;
  }

  /** Restores the lock and its fence, unless the key has another owner there. The next renewal repeats a failed one. */
  #repair(node: LockNode): void {
    const { verb, key, owner, ttlMs } = this.request;
    const token = Math.max(...this.yes.map(({ reply }) => reply.token));
    this.group.sendWithoutReply(node, verb === 'renewShared' ? 'share' : 'repair', key, owner, ttlMs, token);
  }
}

/**
 * Renews many locks with one script per node. When a majority has replied, the locks that none of these nodes refused
 * are renewed. Each refused lock gets a `RenewRequest`, which asks all nodes, and repairs the lock.
 */
export class BatchRenewal implements BatchRenewalHandler {
  #replies = 0;
  /** Indexes of the locks that at least one node refused. */
  readonly #refused = new Set<number>();
  readonly #failures: NodeFailure[] = [];

  constructor(
    private readonly locks: readonly RenewalRequest[],
    private readonly group: NodeGroup,
    private readonly renewOne: (lock: RenewalRequest) => Promise<boolean>,
    private readonly root?: string,
  ) {}

  send(ttlMs: number): void {
    const batch = toRenewalBatch(this.locks, ttlMs, this.root);
    const failIfHanging = this.group.maySkipDownNodes('renew');
    for (const node of this.group.nodes) {
      node.renewMany!(batch, this.group.timeoutMs('renew', ttlMs), this, failIfHanging);
    }
  }

  onRenewed(node: LockNode, refused: readonly number[]): void {
    const doubt = this.group.doubtAbout(node, 'renew');
    if (doubt !== undefined) return this.onFailure(node, doubt);
    const { quorum } = this.group;
    const isDecided = this.#replies >= quorum;
    this.#replies++;
    for (const index of refused) {
      if (this.#refused.has(index)) continue;
      this.#refused.add(index);
      // A majority has renewed this lock, so this only repairs the node. If it fails, the next renewal tries again.
      if (isDecided) this.#renewAgain(this.locks[index]!).catch(() => undefined);
    }
    if (this.#replies !== quorum) return;
    for (const [index, lock] of this.locks.entries()) {
      if (this.#refused.has(index)) answerRenewal(lock, this.#renewAgain(lock));
      else lock.renewalAnswered(true);
    }
  }

  onFailure({ name }: LockNode, failure: Failure): void {
    const { nodes, quorum } = this.group;
    this.#failures.push(toNodeFailure(name, failure));
    // Report it once: when this failure makes a majority impossible.
    if (this.#failures.length !== nodes.length - quorum + 1) return;
    for (const lock of this.locks) lock.renewalFailed(new LockUnavailableError(lock.key, this.#failures));
  }

  /** Sends nothing for a lock that was released in the meantime. */
  async #renewAgain(lock: RenewalRequest): Promise<boolean> {
    return !lock.hasEnded && this.renewOne(lock);
  }
}

/** A fence outlives its lock, and extending it costs as much as a renewal, so it is extended only this often. */
const EXTEND_FENCE_EVERY_MS = FENCE_RETENTION_MS / 2;

function toRenewalBatch(locks: readonly RenewalRequest[], ttlMs: number, root: string | undefined): RenewalBatch {
  const names: string[] = [];
  const fences: string[] = [];
  let owners = '';
  const renewalsPerFence = Math.max(1, Math.floor((EXTEND_FENCE_EVERY_MS * RENEWALS_PER_TTL) / ttlMs));
  for (const { key, owner, renewals } of locks) {
    names.push(lockName(key, root));
    if ((renewals + 1) % renewalsPerFence === 0) fences.push(fenceName(key, root));
    owners += `${owner}\n`;
  }
  return { locks, names: fences.length > 0 ? names.concat(fences) : names, owners, ttlMs };
}
