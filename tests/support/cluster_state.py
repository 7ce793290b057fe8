"""Observes a running cluster on one host without depending on how promptly its processes are scheduled."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from support.processes import suspended
from support.waiting import attempts_until_timeout, wait_until

from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.report.report import SILENT, ClusterReport


def complete_report(path: Path) -> ClusterReport:
    """Return the supervisor's first report in which no node has missed the short timeout of its probe."""
    for _ in attempts_until_timeout("a reply from every node"):
        report = control.request_report(ClusterDirectory(path).control_socket)
        if all(node.state != SILENT for node in report.nodes):
            break
    return report


def wait_in_sync(path: Path) -> None:
    """Wait until the running process of every node is a primary or in an in-sync set.

    A replica counts as serving before its first sync, and its link is up before it can be promoted.
    """
    directory = ClusterDirectory(path)
    config = directory.load_config()
    assert config is not None

    def is_in_sync() -> bool:
        shards = load_cluster_map(directory).shards
        in_map = {each.run_id for shard in shards for each in (shard.primary, *shard.in_sync_set) if each}
        running = {node.run_id for node in adoption.running_nodes(directory, config).values()}
        return len(running & in_map) == len(config.nodes)

    wait_until(is_in_sync, "all replicas to be in sync")


@contextmanager
def suspended_cluster(path: Path) -> Iterator[None]:
    """Suspend the supervisor, the bus and all nodes during the block, so that none of their files changes."""
    directory = ClusterDirectory(path)
    config = directory.load_config()
    assert config is not None
    nodes = [node.identity for node in adoption.running_nodes(directory, config).values()]
    with ExitStack() as stack:
        # Each process is suspended before, and resumed after, the processes that it would kill for hanging.
        for process in (adoption.running_supervisor(directory), adoption.running_bus(directory), *nodes):
            stack.enter_context(suspended(process))
        yield
