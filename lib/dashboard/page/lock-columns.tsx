import type { ComponentChildren } from 'preact';
import { formatSpacedDuration } from '../../common/format-duration.js';
import type { LockRow } from '../protocol.js';
import { conditionOf } from './dashboard-state.js';
import { formatCount, formatProcess } from './format.js';
import { heldSince, mostUrgentLock, waitersOf, type HeldKey } from './held-key.js';

export interface LockCellProps {
  readonly held: HeldKey;
  readonly now: number;
  /** When the locks were last read. */
  readonly seenAt: number;
}

/** A column of the table of locks. */
export interface LockColumn {
  /** Also the CSS class of its cells. */
  readonly id: string;
  readonly title: string;
  /** As in `grid-template-columns`. */
  readonly width: string;
  /** Returns the value by which the column sorts the rows. Undefined if it is unknown. */
  readonly sortBy: (held: HeldKey) => string | number | undefined;
  readonly Cell: (props: LockCellProps) => ComponentChildren;
}

const UNKNOWN = '–';

/** A key that doesn't fit loses its middle: its start says what is locked, and its end which one. */
function KeyText({ text }: { readonly text: string }) {
  const characters = [...text];
  const middle = Math.floor(characters.length / 2);
  return (
    <span class="text" role="group" aria-label={text} title={text}>
      <span class="cut-end">{characters.slice(0, middle).join('')}</span>
      <span class="cut-start">
        <bdi>{characters.slice(middle).join('')}</bdi>
      </span>
    </span>
  );
}

export const KEY_COLUMN: LockColumn = {
  id: 'key',
  title: 'Key',
  width: 'minmax(0, 3fr)',
  sortBy: ({ key }) => key,
  Cell: ({ held, seenAt }) => {
    const kind = describeKind(held);
    const remark = describeCondition(mostUrgentLock(held, seenAt), seenAt);
    return (
      <>
        <KeyText text={held.key} />
        <span>
          {kind && <span class="badge kind">{kind}</span>} {remark && <span class="badge">{remark}</span>}
        </span>
      </>
    );
  },
};

/**
 * The columns of the table, from left to right. To add one, add an object here. On a phone, the table only shows the
 * columns that have a place in lock-table.css.
 */
export const LOCK_COLUMNS: readonly LockColumn[] = [
  KEY_COLUMN,
  {
    id: 'holder',
    title: 'Held by',
    width: 'minmax(0, 2fr)',
    sortBy: ({ locks: [{ pod, pid }] }) => (pod === undefined ? undefined : `${pod} ${pid ?? ''}`),
    Cell: ({ held }) => {
      const processes = [...new Set(held.locks.map(formatProcess))];
      // Pods of a deployment differ only at the end of their names, so CSS cuts long names at the start.
      return (
        <div class="cut-start" title={processes.join(', ')}>
          <bdi>{processes.length === 1 ? processes[0] : formatCount(processes.length, 'process', 'processes')}</bdi>
        </div>
      );
    },
  },
  {
    id: 'held',
    title: 'Held for',
    width: '76px',
    sortBy: (held) => {
      const since = heldSince(held);
      return since === undefined ? undefined : -since;
    },
    Cell: ({ held, now }) => {
      const since = heldSince(held);
      return since === undefined ? UNKNOWN : formatSpacedDuration(Math.max(0, now - since));
    },
  },
  {
    id: 'left',
    title: 'Ttl left',
    width: '136px',
    sortBy: ({ locks }) => {
      const times = locks.flatMap(({ expiresAt }) => expiresAt ?? []);
      return times.length > 0 ? Math.min(...times) : undefined;
    },
    Cell: ({ held, now, seenAt }) => {
      const { expiresAt, leaseMs } = mostUrgentLock(held, seenAt);
      if (expiresAt === undefined) return <span class="number">{UNKNOWN}</span>;
      const leftMs = Math.max(0, expiresAt - now);
      const share = Math.min(1, leftMs / (leaseMs || 1));
      return (
        <>
          <span class="bar" aria-hidden="true">
            <span class="fill" style={{ transform: `scaleX(${share.toFixed(3)})` }} />
          </span>
          <span class="number">{formatSpacedDuration(leftMs)}</span>
        </>
      );
    },
  },
  {
    id: 'token',
    title: 'Token',
    width: '124px',
    sortBy: ({ locks }) => locks[0].token,
    Cell: ({ held: { locks, slots } }) => (slots === undefined ? locks[0].token : undefined) ?? UNKNOWN,
  },
  {
    id: 'waiters',
    title: 'Waiting',
    width: '58px',
    sortBy: waitersOf,
    Cell: ({ held }) => {
      const waiters = waitersOf(held);
      return waiters ? <strong>{waiters}</strong> : (waiters ?? UNKNOWN);
    },
  },
];

/** Returns what the key is used for, unless it is an ordinary lock. */
export function describeKind({ locks, slots }: HeldKey): string | undefined {
  if (slots !== undefined) return `${locks.length} of ${formatCount(slots, 'slot')}`;
  return locks[0].leader ? 'leader' : undefined;
}

/** Returns the condition of a lock in words, because color alone is not accessible. Undefined if all is well. */
export function describeCondition(lock: LockRow, seenAt: number): string | undefined {
  const { keptByMinHold, inTransfer, renewed, nodes } = lock;
  if (keptByMinHold) return 'kept by minHold';
  if (inTransfer) return 'in transfer';
  const condition = conditionOf(lock, seenAt);
  if (condition === 'critical') return 'about to expire';
  if (condition === 'late') return renewed ? 'renewal overdue' : 'not renewed';
  return nodes && nodes[0] < nodes[2] ? `${nodes[0]} of ${nodes[2]} nodes` : undefined;
}
