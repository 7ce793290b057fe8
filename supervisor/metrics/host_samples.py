"""Metrics about the hosts of a cluster, so that the remaining hosts report a lost one."""

from pycluster.files.lease_page import read_page
from pycluster.runtime import clock
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.state import load_memory
from pycluster.supervisor.metrics.page import Page, labels_of


def add_hosts(page: Page, directory: ClusterDirectory) -> None:
    """Add whether this host has a quorum, and the state of every host and witness in the cluster map.

    Raises:
        OSError: the lease page cannot be read.
        SupervisorError: the state file cannot be read.
    """
    lease_until_ms, _reason = read_page(directory.path)
    has_quorum = lease_until_ms is None or clock.boottime_ms() < lease_until_ms
    meaning = "Whether this host holds a lease from a majority of the voters"
    page.add("pycluster_has_quorum", "gauge", meaning, int(has_quorum))
    meaning = "0 if a majority of the voters has declared the host unreachable"
    for host in load_memory(directory).committed_map.hosts:
        address = f"{host.bus_host}:{host.bus_port}" if host.bus_port else ""
        labels = labels_of(host_id=host.host_id, address=address)
        page.add("pycluster_host_up", "gauge", meaning, int(not host.is_fenced), labels)
