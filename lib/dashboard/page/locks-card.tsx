import type { RefObject } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { formatCount, formatTime } from './format.js';
import type { HeldKey } from './held-key.js';
import { KEY_COLUMN, type LockColumn } from './lock-columns.js';
import { selectKeys, type LockFilter, type LockSelection } from './lock-selection.js';
import { LockTable, type LockTableProps } from './lock-table.js';
import { usePage } from './page-context.js';

export interface LocksCardProps extends Omit<LockTableProps, 'keys' | 'sortedBy' | 'isDescending' | 'onSort'> {
  readonly keys: ReadonlyMap<string, HeldKey>;
  /** Says a text to users of a screen reader. */
  readonly say: (text: string) => void;
}

/** The table of locks, with a search and a filter. */
export function LocksCard({ keys, say, ...table }: LocksCardProps) {
  const { state, seenAt, hasOutdatedLocks: isOutdated } = usePage();
  const [selection, setSelection] = useState<LockSelection>({
    query: '',
    filter: 'all',
    sortedBy: KEY_COLUMN,
    isDescending: false,
  });
  const { query, filter, sortedBy, isDescending } = selection;
  const selected = useMemo(
    () => selectKeys(keys.values(), selection, state.server, seenAt),
    [keys, selection, state.server, seenAt],
  );
  const all = formatCount(keys.size, 'lock');
  const count = selected.length === keys.size ? all : `${selected.length} of ${all}`;
  const search = useSearchShortcut();

  const lastQuery = useRef(query);
  useEffect(() => {
    if (lastQuery.current !== query) say(count);
    lastQuery.current = query;
  }, [query]);

  function sortBy(column: LockColumn): void {
    setSelection({ ...selection, sortedBy: column, isDescending: column === sortedBy && !isDescending });
  }

  function onSearchKey(event: KeyboardEvent): void {
    if (event.key !== 'ArrowDown' && event.key !== 'Enter') return;
    event.preventDefault();
    table.activeRow.current?.focus();
  }

  return (
    <section class="card locks" aria-labelledby="locks-title">
      <div class="card-head">
        <h2 id="locks-title">
          {isOutdated && state.readAt > 0 ? `Locks held at ${formatTime(state.readAt)}` : 'Held locks'}
        </h2>
        <span id="count" class="dim">
          {state.readAt === 0 ? '–' : count}
        </span>
        <label class="unseen" for="search">
          Search keys and holders
        </label>
        <input
          ref={search}
          id="search"
          type="search"
          placeholder="Search key or holder ( / )"
          autocomplete="off"
          autocapitalize="off"
          spellcheck={false}
          aria-keyshortcuts="/"
          value={query}
          onInput={({ currentTarget }) => setSelection({ ...selection, query: currentTarget.value })}
          onKeyDown={onSearchKey}
        />
        <label class="unseen" for="filter">
          Show
        </label>
        <select
          id="filter"
          value={filter}
          onChange={({ currentTarget }) => setSelection({ ...selection, filter: currentTarget.value as LockFilter })}
        >
          <option value="all">All</option>
          <option value="late">Renewal overdue</option>
          <option value="waited">With waiting processes</option>
          <option value="own">Held by this process</option>
        </select>
      </div>
      <LockTable {...table} keys={selected} sortedBy={sortedBy} isDescending={isDescending} onSort={sortBy} />
      <p id="grid-help" class="unseen">
        Use the arrow keys to move between locks, and Enter to open one.
      </p>
      {selected.length === 0 && !isOutdated && (
        <p class="dim note">
          {state.readAt === 0 ? 'Reading the locks …' : keys.size === 0 ? 'No locks are held.' : 'No matching locks.'}
        </p>
      )}
      {state.truncated && (
        <p class="note">
          There are more locks than this page can show or search. To list all of them, run
          node_modules/.bin/nestjs-fenced-lock ls.
        </p>
      )}
    </section>
  );
}

/** Focuses the search when the user presses `/`. */
function useSearchShortcut(): RefObject<HTMLInputElement | null> {
  const search = useRef<HTMLInputElement>(null);
  useEffect(() => {
    function onKeyDown(event: KeyboardEvent): void {
      const { key, ctrlKey, metaKey, altKey } = event;
      if (key !== '/' || ctrlKey || metaKey || altKey || document.activeElement === search.current) return;
      if (document.querySelector('dialog[open]')) return;
      event.preventDefault();
      search.current?.focus();
      search.current?.select();
    }
    document.addEventListener('keydown', onKeyDown);
    return () => document.removeEventListener('keydown', onKeyDown);
  }, []);
  return search;
}
