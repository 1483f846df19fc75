import { hash } from 'node:crypto';
import { withTimeout } from '../../../common/promises.js';
import type { Timers } from '../../../common/runtime.js';
import { MAX_LOG_ENTRIES } from '../../support/shared-logs.js';
import type { RedisClient } from '../redis-client.js';
import { logNames } from './key-names.js';
import type { NodeLogs } from './lock-node.js';
import { toText, unexpectedReply } from './reply-parser.js';

const TIMEOUT_MS = 1000;
/** In each of the parts: enough for 2,000 jobs with all their logs. */
const MAX_LOGS = 320;
const FULL_WARNING =
  'Redis has no room for more scheduled jobs, and has dropped a part of their history. Lost or missed runs may be neither ' +
  'reported nor caught up. One namespace holds about 2,000 jobs: give some applications another `namespace`, or let one job call a method with `oncePerTick` for each key.';

/*
 * Each part is a JSON object with the logs by name. A log is an array: the time at which it expires, in ms since 1970,
 * and its entries. Hashes or lists would need commands that locks don't need, and that existing users may not run.
 */
const CLOCK = `
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)`;

const APPEND = `${CLOCK}
local name, entry, keepForMs = ARGV[1], ARGV[2], tonumber(ARGV[3])
local logs = cjson.decode(redis.call('GET', KEYS[1]) or '{}')
local log = logs[name]
if not log or log[1] <= now then log = {} end
log[1] = now + keepForMs
log[#log + 1] = entry
if #log > ${MAX_LOG_ENTRIES + 1} then table.remove(log, 2) end
logs[name] = log
local count, first, last = 0, name, 0
for other, entries in pairs(logs) do
  if entries[1] <= now then
    logs[other] = nil
  else
    count, last = count + 1, math.max(last, entries[1])
    if entries[1] < logs[first][1] then first = other end
  end
end
if count > ${MAX_LOGS} then logs[first] = nil end
redis.call('SET', KEYS[1], cjson.encode(logs), 'PX', string.format('%.0f', math.max(last - now, 1)))
return count > ${MAX_LOGS} and 2 or 1`;

const READ = `${CLOCK}
local parts = { string.format('%.0f', now) }
for index, key in ipairs(KEYS) do parts[index + 1] = redis.call('GET', key) or '{}' end
return parts`;

/** Like `READ`, but each part has only one log: the name in `ARGV` at the index of its key. */
const READ_NAMED = `${CLOCK}
local parts, decoded = { string.format('%.0f', now) }, {}
for index, key in ipairs(KEYS) do
  decoded[key] = decoded[key] or cjson.decode(redis.call('GET', key) or '{}')
  local log = decoded[key][ARGV[index]]
  parts[index + 1] = log and cjson.encode({ [ARGV[index]] = log }) or '{}'
end
return parts`;

export function createNodeLogs(
  client: RedisClient,
  root: string,
  timers: Timers,
  warn: (message: string) => void,
): NodeLogs {
  const names = logNames(root);
  const keyOf = (log: string): string => names[Number.parseInt(hash('sha256', log).slice(0, 8), 16) % names.length]!;
  let hasWarned = false;
  const run = async (script: string, keys: readonly string[], ...args: string[]): Promise<unknown> => {
    if (client.status !== 'ready') throw new Error('not connected (`npx nestjs-fenced-lock status` shows why)');
    return withTimeout(client.eval(script, keys.length, ...keys, ...args), TIMEOUT_MS, timers);
  };
  return {
    async append(log, entry, keepForMs) {
      const reply = await run(APPEND, [keyOf(log)], log, entry, String(Math.ceil(keepForMs)));
      const isFull = Number(reply) === 2;
      if (!isFull && Number(reply) !== 1) throw new Error(unexpectedReply(reply));
      if (isFull && !hasWarned) warn(FULL_WARNING);
      hasWarned ||= isFull;
    },
    async read(wanted) {
      const keys = wanted?.map(keyOf) ?? names;
      const reply = await run(wanted ? READ_NAMED : READ, keys, ...(wanted ?? []));
      const texts = Array.isArray(reply) ? reply.map(toText) : [];
      if (texts.length !== keys.length + 1) throw new Error(unexpectedReply(reply));
      const [now, ...parts] = texts.map((text) => JSON.parse(text ?? '') as unknown);
      const logs = (parts as Record<string, [number, ...string[]]>[]).flatMap(Object.entries<[number, ...string[]]>);
      return new Map(
        logs.flatMap(([name, [expiresAt, ...entries]]) => (expiresAt > (now as number) ? [[name, entries]] : [])),
      );
    },
  };
}
