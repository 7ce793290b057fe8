"""Measures the peak resident memory of a full cache while one kind of content replaces another.

Each cell is the peak RSS above the idle process, relative to `maxmemory`. The percentage after it is the
final `used_memory`, which shows whether the server kept its memory low by evicting early.
"""

import argparse
import os
import random
import time
from collections import deque
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from pycluster.bench.memory.contents import CONTENTS, Request, command_names, key_name, requests
from pycluster.bench.memory.servers import info, wait_until
from pycluster.bench.servers import REPOSITORY_ROOT, ServerKind, running_server, server_kind
from pycluster.bench.wire import Connection, encode
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.supervisor.configuration.memory import CACHE_POLICY_DEFAULT

MAIN_ROWS = ("80kb:4kb", "20kb:1.5kb", "1.5kb:80kb", "hashes:4kb", "lists:4kb", "4kb:streams")
ALL_ROWS = tuple(
    dict.fromkeys(
        [*MAIN_ROWS, *(row for kind in CONTENTS if kind != "4kb" for row in (f"{kind}:4kb", f"4kb:{kind}"))]
    )
)
FILL_SHARE, SHIFT_SHARE = 1.2, 1.5
"""The data that is written of the first and of the second kind, relative to `maxmemory`."""
REMOVE_ABOVE_SHARE, REMOVE_TO_SHARE = 0.97, 0.95
"""Without eviction, keys are removed whenever `used_memory` exceeds the first share of `maxmemory`."""
BATCH_BYTES = 128 << 10
KEYS_PER_READ, RECENT_KEY_COUNT = 3, 200
SETTLE_S = 1.0
REDIS_88 = os.environ.get("PYCLUSTER_REDIS_88") or str(REPOSITORY_ROOT / "build/redis-8.8/bin/redis-server")


class Scenario(NamedTuple):
    """The conditions that all cells of a table share."""

    limit_bytes: int
    leave: str
    has_replica: bool
    policy: str | None
    own_options: tuple[str, ...]
    """Options that only pycluster gets."""


def main() -> None:
    """Print a Markdown table with a row for each change and a column for each server."""
    args = _parse_args()
    settings = [*args.set, *(["value-compression=yes"] if args.compression else [])]
    options = tuple(arg for setting in settings for arg in f"--{setting}".split("=", 1))
    scenario = Scenario(args.megabytes << 20, args.leave, args.replica, args.policy, options)
    kinds = [server_kind(REDIS_88 if name == "redis" else name) for name in args.servers]
    print("| Contents change from |", " | ".join(args.servers), "|")
    print("|---|" + "---:|" * len(kinds))
    for row in args.rows:
        old, new = row.split(":")
        print(f"| {old} to {new} |", " | ".join(measure(kind, old, new, scenario) for kind in kinds), "|")


def _parse_args() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, epilog=f"Kinds: {', '.join(CONTENTS)}")
    add = parser.add_argument
    add("--rows", nargs="+", default=MAIN_ROWS, metavar="OLD:NEW", help="pairs of kinds, or `all`")
    add("--servers", nargs="+", default=["pycluster", "valkey", "redis"], help="these names, or executables")
    add("--megabytes", type=int, default=200, help="`maxmemory` in MiB")
    add("--leave", choices=["eviction", "expiry", "deletion"], default="eviction", help="how old keys leave")
    add("--policy", help=f"by default {CACHE_POLICY_DEFAULT} for pycluster, and allkeys-lru for its peers")
    add("--replica", action="store_true", help="attach a replica, whose figures follow the primary's")
    add("--compression", action="store_true", help="switch on pycluster's `value-compression`")
    add("--set", nargs="+", default=[], metavar="NAME=VALUE", help="other settings for pycluster")
    args = parser.parse_args()
    if args.rows == ["all"]:
        args.rows = ALL_ROWS
    for row in args.rows:
        if row.count(":") != 1 or not set(row.split(":")) <= CONTENTS.keys():
            parser.error(f"--rows {row}: expected OLD:NEW, with kinds from {', '.join(CONTENTS)}")
    return args


