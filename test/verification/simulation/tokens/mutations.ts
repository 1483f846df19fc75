import type { NodeReply, NodeRequest } from '../../../../lib/stores/redis/node/lock-node.js';
import { ModelNode } from './model-node.js';
import type { Stamp } from './model-queue.js';

// Nodes that break one rule of the protocol. The simulations must detect each of them.

const DONE: NodeReply = { status: 'yes', token: 0 };

/** Ignores the proposed token and increments the fence. This is correct as long as no node loses its data. */
export class CounterNode extends ModelNode {
  protected override nextToken(key: string): number {
    return this.fence(key) + 1;
  }
}

/** Accepts every `raiseFence` without writing the token. So the token is the highest of independent counters. */
export class UnwrittenTokenNode extends CounterNode {
  protected override raiseFence(): NodeReply {
    return DONE;
  }

  protected override refuseNonOwner(request: NodeRequest): NodeReply {
    return request.verb === 'raiseFence' ? this.raiseFence() : super.refuseNonOwner(request);
  }
}

/** Writes the token of a `raiseFence` although its sender no longer holds the lock. */
export class UncheckedOwnerNode extends CounterNode {
  protected override refuseNonOwner(request: NodeRequest): NodeReply {
    return request.verb === 'raiseFence' ? this.raiseFence(request) : super.refuseNonOwner(request);
  }
}

/** Accepts a `raiseFence` whose token is lower than the fence, and keeps the higher one. */
export class MaximumTokenNode extends CounterNode {
  protected override raiseFence({ key, minToken }: NodeRequest): NodeReply {
    this.writeFence(key, Math.max(this.fence(key), minToken), Math.max(this.remaining(key), 0));
    return DONE;
  }
}

/** Uses the proposal of the client as the first token of a key without a fence, however low it is. */
export class ClientClockNode extends ModelNode {
  protected override nextToken(key: string, proposal: number): number {
    return Math.max(this.fence(key) + 1, proposal);
  }
}

/** Deletes a fence after the retention, although the clock has not passed its token. */
export class EarlyFenceExpiryNode extends ModelNode {
  protected override fenceExpiresAt(): number {
    return this.clock() + this.settings.retentionMs;
  }
}

/** Renews a lock that no longer exists, by creating it again. */
export class RecreatingRenewalNode extends ModelNode {
  protected override refuseNonOwner(request: NodeRequest): NodeReply {
    if (request.verb !== 'renew' || this.holder(request.key) !== undefined) return super.refuseNonOwner(request);
    this.write(this.locks, request.key, request.owner, request.ttlMs);
    return { status: 'yes', token: this.fence(request.key) };
  }
}

/** Releases a lock although the sender does not hold it. */
export class UncheckedReleaseNode extends ModelNode {
  protected override refuseNonOwner(request: NodeRequest): NodeReply {
    return request.verb === 'release' || request.verb === 'undo'
      ? this.release(request)
      : super.refuseNonOwner(request);
  }
}

/** Transfers a lock although the sender does not hold it. So a ticket works more than once. */
export class UncheckedTransferNode extends ModelNode {
  protected override refuseNonOwner(request: NodeRequest): NodeReply {
    return request.verb === 'transfer' ? this.transfer(request) : super.refuseNonOwner(request);
  }
}

/** Never frees a key that stays locked for `minHold` after its release. */
export class EndlessMinHoldNode extends ModelNode {
  protected override release(request: NodeRequest): NodeReply {
    return super.release(request.ttlMs > 0 ? { ...request, ttlMs: Number.POSITIVE_INFINITY } : request);
  }
}

/** Frees a key when its newest reader expires, although an earlier one may hold it for longer. */
export class NewestReaderNode extends ModelNode {
  protected override endOfReaders(ends: readonly number[]): number {
    return ends.at(-1)!;
  }
}

/** Frees a key when one of its readers releases it. */
export class FirstReleaseNode extends ModelNode {
  protected override remainingReaders(): Map<string, number> {
    return new Map();
  }
}

/** Frees the key first, and writes the marks of that release only after the next request. */
export class LateMarkNode extends ModelNode {
  #pending: (() => void)[] = [];

  override serve(request: NodeRequest): NodeReply {
    const pending = this.#pending.splice(0);
    const reply = super.serve(request);
    for (const write of pending) write();
    return reply;
  }

  protected override writeMark(key: string, work: string, ms: number, owner?: string): void {
    if (owner === undefined) super.writeMark(key, work, ms);
    else this.#pending.push(() => super.writeMark(key, work, ms, owner));
  }
}

/** Looks for marks when an attempt joins the queue, but not when the next one picks the key up. */
export class UncheckedPickupNode extends ModelNode {
  protected override refuseAsMarked(request: NodeRequest): NodeReply | undefined {
    return request.queuePlace?.previousOwner === undefined ? super.refuseAsMarked(request) : undefined;
  }
}

/** Keeps the instances in the order in which they have joined the queue. */
export class UnsortedQueueNode extends ModelNode {
  protected override passes(): boolean {
    return false;
  }
}

/** Sorts the queue by arrival, whenever the calls give up. */
export class ArrivalOnlyNode extends ModelNode {
  protected override passes(this: void, one: Stamp, other: Stamp): boolean {
    return one.arrival < other.arrival;
  }
}
