import { hash } from 'node:crypto';
import { FailureError } from '../../../common/failure.js';
import { logOnce } from '../../../common/log-once.js';
import type { Timers } from '../../../common/runtime.js';
import { MAX_LOG_ENTRIES, PAGE_BYTES, type SharedLogs } from '../../support/shared-logs.js';
import type { RedisClient } from '../redis-client.js';
import { awaitReply } from './connection-problems.js';
import { logNames } from './key-names.js';
import type { NodeLogs } from './lock-node.js';
import { createNodeArchive, type RunScript } from './node-archive.js';
import { toText, unexpectedReply } from './reply-parser.js';

const TIMEOUT_MS = 1000;
/** In each of the parts: enough for 2,000 jobs with all their logs. */
const MAX_LOGS = 320;
const NAMES_PER_PAGE = 100;
/** Redis does nothing else while a script decodes parts, which takes about 5 ms for this size. */
const MAX_DECODED_BYTES = 500_000;
const FULL_WARNING =
  'Redis has no room for more scheduled jobs, and has dropped a part of their history. Lost or missed runs may be neither ' +
  'reported nor caught up. One namespace holds about 2,000 jobs: give some applications another `namespace`, or let one job with a lock loop over the keys.';

/*
 * Each part is a JSON object with the logs by name. A log is an array: the time at which it expires, in ms since 1970,
 * and its entries. Hashes or lists would need commands that locks don't need, and that existing users may not run.
 */
const CLOCK = `
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)`;

/** The arguments after the first three are the entries to add, and then those to remove. */
const CHANGE = `${CLOCK}
local name, keepForMs, lastAdded = ARGV[1], tonumber(ARGV[2]), 3 + tonumber(ARGV[3])
local logs = cjson.decode(redis.call('GET', KEYS[1]) or '{}')
local before = logs[name]
if not before or before[1] <= now then before = { 0 } end
local isRemoved, log = {}, { before[1] }
for index = lastAdded + 1, #ARGV do isRemoved[ARGV[index]] = true end
for index = 2, #before do
  if not isRemoved[before[index]] then log[#log + 1] = before[index] end
end
if lastAdded > 3 then log[1] = now + keepForMs elseif #log == #before then return 1 end
for index = 4, lastAdded do log[#log + 1] = ARGV[index] end
while #log > ${MAX_LOG_ENTRIES + 1} do table.remove(log, 2) end
logs[name] = #log > 1 and log or nil
local count, first, last = 0, nil, 0
for other, entries in pairs(logs) do
  if entries[1] <= now then
    logs[other] = nil
  else
    count, last = count + 1, math.max(last, entries[1])
    if not first or entries[1] < logs[first][1] then first = other end
  end
end
if count > ${MAX_LOGS} then logs[first] = nil end
redis.call('SET', KEYS[1], cjson.encode(logs), 'PX', string.format('%.0f', math.max(last - now, 1)))
return count > ${MAX_LOGS} and 2 or 1`;

/**
 * Returns the time, how many of the keys are finished, where to continue in the next one, and parts. A part that is larger
 * than a page is split by the names of its logs: `ARGV[1]` is empty, or `>` and the last name of the page before.
 */
const READ_PAGE = `${CLOCK}
local page, room = { string.format('%.0f', now), '0', '' }, ${PAGE_BYTES}
for index, key in ipairs(KEYS) do
  local part = redis.call('GET', key) or '{}'
  if #part > room and index > 1 then break end
  if #part > room or (index == 1 and ARGV[1] ~= '') then
    local logs, names = cjson.decode(part), {}
    for name in pairs(logs) do
      if ARGV[1] == '' or name > ARGV[1]:sub(2) then names[#names + 1] = name end
    end
    table.sort(names)
    for position, name in ipairs(names) do
      page[#page + 1] = cjson.encode({ [name] = logs[name] })
      room = room - #page[#page]
      if room <= 0 and position < #names then
        page[3] = '>' .. name
        return page
      end
    end
  else
    page[#page + 1], room = part, room - #part
  end
  page[2] = tostring(index)
end
return page`;

