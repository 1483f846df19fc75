import { CLOCK } from './lua.js';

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
export const afterMarks = (release: string): string => `
  local signature = string.sub(redis.sha1hex(owner), 1, 10)
  if redis.call('GET', lock) ~= owner then
    return redis.call('GET', KEYS[firstMark]) == signature and 0 or { 0, 0 }
  end
  local nextName, lastMs = firstMark, nil
  for ms in string.gmatch(markList, '%d+') do
    redis.call('SET', KEYS[nextName], signature, 'PX', ms)
    nextName, lastMs = nextName + 1, ms
  end
  redis.call('SET', KEYS[nextName], string.sub(KEYS[nextName - 1], #lock + 2, -#':done' - 1), 'PX', lastMs)${release}`;
