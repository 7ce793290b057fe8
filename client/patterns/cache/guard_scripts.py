"""The Lua scripts of a penetration guard.

A filter is complete if it has a *seal*: marker items inside the filter itself, derived from the primary's
INFO. Each way of losing an addition leaves a filter without a valid seal:

- A filter that was evicted and recreated has no markers.
- A restart changes ``run_id``, and a failover changes ``role`` or ``master_replid``.
- A copy of the filter that arrives by slot migration or RESTORE changes ``filters_loaded``, even on the node
  that sealed it. Redis lacks this field.

A staging filter has a seal of its own, and markers for the token of its rebuild.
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
"""
_SEALS: Final = (
    _MARKER_FUNCTIONS
    + """
local info = redis.pcall('INFO', 'server', 'replication')
if info.err then
  return redis.error_reply(
    'NOPERM a penetration guard must be able to run INFO; grant +info to its user (' .. info.err .. ')')
end
local primary = table.concat({
  info:match('run_id:(%x+)'), info:match('\\nrole:(%a+)'), info:match('master_replid:(%x+)'),
  info:match('filters_loaded:(%d+)') or ''}, ':')
local complete_seal, staging_seal = 'complete:' .. primary, 'staging:' .. primary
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
CHECK: Final = Script(
    _SEALS
    + """
if not has_markers(KEYS[1], complete_seal) then return false end
if #ARGV == 0 then return {} end
return redis.call('BF.MEXISTS', KEYS[1], unpack(ARGV))
""",
    read_only=True,
)
ADD: Final = Script(
    _INSERT_FUNCTION
    + """
if redis.call('TYPE', KEYS[1]).ok == 'MBbloom--' then insert(KEYS[1], unpack(ARGV)) end
""",
    repeatable=True,
)

# In the scripts of a rebuild, KEYS[1] is the staging filter and ARGV[1] is the rebuild's token.
BEGIN: Final = Script(
    _SEALS
    + _INSERT_FUNCTION
    + """
if has_markers(KEYS[1], staging_seal) then return has_markers(KEYS[1], ARGV[1]) end
redis.call('UNLINK', KEYS[1])
local reserved = redis.pcall('BF.RESERVE', KEYS[1], ARGV[3], ARGV[4])
if reserved.err then
  return redis.error_reply(
    reserved.err .. ' (while creating the Bloom filter of a penetration guard, for ' .. ARGV[4] .. ' items)')
end
redis.call('PEXPIRE', KEYS[1], ARGV[2])
return insert(KEYS[1], markers(staging_seal)) or insert(KEYS[1], markers(ARGV[1])) or 1
""",
    repeatable=True,
)
FILL: Final = Script(
    _SEALS
    + _INSERT_FUNCTION
    + """
if not (has_markers(KEYS[1], staging_seal) and has_markers(KEYS[1], ARGV[1])) then return false end
return insert(KEYS[1], unpack(ARGV, 3)) or redis.call('PEXPIRE', KEYS[1], ARGV[2])
""",
    repeatable=True,
)
PUBLISH: Final = Script(
    _SEALS
    + _INSERT_FUNCTION
    + """
if not (has_markers(KEYS[1], staging_seal) and has_markers(KEYS[1], ARGV[1])) then
  return has_markers(KEYS[2], complete_seal) and has_markers(KEYS[2], ARGV[1])
end
local failure = insert(KEYS[1], markers(complete_seal))
if failure then return failure end
redis.call('RENAME', KEYS[1], KEYS[2])
return redis.call('PEXPIRE', KEYS[2], ARGV[2])
""",
    repeatable=True,
)
ABORT: Final = Script(
    _MARKER_FUNCTIONS + "if has_markers(KEYS[1], ARGV[1]) then redis.call('UNLINK', KEYS[1]) end",
    repeatable=True,
)
