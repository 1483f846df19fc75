import { CLOCK, fenceLifetime } from '../node/lua.js';

/*
 * The roster lists the instances that may hold locks on one Redis. It is a JSON object:
 * - `entries` has the time until which each instance counts, in ms since 1970.
 * - `origin` is the origin to which `reported` and `wasOpen` belong, so that those of a snapshot count for nothing.
 * - `reported` has the instances that have reclaimed all their locks.
 * - `wasOpen` says that this origin may have granted locks, or was flushed. Its pause then allows no reclaim and no
 *   early end.
 * - `waitsUntil` is set if a new instance has begun the pause, because it can't know whether the server was in use. No
 *   report counts before that time, unless an instance that knew the earlier server returns.
 * - `newcomers` has the instances that have checked in during that wait without any lock, each with that origin. They need
 *   no report. In `reported`, they would let 0.11.0 end the wait.
 *
 * The origin is stored with a leading zero. Without that, or if the key `protocol` exists, 0.11.0 sets `hasOldRelease`
 * and ends no pause early. Only 0.11.0 reads that field, and a check-in keeps it.
 */

/** The entry for instances that nobody can name. It never reports, and so keeps the full pause. */
export const UNKNOWN = '?';
/** An instance that has only just heard of a join gets this time to add it to the roster. */
export const SHORTEST_PAUSE_MS = 2000;
/** How long a new instance waits for earlier ones. A client of ioredis pauses for up to 5 s before it connects again. */
export const RETURN_MS = 6000;
/** Each check-in reads and writes the whole roster. */
export const MOST_ENTRIES = 100;

/** The messages on the channel of the roster begin with one of these. */
export const JOINED = 'joined ';
export const LEFT = 'left';
export const RELEASED = 'released ';

/** The last argument of a comparison with a roll call, as JSON. */
export interface CheckIn {
  readonly id: string;
  /** How long its entry must last from now on. */
  readonly lifetimeMs: number;
  readonly quarantineMs: number;
  /** The ids that the instance knows, with spaces between them. They are added if the origin has changed. */
  readonly copy: string;
  /** The origin on which the instance has nothing left to reclaim. Otherwise empty. */
  readonly reportsFor: string;
  /** Whether the instance has started while the server was down, and has not checked in since. */
  readonly startedInOutage: boolean;
  /** Whether the instance is new or waits for a return, and has neither a lock nor a fallback that could give it one. */
  readonly holdsNothing: boolean;
}

/** What a check-in returns, as JSON. */
export interface Roster {
  /** With spaces between them. */
  readonly ids: string;
  /** Those that have not reported, while that keeps a pause. */
  readonly missing: string;
  /** Whether the pause only waits for instances that may have used an earlier server. */
  readonly waitsForReturn: boolean;
  /** Whether this check-in has created the roster. */
  readonly isNew: boolean;
  readonly mayReclaim: boolean;
  /** Whether the pause ends when all these instances have reported. */
  readonly mayEndEarly: boolean;
}

/**
 * Continues `compareOrigin` before that writes, and uses its variables. It sets `startedMs` to 0 to end the pause, and
 * sets `rosterReply` and `storedOrigin`. The third key is the roster.
 */
