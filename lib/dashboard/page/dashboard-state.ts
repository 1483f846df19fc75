import type { StoreHealth } from '../../stores/lock-store.js';
import { holdId, OVERDUE_SHARE } from '../protocol.js';
import type { JobRow, LockRow, PastHold, ServerInfo, Statistics, Update } from '../protocol.js';

/** What the page knows from the updates of the server. All times are in ms by the clock of the server. */
export interface DashboardState {
  readonly locks: ReadonlyMap<string, LockRow>;
  /** Holds that ended, by token and key. */
  readonly pastHolds: ReadonlyMap<string, PastHold>;
  /** The last response times of each server of the store. Undefined where it did not respond. */
  readonly latencies: ReadonlyMap<string, readonly (number | undefined)[]>;
  readonly jobs: readonly JobRow[];
  readonly jobsLateBefore: number;
  readonly server: ServerInfo | undefined;
  readonly health: Update['health'];
  readonly statistics: Statistics | undefined;
  readonly truncated: boolean;
  /** When the locks were last read. 0 if they were never read. */
  readonly readAt: number;
  readonly readError: string | undefined;
  readonly jobsError: string | undefined;
  /** How far the clock of the server is ahead of the clock of the browser. */
  readonly clockOffsetMs: number;
}

export const INITIAL_STATE: DashboardState = {
  locks: new Map(),
  pastHolds: new Map(),
  latencies: new Map(),
  jobs: [],
  jobsLateBefore: 0,
  server: undefined,
  health: undefined,
  statistics: undefined,
  truncated: false,
  readAt: 0,
  readError: undefined,
  jobsError: undefined,
  clockOffsetMs: 0,
};

const MAX_PAST_HOLDS = 5000;
const MAX_LATENCIES = 60;

/** @param localNow the time by the clock of the browser */
export function applyUpdate(state: DashboardState, update: Update, localNow: number): DashboardState {
  const locks = new Map(update.full ? [] : state.locks);
  for (const key of update.removed) locks.delete(key);
  for (const lock of update.changed) locks.set(lock.key, lock);
  const { health = state.health, server = state.server, statistics = state.statistics } = update;
  const { truncated, readAt, readError, jobsError, jobsLateBefore = 0 } = update;
  return {
    locks,
    server,
    health,
    statistics,
    truncated,
    readAt,
    readError,
    jobsError,
    jobsLateBefore,
    jobs: update.jobs ?? updateJobs(state.jobs, update),
    pastHolds: updatePastHolds(state, update),
    latencies: update.health ? addLatencies(state.latencies, update.health) : state.latencies,
    clockOffsetMs: update.now - localNow,
  };
}

/** Whether the server has not read the jobs yet, as after a restart, or can't read them any more. */
export function hasOutdatedJobs({ jobsError, jobsLateBefore }: DashboardState): boolean {
  return jobsError !== undefined || jobsLateBefore === 0;
}

function updateJobs(known: readonly JobRow[], { changedJobs, removedJobs = [] }: Update): readonly JobRow[] {
  if (!changedJobs) return known;
  const jobs = new Map([...known, ...changedJobs].map((job) => [job.name, job]));
  for (const name of removedJobs) jobs.delete(name);
  return [...jobs.values()].sort((one, other) => (one.name < other.name ? -1 : 1));
}

function updatePastHolds(known: DashboardState, { pastHolds, changed }: Update): Map<string, PastHold> {
  const holds = new Map(known.pastHolds);
  for (const hold of pastHolds) {
    holds.delete(holdId(hold)); // A corrected hold becomes the latest one.
    holds.set(holdId(hold), hold);
    if (holds.size > MAX_PAST_HOLDS) holds.delete(holds.keys().next().value!);
  }
  // A list can miss a lock. Then its hold has not ended. But a key that was listed can be in a hand-off, and then still
  // has the token of the hold that has ended.
  const appeared = changed.filter(({ key }) => !known.locks.has(key));
  for (const { key, token, since } of appeared) holds.delete(holdId({ key, token, from: since }));
  return holds;
}

function addLatencies(known: DashboardState['latencies'], { nodes }: StoreHealth): DashboardState['latencies'] {
  return new Map(
    nodes.map(({ node, latencyMs }) => [node, [...(known.get(node) ?? []), latencyMs].slice(-MAX_LATENCIES)]),
  );
}

/**
 * Returns the locks that expired, were lost or may have been, latest first: those that this page saw, and those that the
 * server process lost. A release on this dashboard is no loss, also if the server process was the holder.
 */
export function findLosses({ pastHolds, statistics, server }: DashboardState): readonly PastHold[] {
  const losses = [...pastHolds.values()].filter(({ end }) => end === 'expired' || end === 'lost' || end === 'unknown');
  const known = new Set(losses.map(holdId));
  for (const { at, key, token, heldMs, reason } of statistics?.losses ?? []) {
    const { pod, pid } = server!;
    const hold: PastHold = { key, token, pod, pid, from: at - heldMs, to: at, end: 'lost', reason };
    if (!known.has(holdId(hold)) && pastHolds.get(holdId(hold))?.end !== 'forced') losses.push(hold);
  }
  return losses.sort((one, other) => other.to - one.to);
}

/** `late`: a renewal is missing. `critical`: more than one is missing, and the lock is about to expire. */
export type LeaseCondition = 'well' | 'late' | 'critical';

const CRITICAL_SHARE = 0.3;

/** @param seenAt when the lock was last read. Renewals after that are not known yet. */
export function conditionOf(
  { expiresAt, leaseMs, keptByMinHold, inTransfer }: LockRow,
  seenAt: number,
): LeaseCondition {
  if (expiresAt === undefined || !leaseMs || keptByMinHold || inTransfer) return 'well';
  const share = (expiresAt - seenAt) / leaseMs;
  if (share < CRITICAL_SHARE) return 'critical';
  return share < OVERDUE_SHARE ? 'late' : 'well';
}
