"""Metrics about the hosts of a cluster, so that the remaining hosts report a lost host."""

from pycluster.supervisor.directory.bus_state import lease_error, load_persistent_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.metrics.exposition import MetricsPage, format_labels


def add_host_metrics(page: MetricsPage, directory: ClusterDirectory) -> None:
    """Add metrics for this host's quorum status and for the state of every host and witness in the cluster
    map.

    Raises:
        OSError: the lease page cannot be read.
        SupervisorError: the state file cannot be read.
    """
    has_quorum = lease_error(directory) is None
    help_text = "Whether this host holds a lease from a majority of the voters"
    page.add("pycluster_has_quorum", "gauge", help_text, int(has_quorum))
    help_text = "0 if a majority of the voters has declared the host unreachable"
    for host in load_persistent_state(directory).committed_map.hosts:
        address = f"{host.bus_host}:{host.bus_port}" if host.bus_port else ""
        labels = format_labels(host_id=host.host_id, address=address)
        page.add("pycluster_host_up", "gauge", help_text, int(not host.is_fenced), labels)
