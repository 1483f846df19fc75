import type { NodeRequest } from '../node/lock-node.js';
import { MajorityVote, type NodeGroup } from './quorum-request.js';

/** The release that ends the turn of a process. Each node replies how many processes it has notified. */
export class LastRelease extends MajorityVote {
  #othersWait: ((processes: number) => void) | undefined;

  constructor(group: NodeGroup, request: NodeRequest, othersWait: (processes: number) => void) {
    super(group, request);
    this.#othersWait = othersWait;
  }

  protected override countVotes(): boolean | undefined {
    const isReleased = super.countVotes();
    const othersWait = this.#othersWait;
    if (!isReleased || !othersWait) return isReleased;
    this.#othersWait = undefined;
    let processes = 0;
    for (const { node, reply } of this.yes) {
      // This process is one of the subscribers if it has waited for the key.
      if (reply.token > 0)
        processes = Math.max(processes, reply.token - (node.isSubscribed?.(this.request.key) ? 1 : 0));
    }
    if (processes > 0) othersWait(processes);
    return true;
  }
}
