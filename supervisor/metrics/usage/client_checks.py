"""Finds the patterns whose hit rate only the clients know.

A node counts a read as a hit if the key exists. The Python client's caches can still treat it as a miss. A
value with tags may have been invalidated. A loader's result may also be due for a refresh, or be for another
version or other arguments, which depends on the caller and cannot be seen in the value.
"""

import struct
from collections import defaultdict
from collections.abc import Sequence

import trio

from pycluster.supervisor.metrics.usage.node_sampler import Row
from pycluster.supervisor.metrics.usage.patterns import OTHER_KEYS, PatternMatcher
from pycluster.supervisor.monitoring.connections.exchange import Command, ProbeError, Query, Replies
from pycluster.supervisor.monitoring.connections.node_connection import NodeConnection
from pycluster.supervisor.monitoring.connections.probe import PROBE_TIMEOUT_S, Target

KEYS_PER_PATTERN = 8
"""The number of recently read keys that are examined for each pattern on each primary."""

# The format of client/patterns/values/envelope.py, which the supervisor does not import.
_HEADER = struct.Struct(">12xLH")
"""The duration of the load, and the length of the tag list."""
_VALUE_START = b"\xfc\x01"
_LOAD_LOCK_START = _VALUE_START + b"\0l"

# ARGV holds each key's database and its name in hexadecimal.
# Unlike a plain GETRANGE, a script's reads do not enter the samples of a later report.
_READ_STARTS = f"""#!lua flags=no-writes,allow-cross-slot-keys
local found = {{}}
for index = 1, #ARGV, 2 do
  local key = ARGV[index + 1]:gsub('..', function(hex) return string.char(tonumber(hex, 16)) end)
  redis.pcall('SELECT', ARGV[index])
  local start = redis.pcall('GETRANGE', key, 0, {_HEADER.size - 1})
  found[#found + 1] = type(start) == 'string' and start or ''
end
return found
"""


async def find_client_checked(target: Target, reads: Sequence[Row], patterns: Sequence[str]) -> set[str]:
    """Return the patterns for which a primary's hits may have run a loader.

    Args:
        target: The primary, with full access. The result reveals no value.
        reads: Its sampled reads, newest first.
        patterns: The patterns of the report.
    """
    samples = await trio.to_thread.run_sync(_recent_hits, reads, patterns)
    if not samples:
        return set()
    commands = {pattern: _read_starts_command(keys) for pattern, keys in samples.items()}
    query = Query([*commands.values()], _parse_starts, "surrogateescape")
    try:
        starts = await NodeConnection(target).query(query, timeout_s=PROBE_TIMEOUT_S, keep_open=False)
    except ProbeError:
        return {*samples}  # an unverified rate is not shown
    return {
        pattern for pattern, each in zip(samples, starts, strict=True) if any(map(is_checked_by_client, each))
    }


def is_checked_by_client(start: bytes) -> bool:
    """Return whether a client may reject or refresh the string that has these first bytes."""
    if start.startswith(_LOAD_LOCK_START):
        return True
    return start.startswith(_VALUE_START) and len(start) >= _HEADER.size and any(_HEADER.unpack_from(start))


def _recent_hits(reads: Sequence[Row], patterns: Sequence[str]) -> dict[str, set[tuple[int, str]]]:
    """Return the databases and names of each pattern's most recently found keys."""
    listed = [*(each for each in patterns if each != OTHER_KEYS), OTHER_KEYS]
    hits = list(dict.fromkeys((row.db, row.name) for row in reads if row.flag))
    samples = defaultdict[str, set[tuple[int, str]]](set)
    for key, index in zip(hits, PatternMatcher(listed[:-1]).classify(name for _, name in hits), strict=True):
        if len(keys := samples[listed[index]]) < KEYS_PER_PATTERN:
            keys.add(key)
    return samples


def _read_starts_command(keys: set[tuple[int, str]]) -> Command:
    args = [each for db, name in keys for each in (str(db), name.encode(errors="surrogateescape").hex())]
    return ("EVAL", _READ_STARTS, "0", *args)


def _parse_starts(replies: Replies) -> list[list[bytes]]:
    starts = []
    for reply in replies.values():
        if not isinstance(reply, list):
            raise ProbeError(str(reply))
        starts.append([raw.encode(errors="surrogateescape") for raw in reply])
    return starts
