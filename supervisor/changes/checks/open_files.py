"""How many clients the open file limit allows. `crates/system/src/descriptors.rs` defines the budget."""

import resource

import attrs

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.connections.proxy_control import query_proxy_stats
lazy from pycluster.node._engine import node_clients_max, node_file_limit, relay_clients_max


@attrs.frozen
class ClientCapacity:
    """The number of clients that a process can serve over all its ports together."""

    process: str
    clients: int
    ports_count: int = 1


def forwarder_capacities(directory: ClusterDirectory, config: ClusterConfig) -> list[ClientCapacity]:
    """Return the capacities of this host's proxy and relay, if it runs them. Blocks."""
    capacities = []
    stats = query_proxy_stats(directory) if config.proxy_ports else {}
    if clients := next((each["clients_max"] for each in stats.values()), None):
        capacities.append(ClientCapacity("the proxy", clients, len(stats)))
    if config.bus_port and config.shared_ports:
        _soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        capacities.append(ClientCapacity("the relay", relay_clients_max(hard), len(config.shared_ports)))
    return capacities


def max_clients_for_fd_limit(pid: int, wanted: int) -> int:
    """Return how many clients a node's open file limit allows, up to `wanted`."""
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    if hard == resource.RLIM_INFINITY or hard >= node_file_limit(wanted):
        return wanted
    try:
        # Raising the hard limit needs privileges and has a system maximum, so the only reliable test is to
        # try.
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, node_file_limit(wanted)))
    except OSError, ValueError:
        return node_clients_max(hard)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))
    return wanted
