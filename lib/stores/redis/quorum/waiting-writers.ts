import { managerOf } from '../../support/owner.js';
import type { NodeGroup } from './quorum-request.js';

/** For callers that never withdraw. An announcement that is forgotten expires by itself. */
const MAX_REMEMBERED = 4096;

/** Tells the nodes for which keys exclusive calls wait, so that they keep new readers away. */
export class WaitingWriters {
  readonly #announced = new Set<string>();

  constructor(private readonly group: NodeGroup) {}

  announce(key: string, owner: string): void {
    if (this.#announced.size >= MAX_REMEMBERED) this.#announced.clear();
    this.#announced.add(`${managerOf(owner)} ${key}`);
    for (const node of this.group.nodes) this.group.sendWithoutReply(node, 'announceWriter', key, owner);
  }

  /** Sends nothing after a wait that has met no readers. */
  withdraw(key: string, owner: string): void {
    if (this.#announced.size === 0 || !this.#announced.delete(`${managerOf(owner)} ${key}`)) return;
    for (const node of this.group.nodes) this.group.sendWithoutReply(node, 'withdrawWriter', key, owner);
  }
}