def measure(kind: ServerKind, old: str, new: str, scenario: Scenario) -> str:
    """Run one change on new servers, and return the text of its cell."""
    is_ours = kind.name.startswith("pycluster")
    policy = scenario.policy or (CACHE_POLICY_DEFAULT if is_ours else "allkeys-lru")
    options = ["--maxmemory", str(scenario.limit_bytes), "--maxmemory-policy", policy]
    options += scenario.own_options if is_ours else ()
    with ExitStack() as stack:
        servers = [stack.enter_context(running_server(kind, core=None, options=options))]
        connection = stack.enter_context(Connection(servers[0].port))
        names = command_names(old) | command_names(new)
        if any(connection.call(encode(("COMMAND", "INFO", name))) == [None] for name in names):
            return "unsupported"
        if scenario.has_replica:
            connection.run([("CONFIG", "SET", "repl-diskless-sync-delay", "0")])
            options += ["--replicaof", "127.0.0.1", str(servers[0].port)]
            servers.append(stack.enter_context(running_server(kind, core=None, options=options)))
            wait_until(lambda: info(servers[1].port)["master_link_status"] == "up", "the replica")
        connection.run(command for name in {old, new} for command in CONTENTS[name].setup)
        idle_bytes = [_reset_peak(server.pid) for server in servers]
        writer = _Writer(connection, scenario)
        writer.write(old, FILL_SHARE)
        writer.write(new, SHIFT_SHARE)
        time.sleep(SETTLE_S)
        return " / ".join(
            f"{(_status_bytes(server.pid, 'VmHWM') - idle) / scenario.limit_bytes:.2f}x "
            f"({info(server.port)['used_memory'] / scenario.limit_bytes:.0%})"
            for server, idle in zip(servers, idle_bytes, strict=True)
        )


class _Writer:
    """Writes keys and reads some recent ones, so that keys do not leave in the order of their creation."""

    def __init__(self, connection: Connection, scenario: Scenario) -> None:
        self._connection, self._scenario = connection, scenario
        self._rng = random.Random(0)
        self._key_count = 0
        self._removable: deque[list[tuple[bytes, int]]] = deque()
        """For each call of `write`, the names and sizes of its remaining keys. Unused with eviction."""

    def write(self, kind: str, share: float) -> None:
        """Write new keys that take `share` of the limit on this server, according to `MEMORY USAGE`."""
        source, written_bytes, key_bytes = requests(kind, self._key_count), 0, 0
        self._removable.append([])
        while written_bytes < share * self._scenario.limit_bytes:
            batch = self._write_batch(kind, source, max(key_bytes, 1))
            usage = self._connection.call(encode(("MEMORY", "USAGE", batch[-1].key)))
            # The key may have been evicted already.
            key_bytes = usage if isinstance(usage, int) else len(batch[-1].data)
            written_bytes += key_bytes * len(batch)
            if self._scenario.leave != "eviction":
                self._removable[-1] += [(request.key, key_bytes) for request in batch]
                self._remove_excess()
            if self._scenario.has_replica:
                self._connection.run([("WAIT", "1", "0")])

    def _write_batch(self, kind: str, source: Iterator[Request], key_bytes: int) -> list[Request]:
        batch, batch_bytes = [], 0
        while batch_bytes < BATCH_BYTES:
            batch.append(next(source))
            batch_bytes += max(len(batch[-1].data), key_bytes)
        first, self._key_count = self._key_count, self._key_count + len(batch)
        reads = [
            encode(("TOUCH", key_name(kind, max(number - self._rng.randrange(RECENT_KEY_COUNT), 0))))
            for number in range(first, self._key_count)
            if number % KEYS_PER_READ == 0
        ]
        self._connection.send(b"".join([*(request.data for request in batch), *reads]))
        self._connection.receive(sum(request.reply_count for request in batch) + len(reads))
        return batch

    def _remove_excess(self) -> None:
        """Remove random keys of the oldest kind, which leaves holes all over the server's heap."""
        used_bytes = int(self._info("memory")["used_memory"])
        if used_bytes <= REMOVE_ABOVE_SHARE * self._scenario.limit_bytes:
            return
        names = []
        while used_bytes > REMOVE_TO_SHARE * self._scenario.limit_bytes and any(self._removable):
            keys = next(keys for keys in self._removable if keys)
            index = self._rng.randrange(len(keys))
            keys[index], keys[-1] = keys[-1], keys[index]
            name, key_bytes = keys.pop()
            names.append(name)
            used_bytes -= key_bytes
        is_expiry = self._scenario.leave == "expiry"
        commands = (("PEXPIRE", name, 1) if is_expiry else ("DEL", name) for name in names)
        self._connection.run_batches(map(encode, commands), 1_000)
        wait_until(
            lambda: "expires=0" in self._info("keyspace").get("db0", "expires=0"), "the keys to expire"
        )

    def _info(self, section: str) -> dict[str, str]:
        reply = self._connection.call(encode(("INFO", section)))
        if not isinstance(reply, bytes):
            raise TypeError(f"INFO returned {reply!r}")
        return parse_info_fields(reply.decode())


def _reset_peak(pid: int) -> int:
    """Reset the kernel's high-water mark of a process's RSS, and return the current RSS."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    return _status_bytes(pid, "VmRSS")


def _status_bytes(pid: int, name: str) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split(f"{name}:")[1].split()[0]) << 10


if __name__ == "__main__":
    main()
