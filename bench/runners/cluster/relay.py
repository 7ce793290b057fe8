"""Runner for the overhead of reaching a plain port through another host's relay."""

import contextlib
import os
import socket
import subprocess
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.cluster import PlainRelay
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.plain_port import plain_port_cluster
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import ServerKind, info, server_pid
from pycluster.bus.plain.relay import relay_token
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.processes.relay import RELAY_EXECUTABLE

LOADS = ({"ops": 48_000, "pipeline": 16}, {"ops": 4_000}, {"ops": 500, "connections": 1})


@contextlib.contextmanager
def plain_relay_laps(benchmark: PlainRelay, setup: Setup) -> Iterator[Lap]:
    """Alternate the same load on a plain port between direct and relayed connections.

    Everything runs on this machine, so there is no network latency and the relay's relative cost is higher.
    """
    with (
        plain_port_cluster(setup.kind) as (direct, directory),
        _running_relay(setup.kind, direct, directory) as (relayed, relay_pid),
    ):
        fill(direct, keys=1, value_size=100)
        pids = {"relay": relay_pid, "node": server_pid(direct), "load": os.getpid()}
        pipelined, unpipelined, one_client = (
            [_connect(port, pids, **settings) for port in (relayed, direct)] for settings in LOADS
        )

        def lap(turn: int) -> Measurements:
            metrics = {}
            for suffix, sides in ((", pipelined", pipelined), ("", unpipelined)):
                via_relay, baseline = alternate(turn, *sides)
                metrics[f"throughput{suffix}"] = via_relay["throughput"] / baseline["throughput"]
                metrics |= {f"{name}'s cpu per op{suffix}": via_relay[name] for name in pids}
            via_relay, baseline = alternate(turn, *one_client)
            return metrics | {"added latency": via_relay["p50"] - baseline["p50"]}

        yield lap


def _connect(port: int, pids: Mapping[str, int], **settings: Any) -> Callable[[], Measurements]:
    """Return a lap of GETs that also reports the CPU time per operation of each process in ``pids``."""
    run = connect_load(port, [], keys=1, writes=0, **settings)

    def lap() -> Measurements:
        before_ns = {name: processes.cpu_ns(pid) for name, pid in pids.items()}
        metrics = run()
        for name, pid in pids.items():
            metrics[name] = (processes.cpu_ns(pid) - before_ns[name]) / settings["ops"] / 1_000
        return metrics

    return lap


@contextlib.contextmanager
def _running_relay(kind: ServerKind, port: int, directory: ClusterDirectory) -> Iterator[tuple[int, int]]:
    """Run a relay that forwards to the plain port's primary as if it were remote. Yield its port and pid."""
    config, primary_info = directory.load_config(), info(port, "server")
    assert config is not None, "a running cluster must have a configuration"
    token = relay_token(config.secret, primary_info["run_id"])
    program = RELAY_EXECUTABLE if kind.checkout is None else kind.checkout / "node/pycluster-relay"
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
    with ours, theirs, socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        relayed = int(listener.getsockname()[1])
        descriptors = (theirs.fileno(), listener.fileno())
        with subprocess.Popen([program, *map(str, descriptors)], pass_fds=descriptors) as process:
            try:
                ours.send(f"{relayed} away 127.0.0.1 {primary_info['tcp_port']} {token}\n".encode())
                yield relayed, process.pid
            finally:
                process.terminate()
