"""Benchmark types that measure the cost of requests to a standalone server."""

from typing import Literal

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark, PyclusterBenchmark

type Command = tuple[str, ...]

# Key count of closed-loop benchmarks: too large for the inner CPU caches, but quick to fill.
KEY_RANGE = 100_000


@attrs.frozen(kw_only=True)
class ClosedLoop(Benchmark):
    """redis-benchmark against a standalone server.

    Attributes:
        command: The arguments after redis-benchmark's options: ``("-t", "get")``, or a literal command with
            ``__rand_int__`` as the placeholder for a random number.
        key_range: The value of ``-r``. If None, ``-r`` is omitted and all operations use one key.
        warm_up_requests: Requests before the first lap, which bring the data to its steady size.
        fill: Store every string key first, so that reads hit.
        options: Command-line options of the server.
        replicas: Number of replicas, which run the same server software.
        rules: If set, the clients authenticate as an ACL user with these rules.
        writes_per_s: Rate at which a background client writes to the keys.
        tls: Whether the benchmark clients use TLS.
    """

    command: tuple[str, ...]
    pipeline: int
    value_size: int
    clients: int = 50
    key_range: int | None = KEY_RANGE
    lap_s: float = 0.1
    warm_up_requests: int = 5_000
    fill: bool = True
    options: tuple[str, ...] = ()
    replicas: int = 0
    rules: tuple[str, ...] = ()
    writes_per_s: int = 0
    tls: bool = False

    @property
    def has_floor(self) -> bool:
        """Whether the load is a plain GET or SET, which the floor server can answer."""
        is_plain = self.command in (("-t", "get"), ("-t", "set"))
        return is_plain and not (self.tls or self.options or self.replicas or self.rules)


@attrs.frozen(kw_only=True)
class OpenLoop(Benchmark):
    """Our load generator at a fixed rate against a standalone server. ``reads`` and ``writes`` are
    weights.

    The laps are long, because a periodic stall of a few milliseconds would determine the p99 of each short
    lap that contains it.
    """

    laps: int = 2
    rate: float
    key_size: int
    value_size: int
    connections: int = 50
    keys: int = KEY_RANGE
    reads: int = 10
    writes: int = 1
    lap_s: float = 1.0


@attrs.frozen(kw_only=True)
class RequestLoad(Benchmark):
    """An operation of one or more commands, sent on one connection in pipelines of ``pipeline`` operations.

    ``prepare`` runs once beforehand. ``subscribe`` runs on each of ``subscribers`` connections, which then
    keep reading.
    """

    operation: tuple[Command, ...]
    prepare: tuple[Command, ...] = ()
    pipeline: int = 16
    subscribe: Command = ()
    subscribers: int = 0


@attrs.frozen(kw_only=True)
class MemcachedLoad(Benchmark):
    """50 memcached-protocol clients with 100-byte values and a pipeline depth of ``pipeline``."""

    command: Literal["get", "set", "mg", "ms"]
    pipeline: int


@attrs.frozen(kw_only=True)
class FullCache(Benchmark):
    """SET of new keys in a full cache, so that each write evicts a key. Peers use ``allkeys-lru``."""

    policy: str
    value_size: int = 100
    maxmemory_bytes: int = 64 << 20


@attrs.frozen(kw_only=True)
class TokenCost(PyclusterBenchmark):
    """CPU time with idempotency tokens relative to without, and their memory."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class JsonCost(PyclusterBenchmark):
    """CPU time of JSON commands relative to string commands, and memory."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class FilterCost(Benchmark):
    """CPU time of filter and sketch commands, compared with that of SET on the peer."""

    requests: int = 2_000_000
    requests_quick: int = 100_000


SteadyLoad = ClosedLoop | OpenLoop | RequestLoad
"""Load benchmarks on a standalone server, several of which can share the processes of a round."""
