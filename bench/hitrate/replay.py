"""Servers at a memory limit that traces are replayed through."""

import contextlib
import hashlib
import threading
import time
from collections.abc import Iterator

import attrs

from pycluster.bench.hitrate.traces import Trace
from pycluster.bench.servers import Server, info, running, server_kind
from pycluster.bench.wire import Connection, encode

_STARTS = threading.Lock()
_OPTIONS = ("--bind", "127.0.0.1")
# Requests that a script carries out. Room is made before each script, not within.
_BATCH = 10
# Scripts sent at once: what is in a server's buffers counts against its limit.
_PIPELINE = 5
# The clocks of LRU and LFU count seconds. A trace that is over sooner is one moment to them.
_PACED_S = 45.0
_PACED_POLICIES = ("lru", "lfu", "lrm")
# What is above the limit after room was made is a matter of bytes, and no reason to refuse a script.
_GET_OR_SET = """#!lua flags=allow-oom
local hits = 0
for index, key in ipairs(KEYS) do
    -- As GET, this is a use of the key, but nothing is copied.
    local found = redis.call('STRLEN', key) > 0 and 1 or 0
    hits = hits + found
    if found == 0 or ARGV[2 * index] == '1' then
        redis.call('SET', key, string.rep('v', ARGV[2 * index - 1]), 'EX', 86400)
    end
end
return hits"""
_SHA = hashlib.sha1(_GET_OR_SET.encode()).hexdigest()


@attrs.frozen
class Served:
    """A server with a policy, and memory for a number of entries as pycluster stores them."""

    server: str
    policy: str

    @property
    def name(self) -> str:
        """How tables call it."""
        return f"{self.server} {self.policy}"

    def missing(self) -> str:
        """What has to be installed: nothing, both servers come with the tests' needs."""
        return ""

    def hits(self, trace: Trace, entries: int) -> int | None:
        """How many requests find their key.

        Raises:
            BenchError: The server did not start, or refused a request.
        """
        with _started("pycluster") as server:
            room_bytes = measure_room(connect(server.port), server.port, trace, entries)
        with _started(self.server) as server:
            connection = connect(server.port)
            limit(connection, server.port, room_bytes, self.policy)
            duration_s = _PACED_S if self.policy.endswith(_PACED_POLICIES) else 0.0
            return replay(connection, trace, duration_s=duration_s)


@contextlib.contextmanager
def _started(name: str) -> Iterator[Server]:
    """A server for the block, of which several may begin at once."""
    with contextlib.ExitStack() as stack:
        # Two that look for a free port at the same time find the same one.
        with _STARTS:
            server = stack.enter_context(running(server_kind(name), core=None, options=_OPTIONS))
        yield server


def connect(port: int) -> Connection:
    """A connection for :func:`replay`; the server has allocated what it needs beside the keys."""
    connection = Connection(port)
    connection.run([("SCRIPT", "LOAD", _GET_OR_SET)])
    empty(connection)
    return connection


def empty(connection: Connection) -> None:
    """Remove all keys and the limit; what a server allocates with its first key, it has again afterwards."""
    settings = ("maxmemory", "0", "maxmemory-policy", "noeviction", "slowlog-log-slower-than", "10000")
    used_once = ("EVALSHA", _SHA, "1", "key", "1000", "0")
    connection.run([("CONFIG", "SET", *settings), ("FLUSHALL", "SYNC"), *[used_once] * 100, ("DEL", "key")])


def measure_room(connection: Connection, port: int, trace: Trace, entries: int) -> int:
    """Bytes that the first so many keys of a trace take; they are stored, and stay."""
    before = _used_bytes(port)
    keys = list(dict.fromkeys(trace.keys))[:entries]
    connection.run(("SET", _key(key), "v" * trace.value_bytes(key), "EX", "86400") for key in keys)
    return (_used_bytes(port) - before) * entries // len(keys)


def limit(connection: Connection, port: int, room_bytes: int, policy: str) -> None:
    """Let an empty server take so much more memory than it does, and evict by a policy."""
    limit_bytes = str(_used_bytes(port) + room_bytes)
    # On a busy machine the slow log fills with scripts, and would take a fifth of a small cache.
    settings = ("maxmemory", limit_bytes, "maxmemory-policy", policy, "slowlog-log-slower-than", "-1")
    connection.run([("CONFIG", "SET", *settings)])


def replay(connection: Connection, trace: Trace, *, duration_s: float = 0.0) -> int:
    """Ask for all keys, and store those that are missing; how many were there.

    Args:
        connection: See :func:`connect`.
        trace: What is asked for.
        duration_s: Spread over so much time; 0: as fast as it goes.
    """
    hits, requests = 0, len(trace.keys)
    start_s = time.monotonic()
    for start in range(0, requests, _BATCH * _PIPELINE):
        batches = range(start, min(start + _BATCH * _PIPELINE, requests), _BATCH)
        connection.send(
            b"".join(_script_call(trace, range(at, min(at + _BATCH, requests))) for at in batches)
        )
        hits += connection.sum(len(batches))
        ahead_s = duration_s * start / requests - (time.monotonic() - start_s)
        if ahead_s > 0:
            time.sleep(ahead_s)
    return hits


def _script_call(trace: Trace, positions: range) -> bytes:
    numbers = trace.keys[positions.start : positions.stop]
    arguments = (
        argument
        for position, number in zip(positions, numbers, strict=True)
        for argument in (str(trace.value_bytes(number)), "1" if position in trace.writes else "0")
    )
    return encode(("EVALSHA", _SHA, str(len(numbers)), *map(_key, numbers), *arguments))


def _key(number: int) -> str:
    return f"key:{number:08}"


def _used_bytes(port: int) -> int:
    return int(info(port, "memory")["used_memory"])
