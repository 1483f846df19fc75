import type { QueuePlace } from './lock-node.js';

/*
 * In the queue of a key, an owner can end with the stamp `/@<arrival>+<deadline>`: when its call came, and when it gives
 * up, in µs on the clock of the server. The scripts of 0.11.0 take the stamp for a part of the owner. So they keep it in
 * the queue, and copy it to a lock that they reserve.
 */

/** A wait counts as equal to another up to this factor, because a call can have used some of it before it joins. */
export const SAME_WAIT = 1.25;
/** Stands for an endless wait, so that a deadline stays an exact number in Lua. */
const LONGEST_WAIT_MS = 1e12;

/**
 * Returns the argument `position`: `<times><side><previous owner>`.
 * - `times` is `<waited>,<wait>` in µs, or empty for an entry without a stamp.
 * - `side` is `^` to join at the front, `+` to join at the end, and `=` if the previous owner is of the same call.
 */
export function toPosition({ atFront, arrival, previousOwner = '' }: QueuePlace): string {
  if (atFront) return `^${previousOwner}`;
  if (!arrival) return `+${previousOwner}`;
  return `${toMicroseconds(arrival.waitedMs)},${toMicroseconds(arrival.waitMs)}${arrival.isRepeat ? '=' : '+'}${previousOwner}`;
}

export function toMicroseconds(ms: number): number {
  return Math.round(Math.min(Math.max(ms, 0), LONGEST_WAIT_MS) * 1000);
}

export const READ_POSITION = `
  local times, side, previous = string.match(position, '^([%d,]*)(.?)(.*)')`;

/** Returns an expression for the owner in the variable `name`, which can be false. */
export const withoutStamp = (name: string): string => `${name} and (string.gsub(${name}, '/@%d+%+%d+$', ''))`;

/**
 * Adds the stamp to `name`, and moves `place` in `list`. Needs `now`, and `replaced`, the entry of the previous owner.
 *
 * An entry passes another one only if it came first, and its wait is not longer. Otherwise, a backlog would use up the
 * short wait of another call. Nobody passes an entry without a stamp, which could otherwise wait forever.
 */
export const SORT_BY_ARRIVAL = `
        local function stampOf(entry)
          local cameAt, endsAt = string.match(entry or '', '/@(%d+)%+(%d+)/')
          if cameAt then return tonumber(cameAt), endsAt - cameAt end
        end
        local waited, wait = string.match(times, '(%d+),(%d+)')
        -- A slow request makes an arrival seem later, so the earliest one of a call is the most exact.
        local arrival = math.min(now - waited, side == '=' and stampOf(replaced) or now)
        wait = tonumber(wait)
        name = owner .. string.format('/@%.0f+%.0f', arrival, arrival + wait)
        while true do
          local before, waitBefore = stampOf(list[place - 1])
          local after, waitAfter = stampOf(list[place])
          if before and arrival < before and wait <= waitBefore * ${SAME_WAIT} then place = place - 1
          elseif after and after < arrival and waitAfter <= wait * ${SAME_WAIT} then place = place + 1
          else break end
        end`;
