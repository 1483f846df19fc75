import type { PastHold } from '../protocol.js';
import { conditionOf, hasOutdatedJobs } from './dashboard-state.js';
import { waitersOf, type HeldKey } from './held-key.js';
import { hasProblem } from './job-problem.js';
import { usePage } from './page-context.js';
import './tiles.css';

export interface TilesProps {
  /** The rows of the table. A semaphore counts once. */
  readonly keys: ReadonlyMap<string, HeldKey>;
  readonly losses: readonly PastHold[];
}

const UNKNOWN = '–';

/** The most important numbers. */
export function Tiles({ keys, losses }: TilesProps) {
  const { state, seenAt, isOutdated, hasOutdatedLocks } = usePage();
  const { truncated, jobs } = state;
  const all = [...keys.values()];
  const waiters = all.flatMap((held) => waitersOf(held) ?? []);
  const lateCount = all.filter(({ locks }) => locks.some((lock) => conditionOf(lock, seenAt) !== 'well')).length;
  // Some stores don't count waiting processes. Then 0 would be wrong.
  const isWaitingUnknown = waiters.length === 0 && all.length > 0;
  const waitingCount = waiters.reduce((sum, count) => sum + count, 0);
  const problemCount = jobs.filter(hasProblem).length;
  const certainLosses = losses.filter(({ end }) => end !== 'unknown').length;
  const possibleLosses = losses.length > certainLosses ? ` to ${losses.length.toLocaleString('en')}` : '';
  const format = (count: number, suffix = ''): string =>
    hasOutdatedLocks ? UNKNOWN : count.toLocaleString('en') + suffix;
  const formatJobs = (count: number): string =>
    isOutdated || hasOutdatedJobs(state) ? UNKNOWN : count.toLocaleString('en');
  return (
    <dl class={`tiles ${jobs.length > 0 ? 'with-jobs' : ''}`}>
      {jobs.length > 0 && (
        <>
          <Tile id="jobs" title="Jobs" value={formatJobs(jobs.length)} />
          <Tile
            id="problems"
            title="Jobs with a problem"
            value={formatJobs(problemCount)}
            isAlarm={problemCount > 0 && !hasOutdatedJobs(state)}
          />
        </>
      )}
      <Tile id="held" title="Locks held" value={format(all.length, truncated ? '+' : '')} />
      <Tile id="waiting" title="Waiting processes" value={isWaitingUnknown ? UNKNOWN : format(waitingCount)} />
      <Tile id="late" title="Renewal overdue" value={format(lateCount)} isAlarm={lateCount > 0} />
      <Tile id="lost" title="Locks lost" value={format(certainLosses, possibleLosses)} isAlarm={losses.length > 0} />
    </dl>
  );
}

interface TileProps {
  readonly id: string;
  readonly title: string;
  readonly value: string;
  readonly isAlarm?: boolean;
}

function Tile({ id, title, value, isAlarm = false }: TileProps) {
  return (
    <div class="card tile">
      <dt>{title}</dt>
      <dd class={`value ${isAlarm ? id : ''}`} id={`tile-${id}`}>
        {value}
      </dd>
    </div>
  );
}
