/** The value of a lock that readers hold. No owner is called like this. */
export const READERS = '*';
/** Up to this length, `readers` names new readers itself, which saves four commands. That is about 15 readers. */
const UNGROUPED_BYTES = 1024;

/*
 * While readers hold a key, its lock contains `*` and expires with the last of them. So every other request treats it
 * like the lock of another owner. `readers` contains the time when it expires, and then the owner and the end of each
 * reader, in ms: `<end>\n<owner> <end>\n<owner> <end>`. It is only valid while the lock contains `*`.
 *
 * A request copies each list that it changes, and a sorted set would need more rights. So further readers are in a tree
 * of short lists: the hash of an owner selects its `group`, and there its `subgroup`, which names it. Such a list is only
 * valid while the one above has the entry `*<last character of its name>:<number of readers> <last end>`. Groups and
 * subgroups begin with a time before which none of their entries expires.
 */

/**
 * Sets `readerEnd` to the end of the owner, or 0. `path` gets each list on the way to it, with the place and the content
 * of the entry that leads on. Needs `now` and `isShared`.
 */
export const FIND_READER = `
  local nowMs, lists, path, readerEnd = math.floor(now / 1000), { readers, group, subgroup }, {}, 0
  local text = isShared and redis.call('GET', readers) or '0'
  for level = 1, 3 do
    local step = { text = text, from = #text + 1, rest = #text + 1, count = 0, endsAt = 0, label = '' }
    path[level] = step
    local from, to = string.find(text, '\\n' .. owner .. ' ', 1, true)
    if from then
      local ms, rest = string.match(text, '^(%d+)()', to + 1)
      readerEnd = tonumber(ms)
      step.from, step.rest, step.count, step.endsAt = from, rest, 1, readerEnd
    end
    if from or level == 3 then break end
    step.label = '\\n*' .. string.sub(lists[level + 1], -1) .. ':'
    from, to = string.find(text, step.label, 1, true)
    if from then
      local count, ms, rest = string.match(text, '^(%d+) (%d+)()', to + 1)
      step.from, step.rest, step.count, step.endsAt = from, rest, tonumber(count), tonumber(ms)
    elseif level == 1 and #text < ${UNGROUPED_BYTES} then
      break
    end
    text = step.endsAt > nowMs and redis.call('GET', lists[level + 1]) or '0'
  end`;

/**
 * Writes the lists of `path` from the bottom. `count` and `endsAt` describe the new entry of each, and `endsAt` is 0
 * afterwards if no reader is left. Other entries are only read if one may have expired, or if the last end is gone.
 */
const WRITE_PATH = `
  for level = #path, 1, -1 do
    local step, above = path[level], path[level - 1]
    local head, start = string.match(step.text, '^(%d+)()')
    local name = level == #path and '\\n' .. owner or step.label .. count
    local entry = endsAt > 0 and name .. string.format(' %.0f', endsAt) or ''
    local all = string.sub(step.text, start, step.from - 1) .. string.sub(step.text, step.rest) .. entry
    local firstEnd = tonumber(head)
    local lastEnd = above and above.endsAt or firstEnd
    local wasLast = step.endsAt == lastEnd and endsAt < lastEnd
    if firstEnd <= nowMs or wasLast and not string.find(all, string.format(' %.0f', lastEnd), 1, true) then
      count, endsAt, firstEnd = 0, 0, 2 ^ 53
      all = string.gsub(all, '\\n(%S+) (%d+)', function(other, ms)
        ms = tonumber(ms)
        if ms <= nowMs then return '' end
        count = count + (level == 2 and tonumber(string.sub(other, 4)) or 1)
        if ms > endsAt then endsAt = ms end
        if ms < firstEnd then firstEnd = ms end
      end)
    else
      if above then count = above.count - step.count + count end
      if endsAt > 0 and endsAt < firstEnd then firstEnd = endsAt end
      if endsAt < lastEnd then endsAt = lastEnd end
    end
    if endsAt > 0 then
      local expiry = string.format('%.0f', endsAt)
      redis.call('SET', lists[level], (above and string.format('%.0f', firstEnd) or expiry) .. all, 'PXAT', expiry)
      if not above then redis.call('SET', lock, '${READERS}', 'PXAT', expiry) end
    else
      redis.call('DEL', lists[level])
    end
  end`;

/** Lets the owner hold the key for `lockMs`. Needs FIND_READER. */
export const ADD_READER = `
  local count, endsAt = 1, nowMs + lockMs${WRITE_PATH}`;

/** Needs FIND_READER. Its first write needs no memory, as lua.ts explains. WRITE_PATH then replaces or deletes that list. */
export const REMOVE_READER = `
  redis.call('PEXPIRE', lists[#path], fenceMs)
  local count, endsAt = 0, 0${WRITE_PATH}`;

/** Adds the readers to `readerCount`. One that has expired in a group counts until another one changes the group. */
export const COUNT_READERS = `
    for name, ms in string.gmatch(redis.call('GET', readers) or '', '\\n(%S+) (%d+)') do
      if ms * 1000 > now then readerCount = readerCount + tonumber(string.match(name, '^%*.:(%d+)$') or 1) end
    end`;

/*
 * While an exclusive attempt waits for readers, `writer` contains the last token of the key. New readers are refused
 * until that changes, because the key was granted, or until `writer` expires. `writers` expires with it, and contains
 * `\n<process> <end>` for each process that waits, so that one can give up without the others.
 */

/** Reads the waiting processes, without that of the owner, into `others`, and their last end into `endsAt`. */
export const FIND_OTHER_WRITERS = `
  local nowMs, process, lastToken = math.floor(now / 1000), string.match(owner, '^[^/]*'), redis.call('GET', fence) or ''
  local isAnnounced, others, endsAt = redis.call('GET', writer) == lastToken, '', 0
  if isAnnounced then
    others = string.gsub(redis.call('GET', writers) or '', '\\n(%S*) (%d+)', function(other, ms)
      if other == process or tonumber(ms) <= nowMs then return '' end
      endsAt = math.max(endsAt, tonumber(ms))
    end)
  end`;

export const WRITE_WRITERS = `
  redis.call('SET', writer, lastToken, 'PXAT', endsAt)
  redis.call('SET', writers, others, 'PXAT', endsAt)`;
