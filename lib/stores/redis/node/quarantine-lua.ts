import { TICKET_INFIX } from '../../support/owner.js';
import type { NodeVerb } from './lock-node.js';
import { BODIES, CLOCK, FIND_MARK, TRY_WRITE } from './lua.js';

/*
 * Two Redis keys show whether a server still has the data on which locks rely.
 * - The marker is the time at which the last quarantine began, in ms since 1970. A negative marker causes none: an
 *   instance has found the server empty at that time, and could not know that it was ever used.
 * - The origin is `<dataSince> <runId> <runSince>`: when the server was found empty, the process that serves the data,
 *   and when an instance first met that process. `runId` is `-` if no instance could read it.
 *
 * A quarantine counts from the time at which any instance first met the new data or process, because each forgotten
 * lock was last renewed before that. So instances that notice the same loss later don't extend it.
 * A marker in the future comes from a clock that has been corrected since, and is moved to the present.
 */

/** How a node treats a server that is empty when this instance first meets it. */
export interface QuarantineRules {
  /** Whether such a server counts as new, and grants locks at once. */
  readonly trustsNewServer: boolean;
  /** Whether the scripts must write neither the marker nor the origin. */
  readonly readOnly: boolean;
}

/** Declares the variables of FIND_QUARANTINE. */
export const declareQuarantine = (quarantineMs: number, { trustsNewServer, readOnly }: QuarantineRules): string => `
local quarantineMs, trustsNewServer, readOnly = ${quarantineMs}, ${trustsNewServer}, ${readOnly}
local quarantineLeftMs`;

/**
 * Sets `quarantineLeftMs`, once for all requests of a batch. The last key of a script is the marker, and its last
 * argument is the marker that the instance has seen, if any. A flush closes no connection, so only this finds it.
 *
 * The request that starts a quarantine is refused even if that time is over, so that its instance reports the loss.
 * This is no Lua function, because Redis would create that anew for each lock.
 */
const FIND_QUARANTINE = `
  if not quarantineLeftMs then
    local marker, known = redis.call('GET', KEYS[#KEYS]), ARGV[#ARGV]
    local startedMs = tonumber(marker or '')
    if not startedMs and known == '' and trustsNewServer then
      quarantineLeftMs = 0
    elseif startedMs and startedMs < 0 and (marker == known or known == '') then
      quarantineLeftMs = 0
    else${CLOCK}
      local nowMs = math.floor(now / 1000)
      if startedMs and startedMs >= 0 and startedMs <= nowMs then
        quarantineLeftMs = startedMs + quarantineMs - nowMs
      else
        startedMs = math.min(math.abs(startedMs or nowMs), nowMs)
        if not readOnly then redis.call('SET', KEYS[#KEYS], string.format('%.0f', startedMs)) end
        quarantineLeftMs = math.max(1, startedMs + quarantineMs - nowMs)
      end
    end
  end`;

/** A snapshot can bring back a queue of attempts that have long ended, each of which would keep the key for a hand-off. */
const DROP_QUEUE = `
    if (redis.call('GET', queue) or '') ~= '' then redis.call('DEL', queue) end`;

const refuseInQuarantine = (cleanup = ''): string => `${FIND_QUARANTINE}
  if quarantineLeftMs > 0 then${cleanup}
    local holder = redis.call('GET', lock)
    if holder then return { 0, { holder, redis.call('PTTL', lock) } } end
    return { 2, quarantineLeftMs }
  end`;

export const BODIES_WITH_QUARANTINE: Record<NodeVerb, string> = {
  ...BODIES,
  acquire: refuseInQuarantine() + BODIES.acquire,
  queue: refuseInQuarantine(DROP_QUEUE) + BODIES.queue,
  share: `
  if token ~= '0' then${refuseInQuarantine(DROP_QUEUE)}
  end${BODIES.share}`,
  // A snapshot can bring back a ticket whose lock somebody has resumed.
  transfer: `
  if string.find(owner, '${TICKET_INFIX}', 1, true) then${FIND_QUARANTINE}
    if quarantineLeftMs > 0 then return { 2, quarantineLeftMs } end
  end${BODIES.transfer}`,
  // The node may have forgotten a mark. One that it has is valid, so `markDone` works as usual.
  isDone: `${FIND_MARK}${FIND_QUARANTINE}
  return quarantineLeftMs > 0 and { 2, quarantineLeftMs } or { 0, now }`,
  ping: `${TRY_WRITE}${CLOCK}${FIND_QUARANTINE}
  local leftMs = math.max(0, quarantineLeftMs)
  if leftMs > 0 and not redis.call('GET', KEYS[#KEYS]) then return { -leftMs, now } end
  return { leftMs, now }`,
};

