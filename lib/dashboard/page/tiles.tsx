import { conditionOf, type DashboardState } from './dashboard-state.js';
import { hasProblem } from './job-problem.js';
import './tiles.css';

export interface TilesProps {
  readonly state: DashboardState;
  readonly seenAt: number;
  readonly lossCount: number;
  readonly isOutdated: boolean;
}

const UNKNOWN = '–';

/** The most important numbers. */
export function Tiles({ state: { locks, truncated, jobs }, seenAt, lossCount, isOutdated }: TilesProps) {
  const all = [...locks.values()];
  const waiters = all.flatMap((lock) => lock.waiters ?? []);
  const lateCount = all.filter((lock) => conditionOf(lock, seenAt) !== 'well').length;
  // Some stores don't count waiting processes. Then 0 would be wrong.
  const isWaitingUnknown = waiters.length === 0 && all.length > 0;
  const waitingCount = waiters.reduce((sum, count) => sum + count, 0);
  const problemCount = jobs.filter(hasProblem).length;
  const format = (count: number, suffix = ''): string => (isOutdated ? UNKNOWN : count.toLocaleString('en') + suffix);
  return (
    <dl class={`tiles ${jobs.length > 0 ? 'with-jobs' : ''}`}>
      {jobs.length > 0 && (
        <>
          <Tile id="jobs" title="Jobs" value={format(jobs.length)} />
          <Tile id="problems" title="Jobs with a problem" value={format(problemCount)} isAlarm={problemCount > 0} />
        </>
      )}
      <Tile id="held" title="Locks held" value={format(all.length, truncated ? '+' : '')} />
      <Tile id="waiting" title="Waiting processes" value={isWaitingUnknown ? UNKNOWN : format(waitingCount)} />
      <Tile id="late" title="Renewal overdue" value={format(lateCount)} isAlarm={lateCount > 0} />
      <Tile id="lost" title="Locks lost" value={format(lossCount)} isAlarm={lossCount > 0} />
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
