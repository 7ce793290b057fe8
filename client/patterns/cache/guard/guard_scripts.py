"""The Lua scripts of a penetration guard.

A filter is complete if it has a *seal*: marker items inside the filter itself, derived from the primary's
INFO. Each way of losing an addition leaves a filter without a valid seal:

- A filter that was evicted and recreated has no markers.
- A restart changes ``run_id``, and a failover changes ``role`` or ``master_replid``.
- A copy of the filter that arrives by slot migration or RESTORE changes ``filters_loaded``, even on the node
  that sealed it. Redis lacks this field.

A staging filter has a seal of its own, and markers for the token of its rebuild.

An older copy that RENAME, COPY or MOVE puts in place has a valid seal. Each filter therefore also has a
*record*: a hash with the token of its rebuild and its item count. The record also holds the call counts of
the commands that can replace both keys together. Its key is ARGV[1] of every script, and is in the filter's
slot. It is not declared, because a key-by-key migration rejects a command with a missing second key.
"""

from typing import Final

from pycluster.client.patterns.steps.scripts import Script

MARKERS_PER_SET: Final = 16
"""Even at an error rate of 0.2, false positives imitate a set of markers with a probability below 1e-11."""
MARKERS_PER_FILTER: Final = 3 * MARKERS_PER_SET

_MARKER_FUNCTIONS: Final = f"""
local function markers(name)
  local items = {{}}
  for i = 1, {MARKERS_PER_SET} do items[i] = 'seal:' .. name .. ':' .. i end
  return unpack(items)
end
local function has_markers(key, name)
  if redis.call('TYPE', key).ok ~= 'MBbloom--' then return false end
  for _, found in ipairs(redis.call('BF.MEXISTS', key, markers(name))) do
    if found ~= 1 then return false end
  end
  return true
end
local function recorded_calls(key, record)
  local fields = redis.pcall('HMGET', record, 'token', 'items', 'calls')
  return fields[1] and has_markers(key, fields[1])
    and redis.call('BF.CARD', key) >= tonumber(fields[2]) and fields[3]
end
"""
_SEALS: Final = (
    _MARKER_FUNCTIONS
    + """
local info = redis.pcall('INFO', 'server', 'replication', 'commandstats')
if info.err then
  return redis.error_reply(
    'NOPERM a penetration guard must be able to run INFO; grant +info to its user (' .. info.err .. ')')
end
local primary = table.concat({
  info:match('run_id:(%x+)'), info:match('\\nrole:(%a+)'), info:match('master_replid:(%x+)'),
  info:match('filters_loaded:(%d+)') or ''}, ':')
local complete_seal, staging_seal = 'complete:' .. primary, 'staging:' .. primary
local function count_calls(command)
  local _, last = info:find('cmdstat_' .. command .. ':calls=', 1, true)
  return last and info:match('^%d+', last + 1) or '0'
end
local calls = count_calls('swapdb')
if not info:find('filters_loaded:', 1, true) then
  info = info:lower()
  calls = table.concat(
    {calls, count_calls('restore'), count_calls('restore-asking'), count_calls('bf.loadchunk')}, ':')
end
local function is_intact(key, record, seal)
  return has_markers(key, seal) and recorded_calls(key, record) == calls
end
"""
)
# A filter that misses an item must not survive, for example if it cannot grow for lack of memory.
_INSERT_FUNCTION: Final = """
local function insert(key, ...)
  local results = redis.pcall('BF.INSERT', key, 'NOCREATE', 'ITEMS', ...)
  local failure = results.err and results
  for _, result in ipairs(results) do
    if type(result) == 'table' then failure = result end
  end
  if failure then redis.call('UNLINK', key) end
  return failure
end
"""
# The write changes nothing, but a partitioned primary rejects it. The new primary may have additional IDs.
CHECK: Final = Script(
    _SEALS
    + """
if not is_intact(KEYS[1], ARGV[1], complete_seal) then return false end
redis.call('PEXPIRE', KEYS[1], 1, 'GT')
if #ARGV == 1 then return {} end
return redis.call('BF.MEXISTS', KEYS[1], unpack(ARGV, 2))
""",
    repeatable=True,
)
# The record is inaccessible while it is being migrated, but a migration invalidates the seal anyway.
ADD: Final = Script(
    _MARKER_FUNCTIONS
    + _INSERT_FUNCTION
    + """
local is_recorded = recorded_calls(KEYS[1], ARGV[1])
if redis.call('TYPE', KEYS[1]).ok == 'MBbloom--' and not insert(KEYS[1], unpack(ARGV, 2)) and is_recorded then
  redis.call('HSET', ARGV[1], 'items', redis.call('BF.CARD', KEYS[1]))
elseif redis.pcall('EXISTS', ARGV[1]) == 1 then
  redis.call('UNLINK', ARGV[1])
end
""",
    repeatable=True,
)

# In the scripts of a rebuild, KEYS[1] is the staging filter and ARGV[2] is the rebuild's token.
_REBUILD_FUNCTIONS: Final = (
    _SEALS
    + _INSERT_FUNCTION
    + """
local token, ttl_ms = ARGV[2], ARGV[3]
local function is_ours(key, record, seal) return is_intact(key, record, seal) and has_markers(key, token) end
local function write_record(key, record)
  redis.call('HSET', record, 'token', token, 'items', redis.call('BF.CARD', key), 'calls', calls)
  redis.call('PEXPIRE', record, ttl_ms)
  return redis.call('PEXPIRE', key, ttl_ms)
end
"""
)
BEGIN: Final = Script(
    _REBUILD_FUNCTIONS
    + """
if has_markers(KEYS[1], staging_seal) then return has_markers(KEYS[1], token) end
redis.call('UNLINK', KEYS[1])
local reserved = redis.pcall('BF.RESERVE', KEYS[1], ARGV[4], ARGV[5])
if reserved.err then
  return redis.error_reply(
    reserved.err .. ' (while creating the Bloom filter of a penetration guard, for ' .. ARGV[5] .. ' items)')
end
redis.call('PEXPIRE', KEYS[1], ttl_ms)
return insert(KEYS[1], markers(staging_seal)) or insert(KEYS[1], markers(token))
  or write_record(KEYS[1], ARGV[1])
""",
    repeatable=True,
)
FILL: Final = Script(
    _REBUILD_FUNCTIONS
    + """
if not is_ours(KEYS[1], ARGV[1], staging_seal) then return false end
return insert(KEYS[1], unpack(ARGV, 4)) or write_record(KEYS[1], ARGV[1])
""",
    repeatable=True,
)
# KEYS[2] is the filter and ARGV[4] is its record.
PUBLISH: Final = Script(
    _REBUILD_FUNCTIONS
    + """
if not is_ours(KEYS[1], ARGV[1], staging_seal) then return is_ours(KEYS[2], ARGV[4], complete_seal) end
local failure = insert(KEYS[1], markers(complete_seal))
if failure then return failure end
redis.call('RENAME', KEYS[1], KEYS[2])
redis.call('UNLINK', ARGV[1])
return write_record(KEYS[2], ARGV[4])
""",
    repeatable=True,
)
ABORT: Final = Script(
    _MARKER_FUNCTIONS
    + """
if has_markers(KEYS[1], ARGV[2]) then
  redis.call('UNLINK', KEYS[1])
  redis.call('UNLINK', ARGV[1])
end
""",
    repeatable=True,
)
