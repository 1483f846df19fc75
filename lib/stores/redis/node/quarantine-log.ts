import { formatEnd } from '../../../common/errors.js';
import { formatDuration } from '../../../common/format-duration.js';
import type { Clock } from '../../../common/runtime.js';
import { describeDataLoss } from '../../support/data-loss.js';

/** What the roll call of a single Redis can do about a pause. */
export interface Outlook {
  readonly mayEndEarly: boolean;
  /** Why it can't, as a text that follows "because". */
  readonly reason: string | undefined;
}

/** Logs the quarantines of the nodes of one store. Those that are found at startup share one line. */
export class QuarantineLog {
  /** When the quarantine of each node ends, on the monotonic clock. Undefined after the startup. */
  #foundAtStartup: Map<string, number> | undefined = new Map();

  constructor(
    private readonly nodeCount: number,
    private readonly clock: Clock,
    private readonly log: (message: string) => void,
  ) {}

  /** Reports a quarantine whose cause this instance has not seen. */
  found(node: string, remainingMs: number, outlook?: Outlook): void {
    const remark = describeOutlook(outlook);
    if (this.#foundAtStartup && !remark) this.#foundAtStartup.set(node, this.clock.monotonic() + remainingMs);
    else this.#reportFound([node], remainingMs, remark);
  }

  /** Reports a pause that a new instance has begun, because it can't know whether others hold locks. */
  waitsForReturn(node: string, waitMs: number): void {
    this.log(
      `Redis node ${node} was down when an instance started, and may have forgotten locks. ` +
        `It grants none for about ${formatDuration(waitMs)}, so that other instances can reclaim theirs.`,
    );
  }

  /** Reports why a pause that could have ended early goes on. */
  continues(node: string, reason: string): void {
    this.log(`Redis node ${node} still grants no locks, because ${reason}.`);
  }

  /** Reports that a node lacks what this instance has known, or may do so. */
  lost(
    node: string,
    loss: 'all data' | 'latest writes',
    remainingMs: number,
    hasFallback: boolean,
    outlook?: Outlook,
  ): void {
    const remark = describeOutlook(outlook);
    const pause = remainingMs > 0 ? ` ${this.#describePause('It grants', remainingMs)}${remark}` : '';
    const subject = `Redis node ${node}`;
    if (loss === 'latest writes')
      this.log(`${subject} has restarted or was replaced, and may lack the latest writes.${pause}`);
    else if (this.nodeCount > 1 || hasFallback) this.log(`${subject} has lost its data.${pause}`);
    else this.log(describeDataLoss(`${subject} was emptied, or has restarted without its data.${pause}`));
  }

  /** Reports that a primary of a Cluster may lack what the one before it had. */
  shardLost(node: string, address: string, remainingMs: number): void {
    const pause = remainingMs > 0 ? ` ${this.#describePause('That shard grants', remainingMs)}` : '';
    this.log(
      `Redis node ${node}: its primary ${address} has restarted or replaced another one, and may lack the latest writes.${pause}`,
    );
  }

  /** @param address that of a primary, if only its shard has paused */
  ended(node: string, address?: string): void {
    this.log(
      `Redis node ${node} grants locks again${address ? ` on its primary ${address}` : ''}: its pause has ended.`,
    );
  }

  /** Must be called when the nodes have answered their first request, or have had the time for it. */
  endStartup(): void {
    const ends = this.#foundAtStartup;
    this.#foundAtStartup = undefined;
    if (ends?.size) this.#reportFound([...ends.keys()].sort(), Math.max(...ends.values()) - this.clock.monotonic());
  }

  #reportFound(nodes: readonly string[], remainingMs: number, remark = ''): void {
    const [subject, refusal] =
      nodes.length === 1
        ? [`Redis node ${nodes.join()} has`, 'It grants']
        : [`The Redis nodes ${nodes.join(', ')} have`, 'They grant'];
    this.log(
      `${subject} started without data, or without the latest writes. ${this.#describePause(refusal, remainingMs)}${remark}`,
    );
  }

  #describePause(refusal: string, remainingMs: number): string {
    const duration = formatDuration(Math.max(1, Math.ceil(remainingMs / 1000)) * 1000);
    const end = formatEnd(this.clock.wall() + remainingMs);
    const advice = this.nodeCount > 1 ? " Nothing has to be repaired, but don't restart another node before that." : '';
    return `${refusal} no locks for ${duration}, until forgotten ones have expired at ${end}.${advice}`;
  }
}

function describeOutlook(outlook: Outlook | undefined): string {
  if (outlook?.mayEndEarly) return ' The pause ends sooner if all instances reclaim their locks.';
  return outlook?.reason === undefined ? '' : ` The pause can't end sooner, because ${outlook.reason}.`;
}
