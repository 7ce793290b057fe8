"""`pycluster recover`: removes permanently lost hosts so that the cluster can continue."""

import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import click

from pycluster.cli.options.common import directory_option
from pycluster.runtime import clock
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.supervisor.connections import control
from pycluster.supervisor.diagnostics.hosts import REMOVED_MESSAGE, is_removed
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.directory.host_names import find_host
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.errors import InputError, NotRunningError, SupervisorError
from pycluster.supervisor.hints import format_command

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord

LEASE_POLL_INTERVAL_S = 0.02
REMOVE_TIMEOUT_S = 30.0
"""Timeout for a request to the bus; longer than the bus needs for any reply."""


@click.command()
@click.option(
    "--lost",
    "names",
    multiple=True,
    required=True,
    metavar="HOST",
    help="A permanently lost host: its address or a prefix of its id. May be repeated.",
)
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@directory_option
def recover(*, names: tuple[str, ...], yes: bool, path: Path) -> None:
    """Remove permanently lost hosts and restore the quorum.

    If the remaining hosts have no quorum and therefore refuse writes, this host becomes the only voter.
    With `up --placement auto`, the lost replicas are rebuilt on the remaining hosts.

    Make sure that the lost hosts are really off. A host that is still running could keep accepting writes,
    and those writes would be lost.

    \b
    Examples:
      pycluster recover --lost 10.0.0.3
      pycluster recover --lost 10.0.0.2 --lost 10.0.0.3
    """
    from pycluster.cluster.consensus.recovery import lost_shards

    directory, _config = open_cluster(path)
    if is_removed(directory):
        raise InputError(REMOVED_MESSAGE)
    state = load_persistent_state(directory)
    if len(state.committed_map.hosts) == 1:
        raise InputError("this cluster has no other hosts")
    cluster_map = state.committed_map
    lost = list(dict.fromkeys(_find_host(name, cluster_map, state.host_id) for name in names))
    remaining = {host.host_id for host in cluster_map.hosts} - {host.host_id for host in lost}
    loses_quorum = not cluster_map.has_quorum(remaining)
    has_quorum = has_lease(directory.path, renewed=loses_quorum)
    if not has_quorum and not loses_quorum:
        raise InputError(
            "the remaining hosts can form a quorum without the lost ones: start them, or check the "
            "network between them. If more hosts are lost, name each one with its own --lost"
        )
    for line in _describe_consequences(cluster_map, lost):
        click.echo(line, err=True)
    if has_quorum:
        for line in describe_reachable_hosts(cluster_map, lost):
            click.echo(line, err=True)
        if not yes:
            click.confirm("Are these hosts permanently off?", abort=True, err=True)
        _remove_hosts(directory, lost)
    else:
        for shard in lost_shards(cluster_map, {host.host_id for host in lost}):
            click.echo(
                f"{shard.display_name}: the data will be lost, because no remaining host has a replica",
                err=True,
            )
        if not yes:
            click.confirm("Are these hosts off, and will they stay off?", abort=True, err=True)
        _force_recovery(directory, path, [host.host_id for host in lost])
        click.echo("recovered: this host is now the only voter")
    if cluster_map.placement.is_auto:
        _print_rebuild(directory, path)


def _print_rebuild(directory: ClusterDirectory, path: Path) -> None:
    from pycluster.cli.slots.replica_rebuild import describe_rebuild
    from pycluster.supervisor.connections.placement_requests import local_client

    for line in describe_rebuild(local_client(directory)):
        click.echo(escape_line(line))
    click.echo(f"follow the placement with `{format_command('status', path)}`")


def has_lease(path: Path, *, renewed: bool) -> bool:
    """Return whether this host holds a lease from the voters.

    Args:
        path: The host's cluster directory.
        renewed: Wait up to a second for the lease to be renewed or to expire, as a lease outlives the voters
            that granted it.
    """
    from pycluster.cluster.consensus.leases import LEASE_DURATION_MS
    from pycluster.shared_state.lease_page import read_page

    started_ms = clock.boottime_ms()
    while (until_ms := read_page(path)[0]) is not None:
        if until_ms <= clock.boottime_ms():
            return False
        if not renewed or until_ms > started_ms + LEASE_DURATION_MS:
            break
        time.sleep(LEASE_POLL_INTERVAL_S)
    return True


def _remove_hosts(directory: ClusterDirectory, lost: Sequence["HostRecord"]) -> None:
    """Request that the coordinator remove the lost hosts."""
    import trio

    from pycluster.bus.runner.shared_lease import host_display_name
    from pycluster.cluster.messages.membership import MembershipReply, RemoveHostRequest
    from pycluster.supervisor.connections.bus_watchdog import BusUnresponsiveError, query_bus

    for host in lost:
        request = RemoveHostRequest(host_id=host.host_id)
        try:
            answer = trio.run(
                partial(query_bus, directory.bus_socket, request, MembershipReply, timeout_s=REMOVE_TIMEOUT_S)
            )
        except BusUnresponsiveError as exc:
            raise SupervisorError(f"the bus is not responding: {exc}") from exc
        if answer.problem:
            raise SupervisorError(f"cannot remove host {host_display_name(host)}: {answer.problem}")


def _force_recovery(directory: ClusterDirectory, path: Path, lost: Sequence[str]) -> None:
    try:
        control.request(directory.control_socket, {"t": "Recover", "lost": [*lost]})
    except NotRunningError as exc:
        raise SupervisorError(
            f"no supervisor is running on this host: start one with `{format_command('up', path)}`"
        ) from exc


def _describe_consequences(cluster_map: "ClusterMap", lost: Sequence["HostRecord"]) -> list[str]:
    from pycluster.bus.runner.shared_lease import host_display_name

    lines = []
    for host in lost:
        nodes = [member.name for member in cluster_map.members if member.host_id == host.host_id]
        nodes_text = f" and its nodes {', '.join(nodes)}" if nodes else ""
        lines.append(f"host {host_display_name(host)}{nodes_text} will be removed from the cluster")
    return lines


def describe_reachable_hosts(cluster_map: "ClusterMap", lost: Sequence["HostRecord"]) -> list[str]:
    """Warn about the hosts that are not fenced. This is meaningful only while the cluster has a quorum."""
    from pycluster.bus.runner.shared_lease import host_display_name

    remedy = "use `remove-host` for a running host" if cluster_map.placement.is_auto else "stop it first"
    return [
        f"warning: host {host_display_name(host)} was reachable a moment ago, and cannot be declared lost "
        f"while it responds; {remedy}"
        for host in lost
        if not host.is_fenced
    ]


def _find_host(name: str, cluster_map: "ClusterMap", host_id: str) -> "HostRecord":
    """Find a host by address or id prefix. Raise `InputError` unless exactly one other host matches."""
    found = find_host(name, cluster_map, label="--lost")
    if found.host_id == host_id:
        raise InputError(f"--lost {name!r} is this host, which cannot remove itself")
    return found
