"""Reports the stores of an upgraded cluster that lack the disk space for an AOF."""

from collections.abc import Iterator

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.aof_space import measure_disk_space, waiting_ports
from pycluster.supervisor.monitoring.report.limits import describe_size


def check_aof_space(directory: ClusterDirectory, cluster: CheckContext) -> Iterator[Finding]:
    """Report each port of this host that keeps only its snapshots. Blocks."""
    try:
        spaces = measure_disk_space(directory, waiting_ports(cluster.config), dict(cluster.local_replies))
    except OSError as exc:
        remedy = Remedy(f"check the file system of {directory.path}")
        yield Finding("aof-space", "disk", f"cannot measure the space for an append-only file: {exc}", remedy)
        return
    for port, space in spaces.items():
        if space.suffices:
            continue
        needed, free = (describe_size(each) for each in space)
        problem = (
            f"a crash loses the writes since the last snapshot, because the append-only file needs {needed} "
            f"of disk space, and {free} are free"
        )
        remedy = Remedy(f"add space to the file system of {directory.path}; the file then starts by itself")
        yield Finding("aof-space", PortEntry(port, "").scope, problem, remedy)
