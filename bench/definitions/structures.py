"""Benchmarks of hashes, lists, sets, sorted sets, streams, transactions and pub/sub."""

import attrs

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.delays import CollectionStall
from pycluster.bench.definitions.kinds.loads import KEY_RANGE, ClosedLoop, Command, RequestLoad
from pycluster.bench.definitions.kinds.memory import CollectionMemory, Structure
from pycluster.bench.definitions.kinds.metrics import Metric, absolute, cpu_per_op, throughput

_WRITE_LIMITS = (1.0, 0.8)
_READ_LIMITS = (1.1, 0.8)


def _write_benchmark(test: str, title: str) -> ClosedLoop:
    """Define a benchmark from one of redis-benchmark's built-in write tests, at pipeline 16."""
    return ClosedLoop(
        name=f"{test}-p16",
        title=f"{title}, pipeline 16, 50 clients",
        figures=(cpu_per_op(*_WRITE_LIMITS), throughput()),
        command=("-t", test),
        pipeline=16,
        value_size=16,
        key_range=KEY_RANGE,
        fill=False,
        warm_up_requests=200_000,
    )


def request_benchmark(
    name: str,
    title: str,
    *operation: Command,
    prepare: tuple[Command, ...] = (),
    pipeline: int = 16,
    subscribe: Command = (),
    subscribers: int = 0,
    target: float = _READ_LIMITS[1],
) -> RequestLoad:
    """Define a benchmark of the commands in ``operation``. ``target`` applies to the CPU time."""
    return RequestLoad(
        name=name,
        title=title,
        figures=(cpu_per_op(_READ_LIMITS[0], target), throughput()),
        operation=operation,
        prepare=prepare,
        pipeline=pipeline,
        subscribe=subscribe,
        subscribers=subscribers,
    )


def _memory_benchmark(
    structure: Structure,
    title: str,
    sizes: tuple[int, int],
    limits: tuple[float, float],
    *,
    per_key: bool = False,
) -> CollectionMemory:
    """Define a memory benchmark. ``sizes`` is (keys, members), and ``limits`` is (floor, target) in bytes."""
    return CollectionMemory(
        name=f"memory-{structure}",
        title=f"RSS overhead beyond the payload, {title}",
        figures=(absolute("overhead", "B", *limits),),
        structure=structure,
        keys=sizes[0],
        members=sizes[1],
        per_key=per_key,
    )


def _stall_benchmark(structure: Structure) -> CollectionStall:
    return CollectionStall(
        name=f"stall-{structure}",
        title=f"maximum latency of another client while a {structure} of 10,000,000 members changes",
        figures=tuple(absolute(phase, "ms", 3.0, 1.0) for phase in ("grow", "shrink", "delete")),
        structure=structure,
    )


_MEMBERS = tuple(f"member:{index:03}" for index in range(100))
_FIELD_VALUE_ARGS = tuple(word for index in range(10) for word in (f"field:{index}", "x" * 16))
_SCORE_MEMBER_ARGS = tuple(word for index, member in enumerate(_MEMBERS) for word in (str(index), member))

COLLECTION_BENCHMARKS: tuple[Benchmark, ...] = (
    _write_benchmark("hset", "HSET of one of 100,000 fields"),
    _write_benchmark("sadd", "SADD of one of 100,000 members"),
    _write_benchmark("zadd", "ZADD of one of 100,000 members"),
    _write_benchmark("lpush", "LPUSH of 16 B"),
    _write_benchmark("incr", "INCR of one of 100,000 counters"),
    request_benchmark(
        "lrange-100", "LRANGE of 100 items", ("LRANGE", "k", "0", "99"), prepare=(("RPUSH", "k", *_MEMBERS),)
    ),
    request_benchmark(
        "hgetall-10", "HGETALL of 10 fields", ("HGETALL", "k"), prepare=(("HSET", "k", *_FIELD_VALUE_ARGS),)
    ),
    request_benchmark(
        "zrange-100",
        "ZRANGE of 100 members",
        ("ZRANGE", "k", "0", "99"),
        prepare=(("ZADD", "k", *_SCORE_MEMBER_ARGS),),
    ),
    request_benchmark(
        "xadd", "XADD of one field", ("XADD", "k", "MAXLEN", "~", "100000", "*", "field", "x" * 16)
    ),
    request_benchmark(
        "multi-5",
        "MULTI, five SETs, EXEC",
        ("MULTI",),
        *(("SET", f"key:{index}", "x" * 16) for index in range(5)),
        ("EXEC",),
    ),
    request_benchmark(
        "publish-100",
        "PUBLISH of 64 B to 100 subscribers",
        ("PUBLISH", "news", "x" * 64),
        subscribe=("SUBSCRIBE", "news"),
        subscribers=100,
        pipeline=4,
    ),
    _memory_benchmark("hash", "per hash of 10 fields", (200_000, 10), (110, 60), per_key=True),
    _memory_benchmark("sorted-set", "per member of a sorted set of 1,000,000", (1, 1_000_000), (64, 40)),
    _memory_benchmark("set", "per member of a set of 1,000,000", (1, 1_000_000), (40, 20)),
    _memory_benchmark("list", "per item of a list of 1,000,000", (1, 1_000_000), (4, 3)),
    *(_stall_benchmark(structure) for structure in ("hash", "set", "sorted-set", "list")),
    attrs.evolve(
        _stall_benchmark("list"),
        name="stall-small-pages",
        title="stall-list with huge-pages no",
        huge_pages=False,
    ),
    CollectionStall(
        name="stall-control",
        title="control: as many writes as stall-hash, to a hash that does not grow",
        figures=(Metric(name="longest wait", unit="ms"),),
        structure="hash",
        is_control=True,
    ),
)
