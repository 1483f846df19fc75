import { timeOfToken } from '../../common/token-time.js';
import { getChildren, getData, hasCode } from './requests.js';
import type { Session } from './session.js';

/** Something that is remembered for a limited time. This is the data of each node, as JSON. */
export interface Remembered<T> {
  readonly content: T;
  /** In ms since 1970, on the clock of the servers. */
  readonly until: number;
}

/** The last lock of a key: the content of its node. */
export interface LockRecord {
  readonly token: number;
  readonly owner: string;
  /** The owner has released the key, which stays taken until this time. */
  readonly keptUntil?: number;
  readonly lastDone?: Remembered<string>;
}

/** The node of a key, which has two children while the key is locked, and one for each waiting process. */
export interface KeyNode {
  /** Undefined if the node does not exist. */
  readonly record?: LockRecord;
  readonly version?: number;
  /** The names of the children that exist while the key is locked. */
  readonly locks: readonly string[];
  /** The names of the children of waiting processes, in their order. */
  readonly waiters: readonly string[];
}

/** A node is deleted some time after its last lock, and after the time of its token. Until then, tokens rise even if clocks differ. */
const KEEP_MS = 86_400_000;
export const SEQUENCE_DIGITS = 10;

export function lockName({ token }: LockRecord): string {
  return `lock-${token}`;
}

/**
 * Returns the path of a child that every lock creates and deletes together with its own, so that a key can't have two
 * locks. The version of the key's node does not ensure that: if the cleanup deletes the node during an attempt, a new one
 * can have the same version.
 */
export function takenPath(node: string): string {
  return `${node}/taken`;
}

/** Returns the start of the name of a waiting process. The server adds a number that rises. */
export function waiterName(id: string, isAtFront: boolean): string {
  return `${isAtFront ? 'wait-0' : 'wait-1'}-${id}-`;
}

export async function readKey(session: Session, path: string): Promise<KeyNode> {
  try {
    const { data, status } = await session.request(getData(path));
    const children = status.children > 0 ? await session.request(getChildren(path)) : [];
    const { content } = JSON.parse(data) as Remembered<LockRecord>;
    const isWaiter = (name: string): boolean => name.startsWith('wait-');
    const locks = children.filter((name) => !isWaiter(name));
    const waiters = children.filter(isWaiter).sort((one, other) => (orderOf(one) < orderOf(other) ? -1 : 1));
    return { record: content, version: status.version, locks, waiters };
  } catch (error) {
    if (hasCode(error, 'NO_NODE')) return { locks: [], waiters: [] };
    throw error;
  }
}

export function encodeRecord(record: LockRecord, time: number): string {
  const until = Math.max(
    Math.max(time, timeOfToken(record.token)) + KEEP_MS,
    record.keptUntil ?? 0,
    record.lastDone?.until ?? 0,
  );
  return JSON.stringify({ content: record, until });
}

function orderOf(waiter: string): string {
  return waiter.slice(0, 'wait-0'.length) + waiter.slice(-SEQUENCE_DIGITS);
}