/**
 * Compares the server with the origin that the instance has seen, and starts the quarantine if it may have forgotten
 * locks. Returns the marker, the origin, the time, whether a new process may lack writes, and whether it writes an
 * append-only file. If the server refuses a write, it returns only that error, because READONLY as the error of the
 * script would make the client reconnect without end.
 *
 * INFO runs in the script, so that the answer comes from the server that has the data, and not from a proxy.
 * @param checkIn the part of the roll call, whose reply comes last
 */
export const compareOrigin = ({ trustsNewServer, readOnly }: QuarantineRules, checkIn = ''): string => `
local PATTERN = '^(%d+) (%S+) (%d+)$'
local knownData, knownRun, knownRunSince = string.match(ARGV[1], PATTERN)
local survivesPromotion, survivesRestart = ARGV[2] == 'true', ARGV[3] == 'true'
local time = redis.call('TIME')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
local info = redis.pcall('INFO')
-- Some services hide an id behind zeros.
local function field(name) return type(info) == 'string' and string.match(info, '\\n' .. name .. ':(0*[1-9a-f]%x*)') end

local oldMarker, oldOrigin = redis.call('GET', KEYS[1]), redis.call('GET', KEYS[2])
local startedMs = tonumber(oldMarker or '')
local dataSince, run, runSince = string.match(startedMs and oldOrigin or '', PATTERN)
startedMs = startedMs or ${trustsNewServer ? '-nowMs' : 'nowMs'}
dataSince, runSince = tonumber(dataSince) or math.abs(startedMs), tonumber(runSince) or nowMs
local presentRun = field('run_id')
local oldRun = run
if presentRun and presentRun ~= run then run, runSince = presentRun, nowMs end

local mayLackWrites = false
if knownData then
  -- The same process is met anew if another one was the primary in between.
  local isReplaced = presentRun and knownRun ~= '-' and (presentRun ~= knownRun or runSince > tonumber(knownRunSince))
  -- An earlier primary that is in use again can still have its own origin.
  if isReplaced and runSince <= tonumber(knownRunSince) then runSince = nowMs end
  if dataSince > tonumber(knownData) then
    startedMs = math.max(startedMs, dataSince)
  elseif dataSince < tonumber(knownData) then
    startedMs = math.max(startedMs, runSince)
  end
  -- The new data can be much older than the new process, if this instance has missed a flush.
  if isReplaced then
    -- A primary that loads a snapshot also has a second id since Redis 7, but has received nothing as a replica.
    local isPromoted = field('master_replid2') and not string.find(info, 'total_net_repl_input_bytes:0', 1, true)
    if isPromoted then mayLackWrites = not survivesPromotion else mayLackWrites = not survivesRestart end
    if mayLackWrites then startedMs = math.max(startedMs, runSince) end
  end
end

startedMs = math.min(startedMs, nowMs)
local origin = string.format('%.0f %s %.0f', dataSince, run or '-', runSince)
local storedOrigin, rosterReply = origin, nil${checkIn}
local marker = string.format('%.0f', startedMs)
if ${!readOnly} and (marker ~= oldMarker or storedOrigin ~= oldOrigin) then
  local reply = redis.pcall('SET', KEYS[1], marker)
  if type(reply) == 'table' and reply.err then return { reply.err } end
  redis.call('SET', KEYS[2], storedOrigin)
elseif not oldMarker then
  marker = ''
end
return { marker, origin, string.format('%.0f', nowMs), tostring(mayLackWrites), tostring(field('aof_enabled') == '1'), rosterReply }`;
