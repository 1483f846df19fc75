import { FailureError } from '../../../common/failure.js';
import { MAX_LOG_ENTRIES, PAGE_BYTES, type LogArchive } from '../../support/shared-logs.js';
import { archiveNames } from './key-names.js';
import { toText, unexpectedReply } from './reply-parser.js';

export type RunScript = (script: string, keys: readonly string[], args: readonly string[]) => Promise<unknown>;

/*
 * Each entry of a log in the archive is a string of its own, so a write adds only this entry to the append-only file and
 * to the stream of the replicas. A new entry takes the key of the oldest one.
 */

const LOGS_PER_PAGE = 32;

/** Entries get twice the time that is asked for, so that most writes don't have to extend the others. */
const ADD = `
local keepForMs, twice = tonumber(ARGV[1]), ARGV[2]
local times, isStored = {}, {}
for index, key in ipairs(KEYS) do
  local entry = redis.call('GET', key)
  times[index] = entry and tonumber(entry:match('^%d+')) or -1
  if entry then
    isStored[entry] = true
    if redis.call('PTTL', key) < keepForMs then redis.call('PEXPIRE', key, twice) end
  end
end
for position = 3, #ARGV do
  local entry, oldest = ARGV[position], 1
  local time = tonumber(entry:match('^%d+'))
  for index = 2, #KEYS do
    if times[index] < times[oldest] then oldest = index end
  end
  if not isStored[entry] and time >= times[oldest] then
    redis.call('SET', KEYS[oldest], entry, 'PX', twice)
    times[oldest], isStored[entry] = time, true
  end
end
return 1`;

/** `ARGV` has the earliest time and the count for each log. Returns the entries of the first logs, until the page is full. */
const READ = `
local page, room = {}, ${PAGE_BYTES}
for log = 1, #ARGV / 2 do
  local since, count, found, entries = tonumber(ARGV[2 * log - 1]), tonumber(ARGV[2 * log]), {}, {}
  for index = (log - 1) * ${MAX_LOG_ENTRIES} + 1, log * ${MAX_LOG_ENTRIES} do
    local entry = redis.call('GET', KEYS[index])
    local time = entry and tonumber(entry:match('^%d+'))
    if time and time >= since then found[#found + 1] = { time, entry } end
  end
  table.sort(found, function(one, other) return one[1] > other[1] end)
  for index = 1, math.min(count, #found) do
    entries[index], room = found[index][2], room - #found[index][2]
  end
  page[log] = entries
  if room <= 0 then break end
end
return page`;

export function createNodeArchive(run: RunScript, root: string): Pick<LogArchive, 'add' | 'read'> {
  const keysOf = (log: string): string[] => archiveNames(root, log, MAX_LOG_ENTRIES);
  return {
    async add(log, entries, keepForMs) {
      const times = [keepForMs, 2 * keepForMs].map((ms) => String(Math.ceil(ms)));
      const reply = await run(ADD, keysOf(log), [...times, ...entries]);
      if (Number(reply) !== 1) throw new FailureError(unexpectedReply(reply));
    },
    async read(queries) {
      const logs = new Map<string, string[]>();
      for (let next = 0; next < queries.length;) {
        const batch = queries.slice(next, next + LOGS_PER_PAGE);
        const keys = batch.flatMap(({ log }) => keysOf(log));
        const args = batch.flatMap(({ since, count }) => [String(since), String(count)]);
        const page = await run(READ, keys, args);
        const isPage =
          Array.isArray(page) && page.length > 0 && page.length <= batch.length && page.every(Array.isArray);
        if (!isPage) throw new FailureError(unexpectedReply(page));
        for (const [index, entries] of (page as unknown[][]).entries()) {
          const texts = entries.flatMap((entry) => toText(entry) ?? []);
          if (texts.length > 0) logs.set(batch[index]!.log, texts);
        }
        next += page.length;
      }
      return logs;
    },
  };
}
