import type { FailoverState } from '../../stores/lock-store.js';
import type { DashboardState } from './dashboard-state.js';
import { formatProcess, formatTime } from './format.js';
import type { ConnectionStatus } from './update-stream.js';
import './page-header.css';

export const CONNECTION_STATES: Readonly<Record<ConnectionStatus, string>> = {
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
}

/** The name of the lock manager, the state of the connection and of the store, and errors that affect the whole page. */
export function PageHeader({ state, connection }: PageHeaderProps) {
  const { server, health, readError, readAt } = state;
  const failoverState = health?.failoverState;
  return (
    <>
      <header class="top">
        <h1>
          Locks{' '}
          <span id="manager" class="dim">
            {server?.manager === 'default' ? '' : server?.manager}
          </span>
        </h1>
        <p class="pills">
          <span id="connection" class={`pill ${connection === 'live' ? 'up' : 'degraded'}`}>
            {connection ? CONNECTION_STATES[connection] : 'connecting'}
          </span>
          {health && (
            <span id="health" class={`pill ${health.status}`}>
              {describeHealth(health)}
            </span>
          )}
          {failoverState && (
            <span id="failover" class={`pill ${failoverState === 'REDIS' ? 'up' : 'degraded'}`}>
              {FAILOVER_STATES[failoverState]}
            </span>
          )}
        </p>
        <p class="dim from">served by {server ? formatProcess(server) : '–'}</p>
      </header>
      {health?.clockProblem !== undefined && (
        <p id="clock-problem" class="banner" role="alert">
          {server ? formatProcess(server) : 'The server'} reports: {health.clockProblem}
        </p>
      )}
      {readError !== undefined && (
        <p id="read-error" class="banner" role="alert">
          The locks cannot be read: {readError}{' '}
          {readAt === 0 ? 'No locks are known yet.' : `This page shows the locks of ${formatTime(readAt)}.`}
        </p>
      )}
    </>
  );
}

/** The health also depends on the clock, renewals and jobs. Then the store itself is up. */
function describeHealth(health: NonNullable<DashboardState['health']>): string {
  const { status, failoverState = 'REDIS', nodes, clockProblem } = health;
  const isStoreUp = failoverState === 'REDIS' && nodes.every(({ state }) => state === 'up');
  if (!isStoreUp || status !== 'degraded') return `store ${status}`;
  return clockProblem === undefined ? 'check jobs or renewals' : 'check the clock';
}
