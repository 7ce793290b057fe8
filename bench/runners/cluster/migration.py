"""Runner for the write pause during a slot migration."""

import contextlib
import threading
import time
from collections.abc import Iterator
from functools import partial

from pycluster.bench import _loadgen
from pycluster.bench.definitions.kinds.cluster import SlotMigration
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.lifecycle import connect_cluster, running_cluster
from pycluster.bench.runners.laps import Lap
from pycluster.bench.runners.setup import Measurements, Setup, background_load
from pycluster.bench.servers import wait_for
from pycluster.bench.wire import Connection, encode
from pycluster.client import Cluster
from pycluster.runtime.threads import in_background

NODE_TIMEOUT_MS = 2_000
MIGRATED_SLOT_RANGE = (0, 4_999)
KEY = "b"
"""Hashes to slot 3300, which is in ``MIGRATED_SLOT_RANGE``."""
VALUE_BYTES = 100
TIMEOUT_S = 20.0
"""Valkey can be unresponsive for seconds while it migrates slots."""
LOAD_BURST_S = 0.2
"""Duration of each burst of load, between checks of the stop event."""
MIGRATION_MARGIN_S = 0.1
"""How long the writer runs before and after each migration."""


@contextlib.contextmanager
def slot_migration_laps(benchmark: SlotMigration, setup: Setup) -> Iterator[Lap]:
    """Yield a lap that migrates slots to the other of two primaries, with load on all slots.

    Raises:
        BenchError: The cluster failed to start, or a migration failed.
    """
    with running_cluster(setup.kind, NODE_TIMEOUT_MS) as ports, connect_cluster(ports, TIMEOUT_S) as client:
        fill(ports[0], keys=benchmark.keys, value_size=VALUE_BYTES, cluster=True)
        primaries = _primaries(client)[:2]

        def lap(_turn: int) -> Measurements:
            source, target = primaries
            writer = _Writer([source[0], target[0]])
            with in_background(writer.run), background_load(lambda: _send_burst(ports[0], benchmark)):
                time.sleep(MIGRATION_MARGIN_S)
                writer.longest_s = 0.0
                _migrate(client, source, target)
                time.sleep(MIGRATION_MARGIN_S)
                pause_ms = 1_000 * writer.longest_s
            primaries.reverse()
            return {"longest pause": pause_ms, "median pause": pause_ms}

        yield lap


class _Writer:
    """A client that writes to one key continuously and follows MOVED immediately.

    Attributes:
        longest_s: The longest interval between acknowledged writes since this was last reset to 0.
    """

    def __init__(self, ports: list[int]) -> None:
        self.longest_s = 0.0
        self._ports = ports

    def run(self, stop_event: threading.Event) -> None:
        """Write until ``stop_event`` is set, starting at the first port, which currently owns the key."""
        with contextlib.ExitStack() as stack:
            nodes = {port: stack.enter_context(Connection(port)) for port in self._ports}
            port, request, last = self._ports[0], encode(("INCR", KEY)), time.perf_counter()
            while not stop_event.is_set():
                reply = nodes[port].call(request)
                if isinstance(reply, int):
                    now = time.perf_counter()
                    self.longest_s, last = max(self.longest_s, now - last), now
                elif str(reply).startswith("MOVED"):
                    port = int(str(reply).rpartition(":")[2])
                else:
                    raise BenchError(f"unexpected reply to INCR: {reply!r}")


def _send_burst(port: int, benchmark: SlotMigration) -> None:
    """Send SETs at a fixed rate to keys in all slots."""
    _loadgen.run(
        "127.0.0.1",
        port,
        rate=benchmark.rate,
        duration_s=LOAD_BURST_S,
        connections=6,
        keys=benchmark.keys,
        value_size=VALUE_BYTES,
        reads=0,
        writes=1,
        cluster=True,
    )


def _primaries(client: Cluster[bytes]) -> list[tuple[int, str]]:
    """Return the port and id of each primary, ordered by slot range."""
    slot_ranges = sorted(client.execute("CLUSTER", "SLOTS"), key=lambda slots: int(slots[0]))
    return [(primary[1], primary[2].decode()) for _, _, primary, *_ in slot_ranges]


def _migrate(client: Cluster[bytes], source: tuple[int, str], target: tuple[int, str]) -> None:
    """Migrate the slots and wait for completion."""
    node = ("127.0.0.1", source[0])
    args = ("SLOTSRANGE", *map(str, MIGRATED_SLOT_RANGE), "NODE", target[1])
    client.execute("CLUSTER", "MIGRATESLOTS", *args, node=node)
    wait_for(partial(_is_migration_done, client, node), what="the slot migration")


def _is_migration_done(client: Cluster[bytes], node: tuple[str, int]) -> bool:
    newest = client.execute("CLUSTER", "GETSLOTMIGRATIONS", node=node)[0]
    migration = newest if isinstance(newest, dict) else dict(zip(newest[::2], newest[1::2], strict=True))
    if migration[b"state"] in (b"failed", b"cancelled"):
        raise BenchError(f"the slot migration failed: {migration[b'message'].decode()}")
    return bool(migration[b"state"] == b"success")
