"""Latency, packet loss and short blackouts, which may delay requests but must not fail them."""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager

from pycluster.chaos.matrix.deployments import PROTECTED_PREFIX
from pycluster.chaos.matrix.events.base import Stage
from pycluster.chaos.matrix.events.network import host_cluster
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.load import PROGRESS_TIMEOUT_S
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.processes import primary_ids
from pycluster.client import ClusterError
from pycluster.client.connections.dedicated import DedicatedConnection

DEGRADED_S = 8.0
BLACKOUTS_S = (0.3, 1.2, 2.5)
"""The longer blackouts outlast a lease."""
BETWEEN_BLACKOUTS_S = 2.0
WRITE_INTERVAL_S = 0.1
WATCHED_KEY, WRITTEN_KEY = f"{PROTECTED_PREFIX}watched", f"{PROTECTED_PREFIX}written"


def degrade(stage: Stage, *, round_trip_ms: int, loss: float = 0.0) -> None:
    """Delay and drop packets between all machines, including the clients' machine."""
    with (
        _requiring_no_errors(stage),
        host_cluster(stage).lan.degraded(round_trip_ms=round_trip_ms, loss=loss),
    ):
        time.sleep(DEGRADED_S)


def black_out(stage: Stage, *, host_index: int) -> None:
    """Disconnect one host from the network several times."""
    cluster = host_cluster(stage)
    with _requiring_no_errors(stage):
        for seconds in BLACKOUTS_S:
            cluster.lan.blackout(cluster.hosts[host_index].machine, seconds)
            time.sleep(BETWEEN_BLACKOUTS_S)


@contextmanager
def _requiring_no_errors(stage: Stage) -> Iterator[None]:
    """Raise `ViolationError` if the block causes a failover, or an error at a port of any host."""
    deployment, stop = stage.deployment, threading.Event()
    primaries = primary_ids(deployment)
    targets = [
        (host.name, port)
        for host in host_cluster(stage).hosts
        for port in (Port.PLAIN, Port.REDIS, Port.CACHE)
    ]
    with ExitStack() as stack, ThreadPoolExecutor(len(targets)) as threads:
        probes = {}
        try:
            for host, port in targets:
                client = deployment.connect(
                    port, host=host, timeout_s=PROGRESS_TIMEOUT_S, connect_timeout_s=PROGRESS_TIMEOUT_S
                )
                stack.enter_context(closing(client))
                writer, watcher = (stack.enter_context(client.dedicated()) for _ in range(2))
                watcher.execute("WATCH", WATCHED_KEY)
                probes[f"the {port} port of {host}"] = threads.submit(_probe, writer, watcher, stop)
            yield
        finally:
            stop.set()
    if errors := [f"{name}: {error}" for name, probe in probes.items() if (error := probe.result())]:
        raise ViolationError(f"a short network fault caused errors at {'; '.join(errors)}")
    if primary_ids(deployment) != primaries:
        raise ViolationError("a short network fault caused a failover")


def _probe(writer: DedicatedConnection, watcher: DedicatedConnection, stop: threading.Event) -> str:
    """Write without retries until ``stop`` is set, then commit the idle transaction. Return any error."""
    try:
        while not stop.wait(WRITE_INTERVAL_S):
            writer.execute("SET", WRITTEN_KEY, "1")
        watcher.execute("MULTI")
        watcher.execute("GET", WATCHED_KEY)
        return "WATCH aborted a transaction" if watcher.execute("EXEC") is None else ""
    except ClusterError as exc:
        return repr(exc)
