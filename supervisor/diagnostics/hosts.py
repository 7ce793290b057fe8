"""Messages about the hosts of a cluster and its quorum, for `status`, `up` and `down`."""

from collections.abc import Collection, Mapping
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from pycluster.bus.spec import NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN, spec_fields_from_settings
from pycluster.node.data_files.scan import scan
from pycluster.runtime.bind import is_loopback
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import lease_error, load_persistent_state, multi_host_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import save_points_hint
from pycluster.supervisor.wording import pluralize

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap
    from pycluster.supervisor.monitoring.host import HostState

REMOVED_PROBLEM = "has been removed from the cluster and serves no data"
REMOVED_REMEDY = "stop it with `down` if it is running, and delete its directory; it can then join again"
REMOVED_MESSAGE = f"this host {REMOVED_PROBLEM}; {REMOVED_REMEDY}"


def multi_host_warnings(config: ClusterConfig) -> list[str]:
    """Warn about settings that are unsuitable for a multi-host cluster, if this host has a bus port."""
    if not config.bus_port:
        return []
    notes = []
    if is_loopback(config.public_host):
        notes.append(
            f"other machines cannot reach {config.public_host}: choose an external address with --bind"
        )
    timeout_ms = spec_fields_from_settings(config.settings)["node_timeout_ms"]
    if timeout_ms < NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN:
        notes.append(
            f"cluster-node-timeout {timeout_ms} is raised to {NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN}: a "
            "shorter timeout causes spurious failovers between hosts"
        )
    return notes


def lease_problem(directory: ClusterDirectory) -> str:
    """Return the reason why this host has no lease, or an empty string if the host has a lease or does not
    need one. The bus must be running.
    """
    error = lease_error(directory)
    return "" if error is None else error or "this host has no write lease yet"


def is_removed(directory: ClusterDirectory) -> bool:
    """Return whether this host has learned of its removal. False if its state file cannot be read."""
    try:
        state = load_persistent_state(directory)
    except SupervisorError:
        return False
    return state.host_id not in state.committed_map.hosts_by_id


def shutdown_warnings(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Warn about the effects of stopping this host: unsaved data, or loss of the quorum."""
    if (state := multi_host_state(directory)) is None:
        if config.is_persistence_implicitly_off:
            return [
                f"data is saved at this shutdown, but not periodically: {save_points_hint(directory.path)}"
            ]
        return (
            [_unsaved_data_warning(directory, config)] if config.nodes and not config.has_persistence else []
        )
    if not is_needed_for_quorum(state.committed_map, state.host_id):
        return []
    return ["the other hosts have no quorum without this one, and refuse writes until it is back"]


def _unsaved_data_warning(directory: ClusterDirectory, config: ClusterConfig) -> str:
    """Describe the data that is lost by stopping without save points or an AOF."""
    nodes = directory.path / "nodes"
    scans = (scan(directory.node_directory(plan), effective_settings(config, plan)) for plan in config.nodes)
    files = [file for each in scans for file in each.loadable]
    reason = "save points and the append-only file are disabled"
    if not files:
        return f"the data is not saved: {reason}"
    saved = datetime.fromtimestamp(max(file.stat().st_mtime for file in files), UTC)
    return (
        f"writes since {saved:%Y-%m-%d %H:%M:%S} UTC are not saved: {reason}. The next start loads "
        f"the older files in {nodes}"
    )


def recover_subcommand(cluster_map: ClusterMap, disconnected: Collection[str] = ()) -> str:
    """Return a `recover` that names all unreachable hosts, as together they may hold every copy of a shard.

    `disconnected` holds the ids of the hosts that this bus cannot connect to. If the remaining hosts do not
    form a quorum, the map's list of fenced hosts is outdated and is ignored.
    """
    lost = cluster_map.hosts_by_id.keys() & disconnected
    if cluster_map.has_quorum(cluster_map.hosts_by_id.keys() - lost):
        lost |= {host.host_id for host in cluster_map.hosts if host.is_fenced}
    return " ".join(["recover", *(f"--lost {host_id:.8}" for host_id in sorted(lost))])


def is_needed_for_quorum(cluster_map: ClusterMap, host_id: str) -> bool:
    """Return whether the other hosts would lose their quorum if this host stopped."""
    live_hosts = {host.host_id for host in cluster_map.hosts if not host.is_fenced}
    others = live_hosts - {host_id}
    return bool(others) and cluster_map.has_quorum(live_hosts) and not cluster_map.has_quorum(others)


def describe_hosts(host: HostState, *, is_up: bool) -> list[str]:
    """Describe each host and the cluster's fault tolerance. Return nothing for a single or removed host.

    If the bus `is_up`, also report connection problems, and shards whose writes are acknowledged only on the
    primary's host.
    """
    state = host.state
    if state is None or len(host.hosts) == 1 or state.host_id not in state.committed_map.hosts_by_id:
        return []
    answer = host.versions if is_up else None
    lines = format_host_lines(state.committed_map, state.host_id, {} if answer is None else answer.problems)
    if is_up and host.config.ack_replicas:
        lines += single_host_ack_warnings(state.committed_map)
    return lines


def single_host_ack_warnings(cluster_map: ClusterMap) -> list[str]:
    """Warn about shards whose in-sync replicas are all on the primary's host, although other hosts have
    replicas.
    """
    lines = []
    for shard in cluster_map.shards:
        members = cluster_map.members_by_shard[shard.shard_id]
        primary_host = cluster_map.members_by_id[shard.primary_id].host_id
        in_sync = {run.node_id for run in shard.in_sync_set}
        hosts = {member.host_id for member in members if member.node_id in in_sync}
        if hosts == {primary_host} and any(member.host_id != primary_host for member in members):
            lines.append(
                f"{shard.display_name}: acknowledged writes exist only on the primary's host, because no "
                "replica on another host is in sync"
            )
    return lines


def format_host_lines(cluster_map: ClusterMap, host_id: str, problems: Mapping[str, str]) -> list[str]:
    """Describe the hosts as seen by `host_id`. `problems` holds its connection errors by host id."""
    lines = []
    for host in cluster_map.hosts:
        count = sum(member.host_id == host.host_id for member in cluster_map.members)
        details = ["this host"] if host.host_id == host_id else []
        details += [f"zone {host.zone}"] if host.zone else []
        details.append(pluralize(count, "node") if count else "no nodes")
        details += ["voter"] if host.host_id in cluster_map.voters else []
        if problem := problems.get(host.host_id, "unreachable" if host.is_fenced else ""):
            details.append(problem)
        lines.append(f"host {host.display_name}: {', '.join(details)}")
    voters = len(cluster_map.voters)
    if voters == 1:
        sole_voter = cluster_map.hosts_by_id[cluster_map.voters[0]]
        lines.append(
            f"host {sole_voter.display_name} is the only voter: if it is lost, the cluster "
            "refuses writes (add a third host, which can be a `pycluster witness`)"
        )
    else:
        lines.append(f"quorum: writes need {voters // 2 + 1} of the {voters} voting hosts")
    return lines
