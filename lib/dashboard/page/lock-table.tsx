import type { RefObject } from 'preact';
import { useLayoutEffect, useRef, useState } from 'preact/hooks';
import { conditionOf } from './dashboard-state.js';
import { mostUrgentLock, type HeldKey } from './held-key.js';
import { LOCK_COLUMNS, type LockColumn } from './lock-columns.js';
import { usePage } from './page-context.js';
import './lock-table.css';

/** The heights are in JavaScript, because it places the rows. */
const ROW_PX = 40;
const PHONE_ROW_PX = 88;
/** As in lock-table.css. */
const PHONE = '(max-width: 700px)';
/** Rows that are rendered above and below the visible ones. */
const EXTRA_ROWS = 6;

export interface LockTableProps {
  readonly keys: readonly HeldKey[];
  readonly sortedBy: LockColumn;
  readonly isDescending: boolean;
  readonly onSort: (column: LockColumn) => void;
  /** The row that Tab reaches. The arrow keys change it. */
  readonly activeKey: string | undefined;
  readonly activeRow: RefObject<HTMLDivElement | null>;
  readonly onActivate: (key: string | undefined) => void;
  readonly onOpen: (key: string) => void;
}

/** The table of locks. It can have thousands of rows, and renders only the visible ones. */
export function LockTable(props: LockTableProps) {
  const { locksTime: now, seenAt } = usePage();
  const { keys, sortedBy, isDescending, onSort, activeKey, activeRow, onActivate, onOpen } = props;
  const viewport = useRef<HTMLDivElement>(null);
  const { top, height } = useVisiblePart(viewport);
  const rowPx = window.matchMedia(PHONE).matches ? PHONE_ROW_PX : ROW_PX;
  const activeIndex = useActiveIndex(keys, activeKey, onActivate);
  useFocusOnActiveRow(viewport, activeRow, activeIndex);

  const first = Math.max(0, Math.floor(top / rowPx) - EXTRA_ROWS);
  const last = Math.min(keys.length, Math.ceil((top + height) / rowPx) + EXTRA_ROWS);
  const indices = Array.from({ length: Math.max(0, last - first) }, (_, position) => first + position);
  // The active row is always rendered, so that it keeps the focus, and Tab reaches it.
  if (activeIndex >= 0 && activeIndex < first) indices.unshift(activeIndex);
  if (activeIndex >= last) indices.push(activeIndex);

  function onKeyDown(event: KeyboardEvent): void {
    if (event.altKey || event.ctrlKey || event.metaKey || activeIndex < 0) return;
    const rowsPerPage = Math.max(1, Math.floor(height / rowPx) - 1);
    const targets: Readonly<Record<string, number>> = {
      ArrowDown: activeIndex + 1,
      ArrowUp: activeIndex - 1,
      PageDown: activeIndex + rowsPerPage,
      PageUp: activeIndex - rowsPerPage,
      Home: 0,
      End: keys.length - 1,
    };
    const target = targets[event.key];
    if (event.key === 'Enter' || event.key === ' ') onOpen(keys[activeIndex]!.key);
    else if (target === undefined) return;
    else onActivate(keys[Math.max(0, Math.min(target, keys.length - 1))]!.key);
    event.preventDefault();
  }

  return (
    <div
      id="grid"
      role="grid"
      aria-labelledby="locks-title"
      aria-describedby="grid-help"
      aria-rowcount={keys.length + 1}
      aria-colcount={LOCK_COLUMNS.length}
      style={{ '--columns': LOCK_COLUMNS.map(({ width }) => width).join(' ') }}
    >
      <div role="rowgroup" class="grid-head">
        <div role="row" class="row" aria-rowindex={1}>
          {LOCK_COLUMNS.map((column) => {
            const order = column !== sortedBy ? 'none' : isDescending ? 'descending' : 'ascending';
            return (
              <div key={column.id} role="columnheader" class={column.id} aria-sort={order}>
                <button type="button" id={`sort-${column.id}`} onClick={() => onSort(column)}>
                  {column.title}
                </button>
              </div>
            );
          })}
        </div>
      </div>
      <div id="viewport" role="none" class="viewport" ref={viewport}>
        <div
          id="canvas"
          role="rowgroup"
          class="canvas"
          style={{ height: `${keys.length * rowPx}px` }}
          onKeyDown={onKeyDown}
        >
          {indices.map((index) => {
            const held = keys[index]!;
            const isActive = index === activeIndex;
            const lock = mostUrgentLock(held, seenAt);
            const state = lock.keptByMinHold ? 'kept' : conditionOf(lock, seenAt);
            return (
              <div
                key={held.key}
                ref={isActive ? activeRow : null}
                role="row"
                class={`row ${state}${isActive ? ' active' : ''}`}
                style={{ height: `${rowPx}px`, transform: `translateY(${index * rowPx}px)` }}
                tabIndex={isActive ? 0 : -1}
                aria-rowindex={index + 2}
                aria-selected={isActive}
                onFocus={() => onActivate(held.key)}
                onClick={() => onOpen(held.key)}
              >
                {LOCK_COLUMNS.map(({ id, title, Cell }) => (
                  <div key={id} role="gridcell" class={id} data-title={title}>
                    <Cell held={held} now={now} seenAt={seenAt} />
                  </div>
                ))}
              </div>
            );
          })}
        </div>
      </div>
    </div>
  );
}

/** Returns which part of the content of a scrolling element is visible, in px. */
function useVisiblePart(element: RefObject<HTMLElement | null>): { readonly top: number; readonly height: number } {
  const [part, setPart] = useState({ top: 0, height: 0 });
  useLayoutEffect(() => {
    const { current } = element;
    if (!current) return undefined;
    const measure = (): void => setPart({ top: current.scrollTop, height: current.clientHeight });
    const observer = new ResizeObserver(measure);
    observer.observe(current);
    current.addEventListener('scroll', measure, { passive: true });
    return () => {
      observer.disconnect();
      current.removeEventListener('scroll', measure);
    };
  }, [element]);
  return part;
}

/** Returns the index of the active row, or -1 without rows. If its key is gone, the row that follows it is active. */
function useActiveIndex(
  keys: readonly HeldKey[],
  activeKey: string | undefined,
  onActivate: LockTableProps['onActivate'],
): number {
  const lastIndex = useRef(0);
  const found = keys.findIndex(({ key }) => key === activeKey);
  const index = found >= 0 ? found : Math.min(lastIndex.current, keys.length - 1);
  const key = keys[index]?.key;
  useLayoutEffect(() => {
    lastIndex.current = Math.max(0, index);
    if (key !== activeKey) onActivate(key);
  });
  return index;
}

/** Moves the focus to the active row if another row had it. */
function useFocusOnActiveRow(
  viewport: RefObject<HTMLElement | null>,
  activeRow: RefObject<HTMLElement | null>,
  activeIndex: number,
): void {
  const lastIndex = useRef(activeIndex);
  // Before this rendering, because it can remove the focused row.
  const hadFocus = viewport.current?.contains(document.activeElement) ?? false;
  useLayoutEffect(() => {
    const hasMoved = lastIndex.current !== activeIndex;
    lastIndex.current = activeIndex;
    const row = activeRow.current;
    if (!hadFocus || !row || row === document.activeElement) return;
    row.focus({ preventScroll: true });
    if (hasMoved) row.scrollIntoView({ block: 'nearest' });
  });
}
