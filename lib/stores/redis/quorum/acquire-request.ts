import { LockUnavailableError } from '../../../common/errors.js';
import type { Failure } from '../../../common/failure.js';
import type { AcquireResult } from '../../lock-store.js';
import type { HandOffListener, LockNode, NodeReply, NodeRequest, RefusalReply } from '../node/lock-node.js';
import { READERS } from '../node/reader-lua.js';
import { parseOwner } from '../node/reply-parser.js';
import { type Vote, MajorityVote, type NodeGroup, QuorumRequest } from './quorum-request.js';
import type { WaitingWriters } from './waiting-writers.js';

/** Nodes get a renewal at almost the same time. With a larger difference, one of them has missed it. */
const MISSED_RENEWAL_MS = 1000;

/**
 * One attempt to acquire a key on a majority of the nodes:
 * 1. Each node that grants the key raises its fence at least to the proposed token. The highest fence of the majority
 *    becomes the fencing token.
 * 2. If fewer than a majority have this token, a second round writes it to the nodes with a lower one (`raiseFence`).
 * 3. If the attempt fails, each grant is undone, also one that arrives late.
 *
 * An attempt needs only the fastest majority. If two attempts each get some of the fast nodes, `SplitVotes` limits
 * how long they wait for a slow one.
 *
 * With `unlessMarked`, each node that grants the key lacks those marks, so no majority has confirmed one. The grant still
 * waits for all nodes, like an `IsDoneRequest`, because the mark of a minority also shows that the work is done.
 */
export class AcquireRequest extends QuorumRequest<AcquireResult> {
  /** `granted`: a majority granted the key, but the second round may still fail. `marked`: a node has found a mark. */
  #state: 'voting' | 'granted' | 'failed' | 'marked' = 'voting';
  readonly #sentAt = this.group.splitVotes?.now() ?? 0;
  #cancelTimer: (() => void) | undefined;

  constructor(
    group: NodeGroup,
    request: NodeRequest,
    /** Set if the attempt joins the queue when it is refused. Only a single node has queues. */
    private readonly handOffs?: HandOffListener,
    /** Set if the nodes shall keep new readers away if the attempt is refused by readers. */
    private readonly writers?: WaitingWriters,
  ) {
    super(group, request);
  }

