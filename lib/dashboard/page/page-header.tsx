import type { FailoverState, StoreHealth } from '../../stores/lock-store.js';
import { conditionOf, hasOutdatedJobs, INITIAL_STATE, type DashboardState } from './dashboard-state.js';
import { formatCount, formatProcess, formatTime } from './format.js';
import { problemOf } from './job-problem.js';
import type { ConnectionStatus } from './update-stream.js';
import './page-header.css';

const CONNECTION_STATES: Readonly<Record<ConnectionStatus, string>> = {
  live: 'live',
  lost: 'not connected',
  paused: 'paused',
};
const FAILOVER_STATES: Readonly<Record<FailoverState, string>> = {
  REDIS: 'locks on Redis',
  DRAINING: 'failover: switching to PostgreSQL',
  POSTGRES: 'failover: locks on PostgreSQL',
  BOTH: 'failover: switching back to Redis',
};

export interface PageHeaderProps {
  readonly state: DashboardState;
  /** Undefined before the first connection. */
  readonly connection: ConnectionStatus | undefined;
  /** When the locks were last read. */
  readonly seenAt: number;
}

/** The name of the lock manager, the state of the connection and of the store, and the present problems. */
export function PageHeader({ state: known, connection, seenAt }: PageHeaderProps) {
  // Without a connection, nothing is known about the present.
  const state = connection === 'live' ? known : { ...INITIAL_STATE, server: known.server };
  const { server, health, readError, readAt } = state;
  const failoverState = health?.failoverState;
  const storeStatus = health && storeStatusOf(health);
  const jobs = hasOutdatedJobs(state) ? [] : state.jobs;
  const pausedCount = jobs.filter(({ paused }) => paused).length;
  return (
    <>
      <header class="top">
        <h1>
          Locks{' '}
          <span id="manager" class="dim">
            {server?.manager === 'default' ? '' : server?.manager}
          </span>
        </h1>
        {server?.namespace && <p id="namespace">namespace {server.namespace}</p>}
        <p class="pills">
          <span id="connection" class={`pill ${connection === 'live' ? 'up' : 'degraded'}`}>
            {connection ? CONNECTION_STATES[connection] : 'connecting'}
          </span>
          {storeStatus && (
            <span id="health" class={`pill ${storeStatus}`}>
              store {storeStatus}
            </span>
          )}
          {failoverState && (
            <span id="failover" class={`pill ${failoverState === 'REDIS' ? 'up' : 'degraded'}`}>
              {FAILOVER_STATES[failoverState]}
            </span>
          )}
          {describeJobProblems(jobs).map((text) => (
            <span key={text} class="pill down">
              {text}
            </span>
          ))}
          {pausedCount > 0 && <span class="pill degraded">{formatCount(pausedCount, 'job')} paused</span>}
          {describeProcessProblems(state, seenAt).map((text) => (
            <span key={text} class="pill degraded">
              {text}
            </span>
          ))}
        </p>
        <p class="dim from">served by {server ? formatProcess(server) : '–'}</p>
      </header>
      {health?.clockProblem !== undefined && (
        <p id="clock-problem" class="banner" role="alert">
          {server ? formatProcess(server) : 'The server'} reports: {health.clockProblem}
        </p>
      )}
      {health?.failoverProblem !== undefined && (
        <p id="failover-problem" class="banner" role="alert">
          {health.failoverProblem}
        </p>
      )}
      {readError !== undefined && (
        <p id="read-error" class="banner" role="alert">
          The locks cannot be read: {readError}{' '}
          {readAt === 0 ? 'No locks are known yet.' : `This page shows the locks of ${formatTime(readAt)}.`}
        </p>
      )}
      {readError === undefined && state.jobsError !== undefined && (
        <p id="jobs-error" class="banner" role="alert">
          The jobs cannot be read, so their state on this page can be outdated: {state.jobsError}
        </p>
      )}
    </>
  );
}

/** The health also depends on the clock, renewals and jobs. Then the store itself is up. */
function storeStatusOf({ status, failoverState = 'REDIS', nodes }: StoreHealth): StoreHealth['status'] {
  const isStoreUp = failoverState === 'REDIS' && nodes.every(({ state }) => state === 'up');
  return isStoreUp && status === 'degraded' ? 'up' : status;
}

/** Returns one text for each kind of problem, so that the header stays short with many jobs. */
function describeJobProblems(jobs: DashboardState['jobs']): string[] {
  const problems = new Set(jobs.flatMap((job) => problemOf(job) ?? []));
  return [...problems].map((problem) => {
    const names = jobs.filter((job) => problemOf(job) === problem).map(({ name }) => name);
    return `${names.length === 1 ? names[0] : formatCount(names.length, 'job')}: ${problem}`;
  });
}

function describeProcessProblems({ locks, health, server, readError }: DashboardState, seenAt: number): string[] {
  // While the locks can't be read, their holders may well renew them.
  const renewed = readError === undefined ? [...locks.values()].filter((lock) => lock.renewed) : [];
  const stalled = new Set(renewed.filter((lock) => conditionOf(lock, seenAt) !== 'well').map(formatProcess));
  // With some stores, only the holder knows that its renewals are late.
  if (server && health?.lateRenewals) stalled.add(formatProcess(server));
  const problems: string[] = [];
  if (stalled.size > 0) {
    const subject = stalled.size === 1 ? [...stalled][0] : formatCount(stalled.size, 'process', 'processes');
    problems.push(`${subject}: renewal overdue`);
  }
  if (health?.clockProblem !== undefined) problems.push('wrong clock');
  return problems;
}
