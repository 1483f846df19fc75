import type { HoldEnd, LockRow, PastHold } from '../protocol.js';

const UNITS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
] as const;

/** Returns the two largest units: `850 ms`, `12 s`, `4 m 10 s`, `3 h 12 m`. */
export function formatDuration(ms: number): string {
  const index = UNITS.findIndex(([, unitMs]) => ms >= unitMs);
  if (index < 0) return `${Math.max(0, Math.round(ms))} ms`;
  const [unit, unitMs] = UNITS[index]!;
  const next = UNITS[index + 1];
  const rest = next ? Math.floor((ms % unitMs) / next[1]) : 0;
  return `${Math.floor(ms / unitMs)} ${unit}${next && rest > 0 ? ` ${rest} ${next[0]}` : ''}`;
}

/** Returns a time relative to the present: `in 5 m` or `5 m ago`. */
export function formatDistance(time: number, now: number): string {
  return time > now ? `in ${formatDuration(time - now)}` : `${formatDuration(now - time)} ago`;
}

export function formatLatency(ms: number): string {
  return ms < 10 ? `${ms.toFixed(1)} ms` : `${Math.round(ms)} ms`;
}

/** Returns the time of day. All times are in UTC, as in the log and in the reasons that the server sends. */
export function formatTime(time: number): string {
  return formatDateTime(time).replace(/^\S+ /, '');
}

export function formatDateTime(time: number): string {
  const date = new Date(time);
  // Times come from the store, and `toISOString` throws for one that is out of range.
  return Number.isNaN(date.getTime()) ? 'unknown' : date.toISOString().replace(/T(.{8}).*/, ' $1 UTC');
}

/** Returns the name of a process: its host name, which is the name of the pod on Kubernetes, and its process id. */
export function formatProcess({ pod, pid }: Pick<LockRow, 'pod' | 'pid'>): string {
  if (pod === undefined) return 'unknown';
  return pid === undefined ? pod : `${pod} (${pid})`;
}

/** Returns `1 lock` or `2,000 locks`. */
export function formatCount(count: number, singular: string, plural = `${singular}s`): string {
  return `${count.toLocaleString('en')} ${count === 1 ? singular : plural}`;
}

const ENDS: Readonly<Record<HoldEnd, string>> = {
  ended: 'ended',
  released: 'released',
  expired: 'expired: not renewed in time',
  lost: 'lost',
  forced: 'released by force',
};
const LOSS_REASONS: Readonly<Record<NonNullable<PastHold['reason']>, string>> = {
  expired: 'not renewed in time',
  taken: 'released by force or deleted in the store',
  disconnected: 'the connection to the lock store was closed',
  'max-hold': 'held for longer than maxHold',
  shutdown: 'the application shut down',
  released: 'already released',
};

/** Says how and why a hold ended. */
export function formatEnd({ end, reason }: Pick<PastHold, 'end' | 'reason'>): string {
  return end === 'lost' && reason ? `lost: ${LOSS_REASONS[reason]}` : ENDS[end];
}
