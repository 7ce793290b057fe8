"""Measures the data that a join moves, and the client errors while a cluster grows and shrinks."""

import itertools
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from pycluster.bench.errors import BenchError
from pycluster.bench.scale.capacity import VALUE_BYTES, fill
from pycluster.bench.scale.fleet import Fleet
from pycluster.bench.scale.keys import key_in_slot
from pycluster.bench.scale.network import ZONES, traffic_bytes
from pycluster.bench.scale.results import Result
from pycluster.client import ClusterError

MOVED_KEYS = 100_000
BALLAST_KEYS = 20_000
COUNTERS = 512
LOAD_PAUSE_S = 0.005


def measure_data_moved(fleet: Fleet) -> list[Result]:
    """Fill the cluster, join one host, and then join one host for each copy.

    The figure is all bytes that the hosts receive, relative to the new hosts' share of the keys and values.
    """
    if fill(fleet, MOVED_KEYS) != MOVED_KEYS:
        raise BenchError(f"{MOVED_KEYS:,} keys do not fit into the cluster")
    stored_bytes = fleet.copies * MOVED_KEYS * (len(key_in_slot(0, f"{0:08}")) + VALUE_BYTES)
    results = []
    for joining in (1, fleet.copies):
        hosts_before, received_before = len(fleet.hosts), _received_bytes(fleet)
        fleet.grow_to(hosts_before + joining)
        moved_bytes = _received_bytes(fleet) - received_before
        share_bytes = stored_bytes * joining / len(fleet.hosts)
        name = f"data moved by growing from {hosts_before} to {len(fleet.hosts)} hosts"
        detail = f"{moved_bytes / 1e6:.1f} MB on the wire for a share of {share_bytes / 1e6:.1f} MB"
        results.append(Result(name, moved_bytes / share_bytes, 1.5, 1.1, "x", detail))
    return results


def measure_client_errors(fleet: Fleet, hosts_max: int) -> Result:
    """Grow to ``hosts_max`` hosts and shrink back, while a client in each zone verifies every reply."""
    hosts_min, stop = len(fleet.hosts), threading.Event()
    stored = fill(fleet, BALLAST_KEYS)
    with ThreadPoolExecutor(len(ZONES)) as pool:
        loads = [pool.submit(_verify_counters, fleet, zone, stop) for zone in ZONES]
        try:
            fleet.grow_to(hosts_max)
            fleet.shrink_to(hosts_min)
        finally:
            stop.set()
    errors: Counter[str] = sum((load.result()[1] for load in loads), Counter())
    with fleet.client() as client:
        errors += Counter({"a missing or surplus key": abs(client.dbsize() - stored - len(ZONES) * COUNTERS)})
    requests = f"{sum(load.result()[0] for load in loads):,} verified increments"
    detail = "; ".join([requests, *(f"{count} x {text}" for text, count in errors.most_common(5))])
    name = f"client errors from {hosts_min} to {hosts_max} hosts and back"
    return Result(name, errors.total(), 0, 0, detail=detail)


def _verify_counters(fleet: Fleet, zone: str, stop: threading.Event) -> tuple[int, Counter[str]]:
    """Increment counters in turn. Return the number of requests, and the errors and wrong replies."""
    values: dict[int, int] = {}
    errors: Counter[str] = Counter()
    with fleet.network.clients[zone].in_namespace(), fleet.client() as client:
        for count in itertools.count():
            if count >= COUNTERS and stop.wait(LOAD_PAUSE_S):
                break
            index = count % COUNTERS
            try:
                value = client.incr(f"counter:{zone}:{index}")
            except ClusterError as exc:
                errors[f"{type(exc).__name__}: {exc}"] += 1
                continue
            if value != values.get(index, 0) + 1:
                errors["a wrong counter value"] += 1
            values[index] = value
    return count, errors


def _received_bytes(fleet: Fleet) -> int:
    return sum(traffic_bytes(host.machine)[0] for host in fleet.hosts)
