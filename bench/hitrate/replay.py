"""Replay traces against real servers with a memory limit."""

import hashlib
import time

import attrs

from pycluster.bench.hitrate.traces import Trace
from pycluster.bench.servers import info, running_server, server_kind
from pycluster.bench.wire import Connection, encode

# Requests per script call. Eviction runs before each script, not during it.
_KEYS_PER_SCRIPT_CALL = 10
# Script calls per pipeline. Kept small because client buffers count against `maxmemory`.
_PIPELINE_DEPTH = 5
# The LRU and LFU clocks have one-second resolution, so a faster replay would make all accesses look
# simultaneous.
_PACED_REPLAY_DURATION_S = 45.0
_PACED_POLICIES = ("lru", "lfu", "lrm")
# `allow-oom`: after eviction the server is at most a few bytes over the limit, which must not reject the
# script.
_GET_OR_SET_SCRIPT = """#!lua flags=allow-oom
local hits, values = 0, {}
for index, key in ipairs(KEYS) do
    -- STRLEN counts as an access, like GET, but does not copy the value.
    local found = redis.call('STRLEN', key) > 0 and 1 or 0
    hits = hits + found
    if found == 0 or ARGV[2 * index] == '1' then
        local size = ARGV[2 * index - 1]
        values[size] = values[size] or string.rep('v', size)
        redis.call('SET', key, values[size], 'EX', '86400')
    end
end
return hits"""
_SCRIPT_SHA = hashlib.sha1(_GET_OR_SET_SCRIPT.encode()).hexdigest()


@attrs.frozen
class ServerCache:
    """A real server with an eviction policy, limited to the memory that pycluster needs for a given number of
    entries.
    """

    server: str
    policy: str

    @property
    def name(self) -> str:
        """The name shown in tables."""
        return f"{self.server} {self.policy}"

    @property
    def duration_s(self) -> float:
        """The time that a complete trace must take under this policy, or 0 if any speed is valid."""
        return _PACED_REPLAY_DURATION_S if self.policy.endswith(_PACED_POLICIES) else 0.0

    def missing_dependency(self) -> str:
        """Return an empty string: both servers are installed with the test dependencies."""
        return ""

    def count_hits(self, trace: Trace, entries: int) -> int | None:
        """Replay ``trace`` and return the number of hits.

        Raises:
            BenchError: The server failed to start or rejected a request.
        """
        capacity_bytes = self.capacity_bytes(trace, entries)
        with running_server(server_kind(self.server), core=None) as server:
            connection = connect(server.port)
            set_memory_limit(connection, server.port, capacity_bytes, self.policy)
            return replay(connection, trace, duration_s=self.duration_s)

    def capacity_bytes(self, trace: Trace, entries: int) -> int:
        """Return the memory that pycluster needs for ``entries`` keys of ``trace``."""
        with running_server(server_kind("pycluster"), core=None) as server:
            return measure_capacity(connect(server.port), server.port, trace, entries)


def connect(port: int) -> Connection:
    """Return a connection for :func:`replay`, after the server has made its one-time allocations."""
    connection = Connection(port)
    connection.run([("SCRIPT", "LOAD", _GET_OR_SET_SCRIPT)])
    reset_server(connection)
    return connection


def reset_server(connection: Connection) -> None:
    """Remove all keys and the memory limit, then trigger the allocations that the first key causes."""
    settings = ("maxmemory", "0", "maxmemory-policy", "noeviction", "slowlog-log-slower-than", "10000")
    warmup_call = ("EVALSHA", _SCRIPT_SHA, "1", "key", "1000", "0")
    connection.run([("CONFIG", "SET", *settings), ("FLUSHALL", "SYNC"), *[warmup_call] * 100, ("DEL", "key")])


def measure_capacity(connection: Connection, port: int, trace: Trace, entries: int) -> int:
    """Store the first ``entries`` distinct keys of ``trace`` and return their size in bytes. The keys remain
    stored.
    """
    before = _used_bytes(port)
    keys = list(dict.fromkeys(trace.keys))[:entries]
    connection.run(("SET", _key(key), "v" * trace.value_bytes(key), "EX", "86400") for key in keys)
    return (_used_bytes(port) - before) * entries // len(keys)


def set_memory_limit(connection: Connection, port: int, capacity_bytes: int, policy: str) -> None:
    """Set the eviction policy of an empty server, and ``maxmemory`` to its current usage plus
    ``capacity_bytes``.
    """
    limit_bytes = str(_used_bytes(port) + capacity_bytes)
    # Disable the slow log: on a busy machine it would fill with script calls and use a fifth of a small
    # cache.
    settings = ("maxmemory", limit_bytes, "maxmemory-policy", policy, "slowlog-log-slower-than", "-1")
    connection.run([("CONFIG", "SET", *settings)])


def replay(
    connection: Connection, trace: Trace, *, positions: range | None = None, duration_s: float = 0.0
) -> int:
    """Request every key of the trace, store the keys that miss, and return the number of hits.

    Args:
        connection: See :func:`connect`.
        trace: The requests to replay.
        positions: Replay only this part of the trace.
        duration_s: The pace, as the time that the complete trace would take. 0 replays at full speed.
    """
    hits, requests = 0, len(trace.keys)
    first, stop = (0, requests) if positions is None else (positions.start, positions.stop)
    start_s = time.monotonic()
    for start in range(first, stop, _KEYS_PER_SCRIPT_CALL * _PIPELINE_DEPTH):
        batches = range(
            start, min(start + _KEYS_PER_SCRIPT_CALL * _PIPELINE_DEPTH, stop), _KEYS_PER_SCRIPT_CALL
        )
        connection.send(
            b"".join(_script_call(trace, range(at, min(at + _KEYS_PER_SCRIPT_CALL, stop))) for at in batches)
        )
        hits += connection.sum_replies(len(batches))
        ahead_s = duration_s * (start - first) / requests - (time.monotonic() - start_s)
        if ahead_s > 0:
            time.sleep(ahead_s)
    return hits


def _script_call(trace: Trace, positions: range) -> bytes:
    key_ids = trace.keys[positions.start : positions.stop]
    arguments = (
        argument
        for position, number in zip(positions, key_ids, strict=True)
        for argument in (str(trace.value_bytes(number)), "1" if position in trace.writes else "0")
    )
    return encode(("EVALSHA", _SCRIPT_SHA, str(len(key_ids)), *map(_key, key_ids), *arguments))


def _key(number: int) -> str:
    return f"key:{number:08}"


def _used_bytes(port: int) -> int:
    return int(info(port, "memory")["used_memory"])
