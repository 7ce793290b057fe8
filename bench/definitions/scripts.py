"""Benchmarks of Lua scripts."""

import hashlib

from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.loads import Command, RequestLoad
from pycluster.bench.definitions.structures import request_benchmark

_SET_AND_GET_SCRIPT = "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('GET', KEYS[1])"
# As in redis-py's locks: release the lock only if the token still matches.
_RELEASE_LOCK_SCRIPT = (
    "if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end redis.call('DEL', KEYS[1]) return 1"
)


def _script_benchmark(
    name: str, title: str, script: str, *operation: Command, target: float, pipeline: int
) -> RequestLoad:
    """Define a benchmark that calls a preloaded script. The argument ``SHA`` is replaced by its digest."""
    # SHA-1 only identifies the script and has no security role.
    digest = hashlib.sha1(script.encode(), usedforsecurity=False).hexdigest()
    commands = (tuple(digest if arg == "SHA" else arg for arg in command) for command in operation)
    prepare = (("SCRIPT", "LOAD", script),)
    return request_benchmark(name, title, *commands, prepare=prepare, pipeline=pipeline, target=target)


SCRIPT_BENCHMARKS: tuple[Benchmark, ...] = (
    _script_benchmark(
        "evalsha-p16",
        "EVALSHA of a script that runs SET and GET, pipeline 16",
        _SET_AND_GET_SCRIPT,
        ("EVALSHA", "SHA", "1", "k", "value"),
        target=0.8,
        pipeline=16,
    ),
    _script_benchmark(
        "lock",
        "acquire and release a redis-py style lock",
        _RELEASE_LOCK_SCRIPT,
        ("SET", "lock", "token", "NX", "PX", "10000"),
        ("EVALSHA", "SHA", "1", "lock", "token"),
        target=0.9,
        pipeline=1,
    ),
)
"""Benchmarks of EVALSHA and of patterns built on it."""