  override onLateReply(node: LockNode, reply: NodeReply): void {
    if ((this.#state === 'failed' || this.#state === 'marked') && reply.status === 'yes') this.#undo(node);
  }

  override onFailure(node: LockNode, failure: Failure): void {
    if (this.#state === 'marked') this.#undo(node);
    super.onFailure(node, failure);
  }

  protected override countVotes(): AcquireResult | undefined {
    const { yes, no, pending } = this;
    const { quorum } = this.group;
    this.#cancelTimer?.();
    const { unlessMarked } = this.request;
    if (this.#state === 'failed' || this.#state === 'marked') for (const { node } of yes.splice(0)) this.#undo(node);
    if (this.#state !== 'voting') return undefined;
    const marks = no.at(-1)?.reply.marks;
    if (marks) return this.#refuseAsMarked(marks);
    if (yes.length >= quorum) return unlessMarked && pending > 0 ? undefined : this.#chooseToken();
    if (yes.length + pending >= quorum) return this.#waitForPending();
    if (yes.length + no.length + pending < quorum) throw new LockUnavailableError(this.request.key, this.failures);
    const { holder, votes } = findLeadingHolder(no);
    const isSplit = votes < quorum;
    // The pending replies may still show that one holder has a majority.
    return isSplit && pending > 0 ? this.#waitForPending() : this.#refuse(isSplit, holder);
  }

  #waitForPending(): undefined {
    const { quorum, splitVotes } = this.group;
    // Without replies of a majority, the next attempt would need the pending nodes as well.
    if (this.yes.length + this.no.length < quorum) return;
    const { holder } = findLeadingHolder(this.no);
    this.#cancelTimer = splitVotes?.limitWait(holder, this.#sentAt, () => this.resolve(this.#refuse(true, holder)));
  }

  protected override reject(error: unknown): void {
    // The nodes undo what they may have granted, so a hand-off to this attempt must not count either.
    this.handOffs?.abandon(this.request.owner);
    this.#fail(this.group.nodes);
    super.reject(error);
  }

  /** Returns the grant, or undefined if a second round has to write the token first. */
  #chooseToken(): AcquireResult | undefined {
    this.#state = 'granted';
    let token = 0;
    for (const { reply } of this.yes) token = Math.max(token, reply.token);
    let agreed = 0;
    for (const { reply } of this.yes) if (reply.token === token) agreed++;
    if (agreed >= this.group.quorum) return this.#grant(token);
    const outdated = this.yes.filter(({ reply }) => reply.token !== token).map(({ node }) => node);
    const { key, owner, ttlMs } = this.request;
    // A node refuses if the key has another owner there by now, or a higher fence.
    const secondRound = new MajorityVote(
      this.group,
      { verb: 'raiseFence', key, owner, ttlMs, minToken: token },
      agreed,
    );
    secondRound.send(outdated).then(
      (succeeded) => {
        if (succeeded) return this.resolve(this.#grant(token));
        this.#fail(this.group.nodes);
        this.resolve({ acquired: false, splitVote: true });
      },
      (error: unknown) => this.reject(error),
    );
    return undefined;
  }

  #grant(fencingToken: number): AcquireResult {
    this.handOffs?.attemptAnswered(this.request.owner);
    this.handOffs?.forget(this.request.owner);
    return { acquired: true, fencingToken };
  }

  /** The pending nodes nearly always have the mark too, so they get an `undo` only if they don't refuse. */
  #refuseAsMarked(marks: readonly string[]): AcquireResult {
    const { key, owner, queuePlace } = this.request;
    this.#state = 'marked';
    for (const { node } of this.yes.splice(0)) this.#undo(node);
    for (const node of this.group.nodes)
      if (this.failures.some((failure) => failure.node === node.name)) this.#undo(node);
    this.handOffs?.forget(owner);
    // The node has changed nothing, so the previous attempt still has its place, or the key itself.
    if (queuePlace?.previousOwner !== undefined) this.handOffs?.onUnwanted?.(key, queuePlace.previousOwner);
    return { acquired: false, marks };
  }

  #refuse(isSplit: boolean, holder: string | undefined): AcquireResult {
    this.handOffs?.attemptAnswered(this.request.owner);
    // Nodes that refused have nothing to undo. All others may have granted the key, or may still do so.
    const refusedBy = this.no.map(({ node }) => node);
    this.#fail(this.group.nodes.filter((node) => !refusedBy.includes(node)));
    if (this.writers && this.no.some(({ reply }) => reply.holder?.owner === READERS)) {
      this.writers.announce(this.request.key, this.request.owner);
    }
    if (isSplit) return { acquired: false, splitVote: true };
    const retryAfterMs = this.#retryAfterMs();
    // Each successful renewal has reached at least one node of this majority.
    const longestLeaseMs = Math.max(...this.no.map(({ reply }) => reply.holder?.remainingMs ?? 0));
    return {
      acquired: false,
      ...(retryAfterMs > 0 ? { retryAfterMs } : {}),
      ...(retryAfterMs > 0 && longestLeaseMs > retryAfterMs + MISSED_RENEWAL_MS ? { longestLeaseMs } : {}),
      ...(holder === READERS ? { shared: true } : holder === undefined ? {} : parseOwner(holder)),
      ...(this.handOffs ? { queued: true } : {}),
    };
  }

  /** Returns after how many ms a majority of the nodes is free without a renewal, or 0 if that is unknown. */
  #retryAfterMs(): number {
    const { group, no } = this;
    const others = Array<number>(group.nodes.length - no.length).fill(0);
    // A key in its last millisecond has 0 left, and one without an expiry has -1.
    const waits = no.map(({ reply: { holder } }) =>
      holder && holder.remainingMs >= 0 ? Math.max(1, holder.remainingMs) : Number.POSITIVE_INFINITY,
    );
    const retryAfterMs = [...others, ...waits].sort((a, b) => a - b)[group.quorum - 1]!;
    return Number.isFinite(retryAfterMs) ? retryAfterMs : 0;
  }

  #fail(undoOn: readonly LockNode[]): void {
    this.#state = 'failed';
    for (const node of undoOn) this.#undo(node);
  }

  /** Releases the key on one node. If the node is unreachable, the key expires there with its ttl. */
  #undo(node: LockNode): void {
    this.group.sendWithoutReply(node, 'undo', this.request.key, this.request.owner);
  }
}

/** Returns the holder that most of the refusals name, and how many do. */
function findLeadingHolder(refusals: readonly Vote<RefusalReply>[]): {
  readonly holder: string | undefined;
  readonly votes: number;
} {
  const counts = new Map<string | undefined, number>();
  let leading: { holder: string | undefined; votes: number } = { holder: undefined, votes: 0 };
  for (const { reply } of refusals) {
    const holder = reply.holder?.owner;
    const votes = (counts.get(holder) ?? 0) + 1;
    counts.set(holder, votes);
    if (votes > leading.votes) leading = { holder, votes };
  }
  return leading;
}
