"""Runner for the overhead of reaching a plain port through another host's relay."""

import contextlib
import resource
import socket
import statistics
import subprocess
from collections.abc import Callable, Iterator, Mapping
from functools import partial

from pycluster.bench import processes, redis_benchmark
from pycluster.bench.definitions.kinds import PlainRelay
from pycluster.bench.runners.cluster.plain_port import plain_port_cluster
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import info, server_pid
from pycluster.bus.plain.relay import relay_token
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.processes.relay import RELAY_EXECUTABLE

PASSES_PER_ROUND = 3
"""Alternations between relayed and direct load per round."""
PIPELINE = 16


def measure_plain_relay(benchmark: PlainRelay, setup: Setup) -> Measurements:
    """Alternate the same load on a plain port between direct and relayed connections.

    Everything runs on this machine, so there is no network latency and the relay's relative cost is higher.
    """
    requests = benchmark.requests_quick if setup.quick else benchmark.requests
    with (
        plain_port_cluster(replicas=0) as (direct, directory),
        _running_relay(direct, directory) as (relayed, relay_pid),
    ):
        node_pid = server_pid(direct)
        clocks: dict[str, Callable[[], int]] = {
            "relay": partial(processes.cpu_ns, relay_pid),
            "node": partial(processes.cpu_ns, node_pid),
            "load": _children_cpu_ns,
        }
        samples = [_measure_once(relayed, direct, requests, clocks) for _ in range(PASSES_PER_ROUND)]
    return {name: statistics.median(sample[name] for sample in samples) for name in samples[0]}


def _measure_once(
    relayed: int, direct: int, requests: int, clocks: Mapping[str, Callable[[], int]]
) -> dict[str, float]:
    """Run each load against both ports. ``clocks`` return the CPU time of each process on the relayed
    path.
    """
    metrics, run = {}, partial(redis_benchmark.run, command=("-t", "get"))
    for suffix, count, pipeline in ((", pipelined", requests, PIPELINE), ("", requests // 4, 1)):
        before_ns = {process_name: read() for process_name, read in clocks.items()}
        relayed_result = run(relayed, requests=count, pipeline=pipeline)
        for process_name, read in clocks.items():
            metrics[f"{process_name}'s cpu per op{suffix}"] = (
                (read() - before_ns[process_name]) / count / 1_000
            )
        direct_result = run(direct, requests=count, pipeline=pipeline)
        metrics[f"throughput{suffix}"] = relayed_result.throughput_per_s / direct_result.throughput_per_s
    relayed_result, direct_result = (
        run(port, requests=requests // 20, clients=1, pipeline=1) for port in (relayed, direct)
    )
    metrics["added to a request"] = (
        1e6 / relayed_result.throughput_per_s - 1e6 / direct_result.throughput_per_s
    )
    return metrics


def _children_cpu_ns() -> int:
    """Return the CPU time of this process's exited children, which include every redis-benchmark run."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return round((usage.ru_utime + usage.ru_stime) * 1e9)


@contextlib.contextmanager
def _running_relay(port: int, directory: ClusterDirectory) -> Iterator[tuple[int, int]]:
    """Run a relay that forwards to the plain port's primary as if it were remote. Yield its port and pid."""
    config, primary_info = directory.load_config(), info(port, "server")
    assert config is not None, "a running cluster must have a configuration"
    token = relay_token(config.secret, primary_info["run_id"])
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with ours, theirs, socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        relayed = int(listener.getsockname()[1])
        descriptors = (theirs.fileno(), listener.fileno())
        with subprocess.Popen([RELAY_EXECUTABLE, *map(str, descriptors)], pass_fds=descriptors) as process:
            try:
                ours.send(f"{relayed} away 127.0.0.1 {primary_info['tcp_port']} {token}\n".encode())
                yield relayed, process.pid
            finally:
                process.terminate()
