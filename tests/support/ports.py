"""Ports for servers that tests start."""

import os

from pycluster.supervisor.provisioning import ports


def free_port() -> int:
    """A loopback port that nobody listens on, and that no outgoing connection is given by the system."""
    return ports.free_port_range(1)


def keep_to_own_ports() -> None:
    """Where tests run side by side, each process takes its servers' ports from a part of its own."""
    worker, workers = os.environ.get("PYTEST_XDIST_WORKER"), os.environ.get("PYTEST_XDIST_WORKER_COUNT")
    if worker is not None and workers is not None:
        size = len(ports.FREE_PORTS) // int(workers)
        begin = int(worker.removeprefix("gw")) * size
        ports.FREE_PORTS = ports.FREE_PORTS[begin : begin + size]
