import { hash } from 'node:crypto';
import { CLOCK, release, wake } from './lua.js';

const TAG_LENGTH = 12;

/*
 * These functions extend a script of lua.ts for a request with marks. They use two more variables:
 * - `firstMark` is the index of the first mark in KEYS.
 * - `markList` is the argument that describes the marks: for an attempt their number, for a release their times in ms.
 */

/**
 * Refuses an attempt if the key has one of the marks. That comes before the quarantine, because a mark that the node has
 * is valid. Returns the clock, and then either the reply of the attempt, or the status 1 and the places of the marks.
 */
export const unlessMarked = (attempt: string): string => `${CLOCK}
  local found = {}
  for place = 0, tonumber(markList) - 1 do
    if redis.call('GET', KEYS[firstMark + place]) then found[#found + 1] = place end
  end
  if #found > 0 then return { now, { 1, found } } end
  local function attempt()${attempt}
  end
  return { now, attempt() }`;

/**
 * Writes the marks before a release. If the memory is full, the first write fails, and the key stays taken. Each mark
 * contains a short hash of its owner, so that a repetition can tell its own success from a lost lock. The name after
 * the marks is `lastDone`.
 */
export const afterMarks = (body: string): string => `
  local signature = string.sub(redis.sha1hex(owner), 1, 10)
  if redis.call('GET', lock) ~= owner then
    return redis.call('GET', KEYS[firstMark]) == signature and 0 or { 0, 0 }
  end
  local nextName, lastMs = firstMark, nil
  for ms in string.gmatch(markList, '%d+') do
    redis.call('SET', KEYS[nextName], signature, 'PX', ms)
    nextName, lastMs = nextName + 1, ms
  end
  redis.call('SET', KEYS[nextName], string.sub(KEYS[nextName - 1], #lock + 2, -#':done' - 1), 'PX', lastMs)${body}`;

/** Returns the start of the secret of an attempt with this first mark, by which the release that writes the mark finds it. */
export function tagOf(mark: string): string {
  return hash('sha1', mark).slice(0, TAG_LENGTH);
}

/** Also wakes the attempts that wait for the same work. Otherwise, each would get the key in turn, only to find the marks. */
export const RELEASE_WITH_MARKS = afterMarks(
  release(`
  if entries then
    local tag = string.sub(redis.sha1hex(string.sub(KEYS[firstMark], #lock + 2, -#':done' - 1)), 1, ${TAG_LENGTH})${wake("' .. tag .. '%S+", 'false')}
  end`),
);
