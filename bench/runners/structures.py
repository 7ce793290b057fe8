"""Runners for collections, transactions and pub/sub."""

import contextlib
import time
from collections.abc import Iterable, Iterator

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.delays import CollectionStall
from pycluster.bench.definitions.kinds.loads import Command, RequestLoad
from pycluster.bench.definitions.kinds.memory import CollectionMemory, Structure
from pycluster.bench.probe import longest_wait_ms
from pycluster.bench.runners.laps import LAP_S
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server
from pycluster.bench.wire import Connection, encode

MEMBERS_PER_COMMAND = 50
COMMANDS_PER_BATCH = 20
SCORE_BYTES = 8
LAZY_FREE_WAIT_S = 5.0
BASELINE_MEMBER_COUNT = 1_000

_WRITE_COMMANDS: dict[Structure, str] = {"hash": "HSET", "set": "SADD", "sorted-set": "ZADD", "list": "RPUSH"}
_REMOVE_COMMANDS: dict[Structure, str] = {"hash": "HDEL", "set": "SREM", "sorted-set": "ZREM", "list": "LPOP"}


def measure_request_load(benchmark: RequestLoad, server: Server) -> Measurements:
    """Run one lap of the benchmark's operation against a running server.

    Raises:
        BenchError: A command failed.
    """
    batch = b"".join(map(encode, benchmark.operation)) * benchmark.pipeline
    with contextlib.ExitStack() as stack:
        connection = stack.enter_context(Connection(server.port))
        subscribers = []
        for _ in range(benchmark.subscribers):
            subscriber = stack.enter_context(Connection(server.port))
            subscriber.run((benchmark.subscribe,))
            subscribers.append(subscriber)
        replies = len(benchmark.operation) * benchmark.pipeline
        message_bytes = _message_bytes(benchmark) * benchmark.pipeline
        # Parsing replies would be the bottleneck, so measure their length on the first batch and skip that
        # many bytes afterwards. XADD ids vary in length, so those replies are parsed and counted.
        reply_bytes = (
            connection.measure_reply_bytes(batch, replies) if benchmark.operation[0][0] != "XADD" else None
        )
        if reply_bytes is None:
            connection.send(batch)
            connection.receive(replies)
        for subscriber in subscribers:
            subscriber.skip(message_bytes)
        before_ns, start_ns = processes.cpu_ns(server.pid), time.monotonic_ns()
        batches = 0
        while time.monotonic_ns() - start_ns < LAP_S * 1e9:
            batches += 1
            connection.send(batch)
            if reply_bytes is None:
                connection.receive(replies)
            else:
                connection.skip(reply_bytes)
            for subscriber in subscribers:
                subscriber.skip(message_bytes)
        elapsed_s = (time.monotonic_ns() - start_ns) / 1e9
        used_ns = processes.cpu_ns(server.pid) - before_ns
    completed = batches * benchmark.pipeline
    return {"cpu per op": used_ns / completed / 1_000, "throughput": completed / elapsed_s}


def _message_bytes(benchmark: RequestLoad) -> int:
    """Return the RESP2 bytes that a subscriber receives per operation."""
    if not benchmark.subscribers:
        return 0
    _, channel, payload = benchmark.operation[0]
    return len(encode(("message", channel, payload)))


def fill_collections(benchmark: CollectionMemory, server: Server, *, quick: bool) -> tuple[int, int]:
    """Fill a server. Return the divisor for the overhead (keys or members) and the payload in bytes.

    Raises:
        BenchError: A command failed.
    """
    keys, members = benchmark.keys, benchmark.members
    if quick:
        keys, members = (
            (max(1, keys // benchmark.shrink_quick), members)
            if keys > 1
            else (1, members // benchmark.shrink_quick)
        )
    names = [f"key:{index:08}" for index in range(keys)]
    with Connection(server.port) as connection:
        _send_all(
            connection,
            (each for name in names for each in _write_commands(benchmark.structure, name, members)),
        )
    payload = keys * (len(names[0]) + members * _member_bytes(benchmark.structure))
    return (keys if benchmark.per_key else keys * members), payload


def measure_stall(benchmark: CollectionStall, setup: Setup) -> Measurements:
    """Grow, shrink and delete one large collection while another client sends GETs continuously.

    Raises:
        BenchError: A command failed.
    """
    members = benchmark.members_quick if setup.quick else benchmark.members
    options = ("--huge-pages", "no") if setup.kind.name == "pycluster" and not benchmark.huge_pages else ()
    with setup.server(*options) as server, Connection(server.port) as connection:
        connection.run((("FLUSHALL",), ("SET", "key:000000000000", "x")))
        if benchmark.is_control:
            repeated_writes = list(_write_commands(benchmark.structure, "small", BASELINE_MEMBER_COUNT)) * (
                members // BASELINE_MEMBER_COUNT
            )
            return {
                "longest wait": longest_wait_ms(server.port, lambda: _send_all(connection, repeated_writes))
            }
        metrics = {}
        commands = _write_commands(benchmark.structure, "large", members)
        metrics["grow"] = longest_wait_ms(server.port, lambda: _send_all(connection, commands))
        removals = _remove_commands(benchmark.structure, "large", members // 2)
        metrics["shrink"] = longest_wait_ms(server.port, lambda: _send_all(connection, removals))
        # The members may be freed long after the reply.
        metrics["delete"] = longest_wait_ms(
            server.port, lambda: connection.run((("DEL", "large"),)), after_s=LAZY_FREE_WAIT_S
        )
    return metrics


def _send_all(connection: Connection, commands: Iterable[Command]) -> None:
    connection.run_batches(map(encode, commands), COMMANDS_PER_BATCH)


def _member_bytes(structure: Structure) -> int:
    match structure:
        case "hash":
            return 7 + 16
        case "sorted-set":
            return 16 + SCORE_BYTES
        case "set" | "list":
            return 16


def _write_commands(structure: Structure, key: str, members: int) -> Iterator[Command]:
    """Yield commands that write ``members`` distinct members to ``key``."""
    for start in range(0, members, MEMBERS_PER_COMMAND):
        args: list[str] = []
        for index in range(start, min(start + MEMBERS_PER_COMMAND, members)):
            # Scatter the values, so that a sorted set does not only grow at one end. Prefixes keep them
            # non-numeric.
            scattered = index * 2_654_435_761 % (1 << 32)
            match structure:
                case "hash":
                    args += (f"f{index:06}", f"v{scattered:015}")
                case "sorted-set":
                    args += (str(scattered), f"m{index:015}")
                case "set" | "list":
                    args.append(f"m{scattered:015}")
        yield (_WRITE_COMMANDS[structure], key, *args)


def _remove_commands(structure: Structure, key: str, members: int) -> Iterator[Command]:
    """Yield commands that remove ``members`` of the members written by :func:`_write_commands`."""
    if structure == "list":
        for _ in range(0, members, MEMBERS_PER_COMMAND):
            yield ("LPOP", key, str(MEMBERS_PER_COMMAND))
        return
    for command in _write_commands(structure, key, members):
        args = command[2:]
        match structure:
            case "hash":
                args = args[::2]
            case "sorted-set":
                args = args[1::2]
        yield (_REMOVE_COMMANDS[structure], key, *args)
