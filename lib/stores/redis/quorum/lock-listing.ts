import { describeFailures, LockOptionsError, LockUnavailableError, type NodeFailure } from '../../../common/errors.js';
import { FailureError } from '../../../common/failure.js';
import { toNodeFailure } from '../../../common/node-failure.js';
import type { KeyPage, KeyQuery, KeyState } from '../../lock-store.js';
import { classify } from '../node/node-errors.js';
import { QuorumRead, type KeyView } from './quorum-read.js';
import type { NodeGroup } from './quorum-request.js';

/** How far a listing has come. The cursor of a page contains it as text. */
interface Progress {
  /** The index of the node that is being scanned. */
  node: number;
  /** The cursor of the scan on this node: '' at the beginning, null at the end. */
  scan: string | null;
  /** Keys that no page contains yet. Another scan may return more keys for the same cursor, after deletions. */
  found: string[];
  /** The indexes of nodes that failed and were skipped. */
  readonly skipped: number[];
}

/** How many keys one scan looks at. Most may be fences or belong to others, so a scan without locks doubles it. */
const MIN_SCAN_COUNT = 100;
const MAX_SCAN_COUNT = 1000;
/** After so many scans the page ends, even if it is empty. */
const MAX_SCANS_PER_PAGE = 100;

/**
 * Lists the locks of all nodes, one node after the other, without the keys that an earlier node has. A lock is on a
 * majority of the nodes, so it is found even if a minority fails.
 */
export class LockListing {
  readonly #failures: NodeFailure[] = [];

  constructor(private readonly group: NodeGroup) {}

  async page({ prefix, limit, cursor }: KeyQuery): Promise<KeyPage> {
    const progress = cursor === undefined ? { node: 0, scan: '', found: [], skipped: [] } : decode(cursor, prefix);
    const { length: nodeCount } = this.group.nodes;
    const keys: KeyState[] = [];
    let count = Math.max(MIN_SCAN_COUNT, Math.min(limit, MAX_SCAN_COUNT));
    for (let scans = 0; scans < MAX_SCANS_PER_PAGE && keys.length < limit && progress.node < nodeCount; scans++) {
      if (progress.found.length === 0) {
        await this.#scan(prefix, progress, count, limit - keys.length);
        if (progress.found.length === 0) count = Math.min(MAX_SCAN_COUNT, 2 * count);
      }
      await this.#addFoundKeys(progress, keys, limit);
    }
    return progress.node < nodeCount ? { keys, cursor: encode(progress) } : { keys };
  }

  /** Finds more keys on the present node, or skips it if it fails. @throws LockUnavailableError without a majority. */
  async #scan(prefix: string, progress: Progress, count: number, room: number): Promise<void> {
    const { nodes, quorum } = this.group;
    const node = nodes[progress.node]!;
    try {
      const from = progress.scan ?? '';
      let batch = await node.scan!(prefix, from, count);
      // The cursor contains all keys that don't fit into the page, and must stay short.
      if (batch.keys.length > room + MIN_SCAN_COUNT) batch = await node.scan!(prefix, from, MIN_SCAN_COUNT);
      const doubt = this.group.doubtAbout(node);
      if (doubt !== undefined) throw new FailureError(doubt);
      progress.found = [...new Set(batch.keys)];
      progress.scan = batch.cursor === '' ? null : batch.cursor;
    } catch (error) {
      if (error instanceof LockOptionsError) throw error;
      this.#failures.push(toNodeFailure(node.name, classify(error)));
      progress.skipped.push(progress.node);
      goToNextNode(progress);
      if (nodes.length - progress.skipped.length < quorum) throw listingFailed(prefix, this.#failures);
    }
  }

  /** Moves found keys to the page until it is full. */
  async #addFoundKeys(progress: Progress, keys: KeyState[], limit: number): Promise<void> {
    while (progress.found.length > 0 && keys.length < limit) {
      const next = progress.found.splice(0, limit - keys.length);
      const views = await Promise.all(next.map((key) => this.#read(key)));
      for (const [index, view] of views.entries()) {
        if (this.#isNew(view, progress)) keys.push({ key: next[index]!, ...view.state });
      }
    }
    if (progress.found.length === 0 && progress.scan === null) goToNextNode(progress);
  }

  /** @throws LockUnavailableError if the key may still be locked, but only on nodes that failed. */
  async #read(key: string): Promise<KeyView> {
    const view = await new QuorumRead(this.group, key).send();
    if (view.lockedOn.length > 0 || view.isCertain) return view;
    throw listingFailed(key, view.failures);
  }

  /** Returns whether the key is still locked, and was not found on an earlier node. */
  #isNew({ lockedOn }: KeyView, { node, skipped }: Progress): boolean {
    return this.group.nodes.findIndex((other, index) => !skipped.includes(index) && lockedOn.includes(other)) >= node;
  }
}

function listingFailed(keyOrPrefix: string, failures: readonly NodeFailure[]): LockUnavailableError {
  return new LockUnavailableError(keyOrPrefix, failures, `Locks could not be listed: ${describeFailures(failures)}`);
}

function goToNextNode(progress: Progress): void {
  progress.node++;
  progress.scan = '';
  progress.found = [];
}

function encode({ node, scan, found, skipped }: Progress): string {
  return Buffer.from(JSON.stringify([node, scan, found, skipped])).toString('base64url');
}

/**
 * Refuses a cursor with keys without the prefix: clients of the application may send it, and must not see these keys.
 * @throws LockOptionsError
 */
function decode(cursor: string, prefix: string): Progress {
  const [node, scan, found, skipped] = parseList(cursor);
  const isIndex = (value: unknown): value is number => Number.isSafeInteger(value) && (value as number) >= 0;
  const isKey = (value: unknown): value is string => typeof value === 'string' && value.startsWith(prefix);
  if (isIndex(node) && (scan === null || typeof scan === 'string') && Array.isArray(found) && Array.isArray(skipped)) {
    if (found.length <= MAX_SCAN_COUNT && found.every(isKey) && skipped.every(isIndex)) {
      return { node, scan, found, skipped };
    }
  }
  throw new LockOptionsError('cursor', cursor, 'give the cursor of the page before.');
}

function parseList(cursor: string): unknown[] {
  try {
    const parsed: unknown = JSON.parse(Buffer.from(cursor, 'base64url').toString());
    return Array.isArray(parsed) ? parsed : [];
  } catch {
    return [];
  }
}
