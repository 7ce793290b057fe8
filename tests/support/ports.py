"""Ports for servers that tests start."""

import os

from pycluster.supervisor.provisioning import ports


def free_port() -> int:
    """Return a free loopback port outside the kernel's ephemeral port range."""
    return ports.find_free_port_range(1)


def use_worker_port_range() -> None:
    """Give each pytest-xdist worker a separate range of server ports."""
    worker, workers = os.environ.get("PYTEST_XDIST_WORKER"), os.environ.get("PYTEST_XDIST_WORKER_COUNT")
    if worker is not None and workers is not None:
        size = len(ports.AUTO_PORT_RANGE) // int(workers)
        begin = int(worker.removeprefix("gw")) * size
        ports.AUTO_PORT_RANGE = ports.AUTO_PORT_RANGE[begin : begin + size]
