"""Runner for the write pause during a slot migration."""

import contextlib
import functools
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

from pycluster.bench import _loadgen
from pycluster.bench.fill import fill
from pycluster.bench.rows.kinds import SlotMove
from pycluster.bench.runners.cluster.failover import client_of, cluster_of
from pycluster.bench.runners.durability import wait_for
from pycluster.bench.servers import BenchError, ServerKind
from pycluster.bench.wire import Connection, encode
from pycluster.client import Cluster

NODE_TIMEOUT_MS = 2_000
SLOTS = (0, 4_999)
KEY = "b"
"""Hashes to slot 3300, which is in ``SLOTS``."""
VALUE_BYTES = 100
TIMEOUT_S = 20.0
"""Valkey can be unresponsive for seconds while it migrates slots."""
LOAD_S = 0.2
"""Duration of each burst of load, between checks of the stop event."""
REST_S = 0.3
"""How long the writer runs before and after each migration."""


def slot_move(work: SlotMove, kind: ServerKind, *, quick: bool) -> dict[str, float]:
    """Migrate slots back and forth between two primaries, with load on all slots.

    Raises:
        BenchError: The cluster failed to start, or a migration failed.
    """
    gaps_ms: list[float] = []
    with cluster_of(kind, NODE_TIMEOUT_MS) as ports, client_of(ports, TIMEOUT_S) as client:
        fill(ports[0], keys=work.keys, value_size=VALUE_BYTES, cluster=True)
        source, target = _primaries(client)[:2]
        writer = _Writer([source[0], target[0]])
        with _beside(writer.run, functools.partial(_load, ports[0], work)):
            for _ in range(work.times_quick if quick else work.times):
                time.sleep(REST_S)
                writer.longest_s = 0.0
                _move(client, source, target)
                time.sleep(REST_S)
                gaps_ms.append(1_000 * writer.longest_s)
                source, target = target, source
    return {"longest pause": max(gaps_ms), "median pause": statistics.median(gaps_ms)}


@contextlib.contextmanager
def _beside(*jobs: Callable[[threading.Event], None]) -> Iterator[None]:
    """Run ``jobs`` in threads during the block, then set their stop event and re-raise their exceptions."""
    is_over = threading.Event()
    with ThreadPoolExecutor(len(jobs)) as pool:
        running = [pool.submit(job, is_over) for job in jobs]
        try:
            yield
        finally:
            is_over.set()
        for each in running:
            each.result()


class _Writer:
    """A client that writes to one key continuously and follows MOVED immediately.

    Attributes:
        longest_s: The longest interval between acknowledged writes since this was last reset to 0.
    """

    def __init__(self, ports: list[int]) -> None:
        self.longest_s = 0.0
        self._ports = ports

    def run(self, is_over: threading.Event) -> None:
        """Write until ``is_over`` is set, starting at the first port, which currently owns the key."""
        with contextlib.ExitStack() as stack:
            nodes = {port: stack.enter_context(contextlib.closing(Connection(port))) for port in self._ports}
            port, request, last = self._ports[0], encode(("INCR", KEY)), time.perf_counter()
            while not is_over.is_set():
                reply = nodes[port].ask(request)
                if isinstance(reply, int):
                    now = time.perf_counter()
                    self.longest_s, last = max(self.longest_s, now - last), now
                elif str(reply).startswith("MOVED"):
                    port = int(str(reply).rpartition(":")[2])
                else:
                    raise BenchError(f"unexpected reply to INCR: {reply!r}")


def _load(port: int, work: SlotMove, is_over: threading.Event) -> None:
    """Send SETs at a fixed rate to keys in all slots."""
    while not is_over.is_set():
        _loadgen.run(
            "127.0.0.1",
            port,
            rate=work.rate,
            duration_s=LOAD_S,
            connections=6,
            keys=work.keys,
            value_size=VALUE_BYTES,
            reads=0,
            writes=1,
            cluster=True,
        )


def _primaries(client: Cluster[bytes]) -> list[tuple[int, str]]:
    """Return the port and id of each primary, ordered by slot range."""
    shown = sorted(client.execute("CLUSTER", "SLOTS"), key=lambda slots: int(slots[0]))
    return [(primary[1], primary[2].decode()) for _, _, primary, *_ in shown]


def _move(client: Cluster[bytes], source: tuple[int, str], target: tuple[int, str]) -> None:
    """Migrate the slots and wait for completion."""
    node = ("127.0.0.1", source[0])
    args = ("SLOTSRANGE", *map(str, SLOTS), "NODE", target[1])
    client.execute("CLUSTER", "MIGRATESLOTS", *args, node=node)
    wait_for(functools.partial(_has_moved, client, node), what="the slot migration")


def _has_moved(client: Cluster[bytes], node: tuple[str, int]) -> bool:
    newest = client.execute("CLUSTER", "GETSLOTMIGRATIONS", node=node)[0]
    shown = newest if isinstance(newest, dict) else dict(zip(newest[::2], newest[1::2], strict=True))
    if shown[b"state"] in (b"failed", b"cancelled"):
        raise BenchError(f"the slot migration failed: {shown[b'message'].decode()}")
    return bool(shown[b"state"] == b"success")
