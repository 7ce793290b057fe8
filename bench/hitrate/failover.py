"""Hit rates just after a failover, when the new primary has seen every write but no read."""

from pycluster.bench.errors import BenchError
from pycluster.bench.hitrate.replay import ServerCache, connect, replay, set_memory_limit
from pycluster.bench.hitrate.traces import Trace
from pycluster.bench.servers import info, running_server, server_kind, wait_for
from pycluster.bench.wire import encode

REQUESTS_PER_ENTRY = 5
"""The measurement covers this many requests per cache entry."""
# The backlog counts against `maxmemory`, so it must be small compared with the cache.
_OPTIONS = ("--repl-backlog-size", "16384", "--repl-diskless-sync-delay", "0")
_WAIT_TIMEOUT_MS = 60_000


def measure_failover(cache: ServerCache, trace: Trace, entries: int) -> dict[str, float]:
    """Replay half of ``trace`` on a primary, promote its replica, and send the next requests to both servers.

    Returns:
        The hit rates of those requests in percent, by column name: the old primary, then the new primary.

    Raises:
        BenchError: A server failed to start or rejected a request, or the replica did not catch up.
    """
    capacity_bytes, kind = cache.capacity_bytes(trace, entries), server_kind(cache.server)
    warmup = range(len(trace.keys) // 2)
    measured = range(warmup.stop, min(warmup.stop + REQUESTS_PER_ENTRY * entries, len(trace.keys)))
    with (
        running_server(kind, core=None, options=_OPTIONS) as primary,
        running_server(kind, core=None, options=_OPTIONS) as replica,
        connect(primary.port) as to_primary,
        connect(replica.port) as to_replica,
    ):
        to_replica.run([("REPLICAOF", "127.0.0.1", str(primary.port))])
        wait_for(lambda: info(replica.port, "replication").get("master_link_status") == "up", what="the sync")
        set_memory_limit(to_primary, primary.port, capacity_bytes, cache.policy)
        # The replica has no replication buffers yet, so its own usage would give a lower limit.
        limit_bytes = info(primary.port, "memory")["maxmemory"]
        set_memory_limit(to_replica, replica.port, capacity_bytes, cache.policy)
        to_replica.run([("CONFIG", "SET", "maxmemory", limit_bytes)])
        replay(to_primary, trace, positions=warmup, duration_s=cache.duration_s)
        if to_primary.call(encode(("WAIT", 1, _WAIT_TIMEOUT_MS))) != 1:
            raise BenchError(f"the replica of {cache.name} did not catch up")
        to_replica.run([("REPLICAOF", "NO", "ONE")])
        rates = {}
        for name, connection in zip(column_names(cache), (to_primary, to_replica), strict=True):
            hits = replay(connection, trace, positions=measured, duration_s=cache.duration_s)
            rates[name] = 100 * hits / len(measured)
        return rates


def column_names(cache: ServerCache) -> tuple[str, str]:
    """Return the table headings of the old and the new primary."""
    return cache.name, f"{cache.name} after failover"
