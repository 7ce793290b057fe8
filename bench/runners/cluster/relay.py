"""Carrying out the row about the relay: what it costs to reach a plain port by way of another host."""

import contextlib
import socket
import statistics
import subprocess
from collections.abc import Iterator

from pycluster.bench import redis_benchmark
from pycluster.bench.rows.kinds import PlainRelay
from pycluster.bench.runners.cluster.plain_port import only_plain_cluster
from pycluster.bench.servers import BenchError, ServerKind, info
from pycluster.bus.plain.relay import relay_token
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.processes.relay import PROGRAM

TURNS = 5
"""How often the two take turns in one round."""
CONNECTIONS = 50
PIPELINE = 16


def plain_relay(work: PlainRelay, kind: ServerKind, *, quick: bool) -> dict[str, float]:
    """The same load on a plain port, directly and through a relay, by turns.

    Both are on this machine: the network costs nothing here, and the relay's work all the more.
    """
    if kind.name != "pycluster":
        raise BenchError(f"{kind.name} has no plain port")
    requests = work.requests_quick if quick else work.requests
    pipelined: list[float] = []
    single: list[float] = []
    added_us: list[float] = []
    with only_plain_cluster() as (direct, directory), _relay(direct, directory) as relayed:
        for _ in range(TURNS):
            one, other = (_run(port, requests, CONNECTIONS, PIPELINE) for port in (relayed, direct))
            pipelined.append(one.throughput_per_s / other.throughput_per_s)
            one, other = (_run(port, requests // 4, CONNECTIONS, 1) for port in (relayed, direct))
            single.append(one.throughput_per_s / other.throughput_per_s)
            one, other = (_run(port, requests // 20, 1, 1) for port in (relayed, direct))
            added_us.append(1e6 / one.throughput_per_s - 1e6 / other.throughput_per_s)
    return {
        "throughput, pipelined": statistics.median(pipelined),
        "throughput": statistics.median(single),
        "added to a request": statistics.median(added_us),
    }


def _run(port: int, requests: int, clients: int, pipeline: int) -> redis_benchmark.ClosedLoopResult:
    return redis_benchmark.run(
        port,
        command=("-t", "get"),
        requests=requests,
        clients=clients,
        pipeline=pipeline,
        value_size=100,
        key_range=100_000,
    )


@contextlib.contextmanager
def _relay(port: int, directory: ClusterDirectory) -> Iterator[int]:
    """A relay that brings clients to the owner of a plain port as if that was far away; its own port."""
    config, owner = directory.load(), info(port, "server")
    assert config is not None, "a cluster that runs has a configuration"
    token = relay_token(config.secret, owner["run_id"])
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with ours, theirs, socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        relayed = int(listener.getsockname()[1])
        descriptors = (theirs.fileno(), listener.fileno())
        with subprocess.Popen([PROGRAM, *map(str, descriptors)], pass_fds=descriptors) as process:
            try:
                ours.send(f"{relayed} away 127.0.0.1 {owner['tcp_port']} {token}\n".encode())
                yield relayed
            finally:
                process.terminate()
