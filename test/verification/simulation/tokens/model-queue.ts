import { toMicroseconds } from '../../../../lib/stores/redis/node/arrival-lua.js';
import type { Arrival } from '../../../../lib/stores/support/arrival.js';

/** In µs on the clock of the server. */
export interface Stamp {
  readonly arrival: number;
  readonly deadline: number;
}

/** A waiting attempt. It gets the key for `ms` at first. */
export interface QueueEntry {
  readonly owner: string;
  readonly stamp: Stamp | undefined;
  readonly ms: number;
  readonly secret: string;
}

const ENTRY = /^(.+?)(?:\/@(\d+)\+(\d+))?\/(\d+)\/([^/]*)$/;

export function parseQueue(text: string): QueueEntry[] {
  const entries = text.split(' ').filter(Boolean);
  return entries.map((entry) => {
    const [, owner = '', arrival, deadline, ms, secret = ''] = ENTRY.exec(entry)!;
    const stamp = arrival === undefined ? undefined : { arrival: Number(arrival), deadline: Number(deadline) };
    return { owner, stamp, ms: Number(ms), secret };
  });
}

export function formatQueue(entries: readonly QueueEntry[]): string {
  return entries.map((entry) => `${nameOf(entry)}/${entry.ms}/${entry.secret}`).join(' ');
}

export function nameOf({ owner, stamp }: QueueEntry): string {
  return stamp ? `${owner}/@${stamp.arrival}+${stamp.deadline}` : owner;
}

export function indexOf(entries: readonly QueueEntry[], owner: string | undefined): number {
  return entries.findIndex((entry) => entry.owner === owner);
}

export function toStamp({ waitedMs, waitMs, isRepeat }: Arrival, nowMs: number, replaced?: QueueEntry): Stamp {
  const earlier = isRepeat ? replaced?.stamp?.arrival : undefined;
  const arrival = Math.min(nowMs * 1000 - toMicroseconds(waitedMs), earlier ?? Number.POSITIVE_INFINITY);
  return { arrival, deadline: arrival + toMicroseconds(waitMs) };
}

/** Returns where an entry ends up that joins `others` at `place`. */
export function sortedPlace(
  others: readonly QueueEntry[],
  place: number,
  stamp: Stamp,
  passes: (one: Stamp, other: Stamp) => boolean,
): number {
  const [before, after] = [others[place - 1]?.stamp, others[place]?.stamp];
  if (before && passes(stamp, before)) return sortedPlace(others, place - 1, stamp, passes);
  return after && passes(after, stamp) ? sortedPlace(others, place + 1, stamp, passes) : place;
}
