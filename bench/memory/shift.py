"""Measures the peak resident memory of a full cache while one kind of content replaces another.

The peak is the RSS above the idle process, relative to `maxmemory`. The final `used_memory` shows whether a
server kept its memory low by evicting early.
"""

import random
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import attrs

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.memory.contents import CONTENTS, Request, command_names, key_name, requests
from pycluster.bench.processes import size_field_bytes
from pycluster.bench.runners.durability import start_replication
from pycluster.bench.runners.setup import Measurements
from pycluster.bench.servers import REDIS_88, ServerKind, running_server, server_kind, wait_for
from pycluster.bench.suite_runner import Row, Rows
from pycluster.bench.wire import Connection, encode, info_number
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


@attrs.frozen(kw_only=True)
class Scenario:
    """The conditions that all rows share. Only pycluster gets the ``settings``."""

    megabytes: int
    leave: str
    policy: str | None
    has_replica: bool
    compression: bool
    settings: Sequence[str]

    @property
    def limit_bytes(self) -> int:
        return self.megabytes << 20

    def server_options(self, kind: ServerKind) -> list[str]:
        """Return the options of a primary and of its replica."""
        options = ["--maxmemory", str(self.limit_bytes), "--maxmemory-policy"]
        if not kind.name.startswith("pycluster"):
            return [*options, self.policy or "allkeys-lru"]
        options.append(self.policy or CACHE_POLICY_DEFAULT)
        options += ["--value-compression", "yes"] if self.compression else []
        return options + [arg for setting in self.settings for arg in f"--{setting}".split("=", 1)]


def measure(rows: Sequence[str] | None, servers: Sequence[str], **conditions: Any) -> Rows:
    """Yield a row for each change. A peer that lacks a command or refuses a write has no result."""
    scenario = Scenario(**conditions)
    kinds = {name: server_kind(REDIS_88 if name == "redis" else name) for name in servers}
    for row in ALL_ROWS if rows and "all" in rows else rows or MAIN_ROWS:
        old, new = row.split(":")
        laps = {}
        for name, kind in kinds.items():
            try:
                laps[name] = [_measure_change(kind, old, new, scenario)]
            except BenchError as exc:
                if kind.name.startswith("pycluster"):
                    raise
                log(f"{name} has no result for {row}: {exc}")
        if laps:
            yield Row(f"{old} to {new}", laps)


def _measure_change(kind: ServerKind, old: str, new: str, scenario: Scenario) -> Measurements:
    options = scenario.server_options(kind)
    with ExitStack() as stack:
        roles = ("primary", "replica") if scenario.has_replica else ("primary",)
        servers = {
            role: stack.enter_context(running_server(kind, core=None, options=options)) for role in roles
        }
        connection = stack.enter_context(Connection(servers["primary"].port))
        for name in command_names(old) | command_names(new):
            if connection.call(encode(("COMMAND", "INFO", name))) == [None]:
                raise BenchError(f"the server lacks the command {name}")
        if scenario.has_replica:
            connection.run([("CONFIG", "SET", "repl-diskless-sync-delay", "0")])
            start_replication(servers["replica"].port, servers["primary"].port)
        connection.run(command for name in {old, new} for command in CONTENTS[name].setup)
        idle_bytes = {role: _reset_peak(server.pid) for role, server in servers.items()}
        writer = _Writer(connection, scenario)
        writer.write(old, FILL_SHARE)
        writer.write(new, SHIFT_SHARE)
        time.sleep(SETTLE_S)
        metrics = {}
        for role, server in servers.items():
            peak_bytes = size_field_bytes(f"/proc/{server.pid}/status", "VmHWM") - idle_bytes[role]
            metrics[f"{role}'s peak (x)"] = peak_bytes / scenario.limit_bytes
            metrics[f"{role}'s used_memory (x)"] = (
                info_number(server.port, "used_memory") / scenario.limit_bytes
            )
        return metrics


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
        used_bytes = int(self._connection.info("memory")["used_memory"])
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
        wait_for(self._has_no_expiring_keys, what="the keys to expire")

    def _has_no_expiring_keys(self) -> bool:
        return "expires=0" in self._connection.info("keyspace").get("db0", "expires=0")


def _reset_peak(pid: int) -> int:
    """Reset the kernel's high-water mark of a process's RSS, and return the current RSS."""
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    return size_field_bytes(f"/proc/{pid}/status", "VmRSS")
