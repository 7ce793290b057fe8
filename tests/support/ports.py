"""Ports for servers that tests start."""

import os

from pycluster.supervisor.changes.checks import ports

WORKER_PORT_RANGE = range(10_000, 20_000)
"""Below the product's own range, from which the programs that tests start choose their ports."""


def free_port() -> int:
    """Return a free loopback port outside the kernel's ephemeral port range."""
    return ports.find_free_port_range(1)


def use_worker_port_range() -> None:
    """Give each pytest-xdist worker a separate range of server ports."""
    worker, workers = os.environ.get("PYTEST_XDIST_WORKER"), os.environ.get("PYTEST_XDIST_WORKER_COUNT")
    if worker is not None and workers is not None:
        size = len(WORKER_PORT_RANGE) // int(workers)
        begin = int(worker.removeprefix("gw")) * size
        ports.AUTO_PORT_RANGE = WORKER_PORT_RANGE[begin : begin + size]
