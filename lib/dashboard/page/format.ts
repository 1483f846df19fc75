import { formatSpacedDuration } from '../../common/format-duration.js';
import type { HoldEnd, LockRow, PastHold } from '../protocol.js';

/** Returns a time relative to the present: `in 5 m` or `5 m ago`. */
export function formatDistance(time: number, now: number): string {
  return time > now ? `in ${formatSpacedDuration(time - now)}` : `${formatSpacedDuration(now - time)} ago`;
}

/** @param lateBefore the jobs are read only every few seconds, so a run after this time may have started already */
export function formatNextRun(nextAt: number | undefined, now: number, lateBefore: number): string {
  if (nextAt === undefined) return 'no next run';
  if (nextAt > now) return `next run ${formatDistance(nextAt, now)}`;
  return nextAt < lateBefore ? `was due ${formatDistance(nextAt, now)}` : 'due now';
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

/** Returns the name of a time zone, or `UTC+05:30` for an offset in minutes. */
export function formatZone(zone: string): string {
  const minutes = Number(zone);
  if (Number.isNaN(minutes)) return zone;
  return `UTC${minutes < 0 ? '-' : '+'}${formatTime(Math.abs(minutes) * 60_000).slice(0, 5)}`;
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
  unknown: 'end unknown: it may have been lost in an outage of the store',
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

/** Says why a lock was lost, for a text that already calls it lost. */
export function formatLossReason({ end, reason }: Pick<PastHold, 'end' | 'reason'>): string {
  if (end === 'expired') return LOSS_REASONS.expired;
  if (end === 'unknown') return 'it may have been lost in an outage of the store';
  return reason ? LOSS_REASONS[reason] : 'the reason is unknown';
}

/** Returns how long a key was held. Undefined if the start is not known. */
export function formatHeldTime({ from, to, end }: PastHold): string | undefined {
  if (from === undefined) return undefined;
  return `${end === 'unknown' ? 'at least ' : ''}${formatSpacedDuration(to - from)}`;
}
