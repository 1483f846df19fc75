import type { ServerInfo } from '../protocol.js';
import { conditionOf } from './dashboard-state.js';
import { formatProcess } from './format.js';
import type { HeldKey } from './held-key.js';
import type { LockColumn } from './lock-columns.js';

/** `waited`: other processes wait for the key. `own`: the process that serves the page holds it. */
export type LockFilter = 'all' | 'late' | 'waited' | 'own';

/** Which locks the table shows, and in which order. */
export interface LockSelection {
  /** A part of the key, of a slot or of a holder as the page shows it, in any case. */
  readonly query: string;
  readonly filter: LockFilter;
  readonly sortedBy: LockColumn;
  readonly isDescending: boolean;
}

/** @param seenAt when the locks were last read */
export function selectKeys(
  keys: Iterable<HeldKey>,
  { query, filter, sortedBy, isDescending }: LockSelection,
  server: ServerInfo | undefined,
  seenAt: number,
): readonly HeldKey[] {
  const filters: Readonly<Record<LockFilter, (held: HeldKey) => boolean>> = {
    all: () => true,
    late: ({ locks }) => locks.some((lock) => conditionOf(lock, seenAt) !== 'well'),
    waited: ({ locks }) => locks.some(({ waiters = 0 }) => waiters > 0),
    own: ({ locks }) => locks.some(({ pod, pid }) => pod === server?.pod && pid === server?.pid),
  };
  const text = query.trim().toLowerCase();
  const contains = (value: string): boolean => value.toLowerCase().includes(text);
  const matches = ({ locks }: HeldKey): boolean =>
    locks.some((lock) => contains(lock.key) || contains(formatProcess(lock)));
  const direction = isDescending ? -1 : 1;
  return [...keys]
    .filter((held) => filters[filter](held) && matches(held))
    .map((held) => ({ held, value: sortedBy.sortBy(held) }))
    .sort((one, other) => compare(one.value, other.value, direction) || compare(one.held.key, other.held.key))
    .map(({ held }) => held);
}

type SortValue = ReturnType<LockColumn['sortBy']>;

/** Unknown values are last in both directions. */
function compare(one: SortValue, other: SortValue, direction = 1): number {
  if (one === other) return 0;
  if (one === undefined) return 1;
  if (other === undefined) return -1;
  return one < other ? -direction : direction;
}