/** Like `READ_PAGE`, but each part has only one log: the name in `ARGV` at the index of its key. */
const READ_NAMED = `${CLOCK}
local page, room = { string.format('%.0f', now), '0', '' }, ${PAGE_BYTES}
local decoded, decodedBytes = {}, 0
for index, key in ipairs(KEYS) do
  if not decoded[key] then
    if decodedBytes > ${MAX_DECODED_BYTES} then break end
    local part = redis.call('GET', key) or '{}'
    decoded[key], decodedBytes = cjson.decode(part), decodedBytes + #part
  end
  local log = decoded[key][ARGV[index]]
  if log then
    page[#page + 1] = cjson.encode({ [ARGV[index]] = log })
    room = room - #page[#page]
  end
  page[2] = tostring(index)
  if room <= 0 then break end
end
return page`;

type Part = Record<string, [expiresAt: number, ...entries: string[]]>;

interface Page {
  readonly logs: readonly [name: string, entries: readonly string[]][];
  /** How many of the keys need no further request. */
  readonly finished: number;
  readonly position: string;
}

export function createNodeLogs(
  client: RedisClient,
  root: string,
  timers: Timers,
  warn: (message: string) => void,
  onTimeout: () => void,
): NodeLogs {
  const parts = logNames(root);
  const keyOf = (log: string): string => parts[Number.parseInt(hash('sha256', log).slice(0, 8), 16) % parts.length]!;
  const warnOnce = logOnce(warn);
  const run: RunScript = async (script, keys, args) => {
    if (client.status !== 'ready')
      throw new FailureError({ reason: 'not connected (`node_modules/.bin/nestjs-fenced-lock status` shows why)' });
    return awaitReply(client.eval(script, keys.length, ...keys, ...args), TIMEOUT_MS, timers, onTimeout);
  };
  const replace: NodeLogs['archive']['replace'] = async (log, removed, added, keepForMs) => {
    const args = [log, String(Math.ceil(keepForMs)), String(added.length), ...added, ...removed];
    const reply = await run(CHANGE, [keyOf(log)], args);
    const isFull = Number(reply) === 2;
    if (!isFull && Number(reply) !== 1) throw new FailureError(unexpectedReply(reply));
    if (isFull) warnOnce(FULL_WARNING);
  };
  const readAll = async (): Promise<SharedLogs> => {
    const pages: Page[] = [];
    for (let next = 0; next < parts.length; next += pages.at(-1)!.finished)
      pages.push(toPage(await run(READ_PAGE, parts.slice(next), [pages.at(-1)?.position ?? ''])));
    return new Map(pages.flatMap(({ logs }) => logs));
  };
  const readNamed = async (names: readonly string[]): Promise<SharedLogs> => {
    // In this order, each part is decoded as rarely as possible.
    const wanted = names.map((name) => ({ name, key: keyOf(name) }));
    wanted.sort((one, other) => parts.indexOf(one.key) - parts.indexOf(other.key));
    const pages: Page[] = [];
    for (let next = 0; next < wanted.length; next += pages.at(-1)!.finished) {
      const batch = wanted.slice(next, next + NAMES_PER_PAGE);
      const [keys, args] = [batch.map(({ key }) => key), batch.map(({ name }) => name)];
      pages.push(toPage(await run(READ_NAMED, keys, args)));
    }
    return new Map(pages.flatMap(({ logs }) => logs));
  };
  return {
    read: (names) => (names ? readNamed(names) : readAll()),
    archive: { replace, ...createNodeArchive(run, root) },
  };
}

function toPage(reply: unknown): Page {
  const [now, finished, position, ...parts] = Array.isArray(reply) ? reply.map(toText) : [];
  const hasAdvanced = Number(finished) > 0 || Boolean(position);
  if (position === undefined || !hasAdvanced) throw new FailureError(unexpectedReply(reply));
  const logs = parts
    .flatMap((part) => Object.entries(JSON.parse(part ?? '') as Part))
    .filter(([, [expiresAt]]) => expiresAt > Number(now));
  return { logs: logs.map(([name, [, ...entries]]) => [name, entries]), finished: Number(finished), position };
}