export const CHECK_IN = `
local me, oldRoster = cjson.decode(ARGV[4]), redis.call('GET', KEYS[3])
local roster = oldRoster and cjson.decode(oldRoster) or { entries = {} }
local hasChanged = knownData and ARGV[1] ~= origin
local isFirstOnOrigin = roster.origin ~= origin
if isFirstOnOrigin then roster.origin, roster.reported, roster.wasOpen = origin, {}, oldRun == run end
if isFirstOnOrigin or (roster.waitsUntil or 0) <= nowMs then roster.waitsUntil = nil end
if me.startedInOutage and isFirstOnOrigin and not roster.wasOpen and startedMs + me.quarantineMs <= nowMs then
  -- The instances of a snapshot may have ended with the server. One that returns adds those that it knows.
  startedMs, roster.entries, roster.waitsUntil = nowMs, {}, nowMs + ${RETURN_MS}
elseif hasChanged and roster.waitsUntil then
  -- This instance knows whether the server has lost anything.
  if dataSince == tonumber(knownData) and not mayLackWrites then startedMs = 0 end
  roster.waitsUntil = nil
end
local isPaused, waitsForReturn = startedMs + me.quarantineMs > nowMs, roster.waitsUntil ~= nil
-- Without run ids, a restart can't be told from a flush.
local mayBeFlushed = hasChanged and (not presentRun or knownRun == '-' or knownRun == presentRun)
roster.wasOpen = roster.wasOpen or mayBeFlushed or not isPaused

local count, joined = 0, {}
for id, untilMs in pairs(roster.entries) do
  if untilMs <= nowMs and (isFirstOnOrigin or not isPaused) then roster.entries[id] = nil else count = count + 1 end
end
local function enter(id, untilMs)
  if not roster.entries[id] and count >= ${MOST_ENTRIES} then id = '${UNKNOWN}' end
  if not roster.entries[id] then count, joined[#joined + 1] = count + 1, id end
  roster.entries[id] = math.max(roster.entries[id] or 0, untilMs)
end
enter(me.id, nowMs + me.lifetimeMs)
-- These entries end with the pause. Otherwise each restart would revive a crashed instance.
local pauseEndMs = math.max(startedMs, runSince) + me.quarantineMs
if hasChanged then for id in string.gmatch(me.copy, '%S+') do enter(id, pauseEndMs) end end
local hasFoundPause = isPaused and isFirstOnOrigin and not knownData and not waitsForReturn
if mayBeFlushed or hasFoundPause then enter('${UNKNOWN}', pauseEndMs) end

roster.reported[me.id] = (me.reportsFor == origin and not waitsForReturn) or nil
-- A start that fails during the wait must not keep the pause for all later ones.
local newcomers = not isFirstOnOrigin and roster.newcomers or {}
newcomers[me.id] = waitsForReturn and me.holdsNothing and origin or nil
roster.newcomers = isPaused and next(newcomers) and newcomers or nil
local mayEndEarly = not (roster.wasOpen or roster.entries['${UNKNOWN}'])
local ids, missing = {}, {}
for id in pairs(roster.entries) do
  ids[#ids + 1] = id
  if mayEndEarly and not roster.reported[id] and newcomers[id] ~= origin then missing[#missing + 1] = id end
end
if mayEndEarly and #missing == 0 and not waitsForReturn and nowMs >= startedMs + ${SHORTEST_PAUSE_MS} then
  startedMs, roster.wasOpen, mayEndEarly = 0, true, false
end
-- If the server restarts again now, a copy must not pass for the list of all instances.
if waitsForReturn then ids[#ids + 1] = '${UNKNOWN}' end

local written = redis.pcall('SET', KEYS[3], cjson.encode(roster))
if type(written) == 'table' and written.err then
  -- Held locks need their entry while the memory is full. After a write that needs none, Redis refuses no command.
  redis.pcall('PEXPIRE', KEYS[3], '1000000000000')
  written = redis.pcall('SET', KEYS[3], cjson.encode(roster))
  if type(written) == 'table' and written.err then return { written.err } end
end
-- An idle instance can still be connected to the earlier primary, which passes the message on as a replica.
if #joined > 0 or isFirstOnOrigin then redis.pcall('PUBLISH', KEYS[3], '${JOINED}' .. table.concat(joined, ' ')) end
storedOrigin = '0' .. origin
rosterReply = cjson.encode({
  ids = table.concat(ids, ' '),
  missing = table.concat(missing, ' '),
  waitsForReturn = waitsForReturn,
  isNew = not oldRoster,
  mayReclaim = not roster.wasOpen,
  mayEndEarly = mayEndEarly,
})`;

/** Removes the entry of an instance. It doesn't compare, because a test may flush Redis before it closes its application. */
export const LEAVE = `
local roster = cjson.decode(redis.call('GET', KEYS[1]) or '{"entries":{}}')
if not roster.entries[ARGV[1]] then return 0 end
roster.entries[ARGV[1]] = nil
redis.call('SET', KEYS[1], cjson.encode(roster))
redis.pcall('PUBLISH', KEYS[1], '${LEFT}')
return 1`;

/** The channel is a key, so that the client adds its prefix. */
export const PUBLISH = "redis.pcall('PUBLISH', KEYS[1], ARGV[1]) return 0";

/**
 * Writes locks back, over whatever a snapshot has, unless the key has had a later holder. Returns a text with a `1` for
 * each lock that it has written, and a `0` for the others.
 *
 * The keys are the roster and the marker, and then each lock and its fence. The arguments are the origin, the quarantine
 * and the retention of fences, and then the value, the token and the time of each lock.
 */
export const RECLAIM = `local now${CLOCK}
local roster = cjson.decode(redis.call('GET', KEYS[1]) or '{}')
local isPaused = ((tonumber(redis.call('GET', KEYS[2]) or '') or 0) + ARGV[2]) * 1000 > now
local isAllowed, results = isPaused and roster.origin == ARGV[1] and not roster.wasOpen, {}
for index = 1, (#KEYS - 2) / 2 do
  local lock, fence = KEYS[2 * index + 1], KEYS[2 * index + 2]
  local value, token, lockMs = ARGV[3 * index + 1], ARGV[3 * index + 2], ARGV[3 * index + 3]
  results[index] = '0'
  if isAllowed and tonumber(redis.call('GET', fence) or 0) <= tonumber(token) then
    redis.call('SET', lock, value, 'PX', lockMs)
    redis.call('SET', fence, token, 'PX', string.format('%.0f', ${fenceLifetime('token', 'ARGV[3] + lockMs')}))
    results[index] = '1'
  end
end
return table.concat(results)`;
