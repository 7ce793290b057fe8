"""`pycluster recover`: removes permanently lost hosts so that the cluster can continue."""

import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import click
import trio

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cli.options.common import directory_option
from pycluster.cluster.consensus.leases import LEASE_DURATION_MS
from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.runtime import clock
from pycluster.runtime.polling import poll
from pycluster.runtime.reporting.escaping import escape_line
from pycluster.runtime.reporting.output import ignore_hangup
from pycluster.shared_state.lease_page import read_page
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.host_loss import (
    HostLoss,
    assess_loss,
    describe_partial_loss,
    gaps_of,
    lossy_failovers,
    query_survivor,
)
from pycluster.supervisor.diagnostics.hosts import REMOVED_MESSAGE, is_removed
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.diagnostics.versions import check_process_versions
from pycluster.supervisor.directory.bus_state import load_cluster_map, load_persistent_state
from pycluster.supervisor.directory.host_names import find_host, matching_hosts
from pycluster.supervisor.directory.isolation import Shared, check_shared
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.duties.backup_retention import keep_newest_backup
from pycluster.supervisor.errors import InputError, NotRunningError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.connections import control
lazy from pycluster.cli.slots.auto_placement import describe_rebuild
lazy from pycluster.cluster.consensus.recovery import state_without_lost_hosts
lazy from pycluster.cluster.history.loss import is_promoted_empty
lazy from pycluster.cluster.map.lost_hosts import AbandonNodes
lazy from pycluster.cluster.messages.membership import MembershipReply, RemoveHostRequest
lazy from pycluster.supervisor.changes.checks.data_loss import predict_impact
lazy from pycluster.supervisor.changes.new_nodes import plan_missing_shards
lazy from pycluster.supervisor.diagnostics.history import (
    HISTORY_BYTES_MAX,
    collect_history,
    describe_promotion,
)
lazy from pycluster.supervisor.directory.node_settings import eviction_policy
lazy from pycluster.supervisor.monitoring.connections.bus_watchdog import request_bus
lazy from pycluster.supervisor.monitoring.connections.placement_requests import local_client
lazy from pycluster.supervisor.monitoring.convergence import wait_for_view

LEASE_POLL_INTERVAL_S = 0.02
FAILOVER_TIMEOUT_S = 10.0
"""How long to wait for automatic failovers, in addition to two node timeouts."""
REMOVE_TIMEOUT_S = 50.0
"""Timeout for a request to the bus; longer than the bus needs for any reply."""


@click.command()
@click.option(
    "--lost",
    "names",
    multiple=True,
    metavar="HOST",
    help="A permanently lost host: its address or a prefix of its id. May be repeated.",
)
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@directory_option
def recover(*, names: tuple[str, ...], yes: bool, path: Path) -> None:
    """Remove permanently lost hosts and restore the quorum.

    If the remaining hosts have no quorum and therefore refuse writes, this host becomes the only voter.
    With `up --placement auto`, the lost replicas are rebuilt on the remaining hosts.

    Slots and ports that existed only on the lost hosts are recreated empty, and the `restore` command that
    fills them is printed. Without --lost, only slots and ports that have no shard are recreated.

    Make sure that the lost hosts are really off. A host that is still running could keep accepting writes,
    and those writes would be lost.

    \b
    Examples:
      pycluster recover --lost 10.0.0.3
      pycluster recover --lost 10.0.0.2 --lost 10.0.0.3
    """
    directory, config = open_cluster(path)
    check_shared(directory, Shared.STATE)
    check_process_versions(directory, config)
    if is_removed(directory):
        raise InputError(REMOVED_MESSAGE)
    state = load_persistent_state(directory)
    gaps = KeyspaceGaps.find(config, state.committed_map.shards)
    lost = _find_lost_hosts(names, state, is_resumed=bool(gaps))
    lost_ids = {host.host_id for host in lost}
    has_quorum = _check_quorum(directory, state.committed_map, lost_ids)
    cluster_map, loss = _assess(directory, config, lost_ids, has_quorum=has_quorum)
    gaps = gaps.including(loss.emptied)
    emptied, failover_lines = _failover_losses(directory, cluster_map, lost_ids, path)
    restore = format_command((gaps | emptied).restore_command, path)
    lines = _describe_consequences(cluster_map, lost)
    lines += describe_reachable_hosts(cluster_map, lost) if has_quorum else []
    lines += failover_lines
    lines += loss.describe_partial_losses(partial(format_command, path=path))
    if gaps:
        if not config.nodes:
            raise InputError("a witness cannot recreate lost shards: run `recover` on a host with nodes")
        _request(directory, path, {"t": "Ping"})
        lines.append(f"{gaps}: the data is lost, because no remaining host has a copy")
        lines += _describe_recreation(directory, config, lost_ids, gaps)
    if gaps or emptied:
        # Print this before the first change: a repeated `recover` cannot identify the recreated shards.
        lines.append(f"afterwards, fill only the lost data from a backup with `{restore}`")
        lines.append(
            "BACKUP must be from before the loss. Later backups lack the data and displace earlier ones, so "
            "copy it first, unless it is the newest scheduled backup of this host"
        )
    for line in lines:
        click.echo(escape_line(line), err=True)
    if not yes:
        _confirm(has_hosts=bool(lost), has_quorum=has_quorum, gaps=gaps)
    ignore_hangup()
    if gaps or emptied:
        _keep_newest_backup(directory, config)
    if has_quorum:
        _remove_hosts(directory, lost, loss)
    else:
        _request(directory, path, {"t": "Recover", "lost": sorted(lost_ids)})
        click.echo("recovered: this host is now the only voter")
    if gaps:
        _recreate(directory, config, path, restore)
    if cluster_map.placement.is_auto:
        _print_rebuild(directory, path)
    else:
        click.echo(f"check for missing replicas with `{format_command('doctor', path)}`")
    if gaps or emptied:
        click.echo(f"fill only the lost data from a backup with `{restore}`")


def _find_lost_hosts(names: Sequence[str], state: PersistentState, *, is_resumed: bool) -> list[HostRecord]:
    """Return the named hosts and those that were declared lost earlier. Raises `InputError`.

    With `is_resumed`, an interrupted `recover` may have removed the named hosts already.
    """
    cluster_map = state.committed_map
    if not is_resumed and len(cluster_map.hosts) == 1:
        raise InputError("nothing to recover: this cluster has no other hosts, and no shard is missing")
    if not is_resumed and not names:
        raise InputError("no shard is missing; name each permanently lost host with --lost")
    lost = [cluster_map.hosts_by_id[host_id] for host_id in sorted(cluster_map.lost_hosts - {state.host_id})]
    for name in names:
        if is_resumed and not matching_hosts(name, cluster_map):
            click.echo(f"--lost {name!r} matches no host; it may have been removed already", err=True)
        elif (host := find_host(name, cluster_map, label="--lost")).host_id == state.host_id:
            raise InputError(f"--lost {name!r} is this host, which cannot remove itself")
        else:
            lost.append(host)
    return list(dict.fromkeys(lost))


def _check_quorum(directory: ClusterDirectory, cluster_map: ClusterMap, lost: set[str]) -> bool:
    """Return whether the cluster has a quorum. Raise `InputError` if the quorum is missing because of hosts
    that are not in `lost`.
    """
    loses_quorum = not cluster_map.has_quorum(cluster_map.hosts_by_id.keys() - lost)
    has_quorum = has_lease(directory.path, renewed=loses_quorum)
    if not has_quorum and not loses_quorum:
        raise InputError(
            "the remaining hosts can form a quorum without the lost ones: start them, or check the "
            "network between them. If more hosts are lost, name each one with its own --lost"
        )
    return has_quorum


def _assess(
    directory: ClusterDirectory, config: ClusterConfig, lost: set[str], *, has_quorum: bool
) -> tuple[ClusterMap, HostLoss]:
    """Return the current map and the loss. With a quorum, regular failovers get time to finish first."""
    rules = spec_fields_from_settings(config.settings)
    for _ in poll(FAILOVER_TIMEOUT_S + 2 * rules["node_timeout_ms"] / 1_000 if has_quorum else 0):
        cluster_map = load_cluster_map(directory)
        fenced = {host.host_id for host in cluster_map.hosts if host.is_fenced}
        query = partial(query_survivor, config, cluster_map)
        gone = lost & fenced if has_quorum else lost
        loss = assess_loss(cluster_map, gone, ack_replicas=rules["ack_replicas"], query=query)
        if not loss.promoted:
            break
    for shard in loss.promoted if has_quorum else ():
        if down := {each.host_id for each in cluster_map.members_by_shard[shard.shard_id]} & fenced - lost:
            raise InputError(
                f"{shard.display_name}: host {min(down):.8} has a replica, but is down too: start it, or "
                "name all lost hosts in one command, each with its own --lost"
            )
    return cluster_map, loss


def _failover_losses(
    directory: ClusterDirectory, cluster_map: ClusterMap, lost: set[str], path: Path
) -> tuple[KeyspaceGaps, list[str]]:
    """Return the slots and ports that failovers have already emptied, and a line for each lossy failover."""
    if not lost:
        return KeyspaceGaps(), []
    history = collect_history(
        directory, bytes_max=HISTORY_BYTES_MAX, waits_for_pending=True, skipped_hosts=lost
    )
    emptied = KeyspaceGaps()
    lines = [f"warning: losses in failovers may be unreported, because {each}" for each in history.missing]
    for failover in lossy_failovers(history.failovers, cluster_map, lost, unix_ms=clock.unix_ms()):
        gaps, cause = gaps_of(failover), describe_promotion(failover)
        if is_promoted_empty(failover):
            emptied |= gaps
            lines.append(f"{gaps}: the data is lost, because {cause}")
        else:
            lines.append(describe_partial_loss(gaps, cause, partial(format_command, path=path)))
    return emptied, lines


def _describe_recreation(
    directory: ClusterDirectory, config: ClusterConfig, lost: set[str], gaps: KeyspaceGaps
) -> list[str]:
    """Describe where the lost ports will run, and the evictions that their nodes cause."""
    surviving = state_without_lost_hosts(load_persistent_state(directory), lost).committed_map
    after = config.with_nodes(plan_missing_shards(config, surviving))
    lines = ["the remaining nodes will serve these slots, without their keys"] if gaps.slots else []
    for port in sorted({*gaps.ports} - {shard.plain_port for shard in surviving.shards}):
        lines.append(
            f"port {port} will be recreated empty, with this host's settings ({eviction_policy(after, port)})"
            if port in config.plain_ports
            else f"warning: this host does not serve port {port}, and cannot recreate it: afterwards, run "
            "`recover` on a host that does, or open the port again with `up`"
        )
    return [*lines, *predict_impact(directory, config, after).lines]


def _confirm(*, has_hosts: bool, has_quorum: bool, gaps: KeyspaceGaps) -> None:
    if has_hosts:
        question = "permanently off" if has_quorum else "off, and will they stay off"
        click.confirm(f"Are these hosts {question}?", abort=True, err=True)
    if gaps:
        click.confirm(f"Give up the data of {gaps}?", abort=True, err=True)


def _keep_newest_backup(directory: ClusterDirectory, config: ClusterConfig) -> None:
    try:
        kept = keep_newest_backup(directory.path, config.cluster_id)
    except (InputError, OSError) as exc:
        # The backup folder may have been on the lost host, which must not prevent the recovery.
        click.echo(escape_line(f"warning: cannot exempt the newest backup from rotation: {exc}"), err=True)
        return
    if kept:
        click.echo(
            escape_line(f"the newest backup is now {kept}, and is not rotated; delete it when you are done")
        )


def _recreate(directory: ClusterDirectory, config: ClusterConfig, path: Path, restore: str) -> None:
    """Request that the supervisor recreate the shards. It continues if this command is interrupted."""
    try:
        _request(directory, path, {"t": "RecreateShards", "restore_command": restore})
    except SupervisorError as exc:
        raise SupervisorError(
            f"cannot recreate all lost shards: {exc}. Continue with `{format_command('recover', path)}`, "
            f"here or on another host, and then run `{restore}`"
        ) from exc
    for _ in poll(FAILOVER_TIMEOUT_S):
        if all(shard.primary for shard in load_cluster_map(directory).shards if shard.holds_data):
            break
    else:
        click.echo(f"warning: a shard has no primary yet; see `{format_command('status', path)}`", err=True)
    wait_for_view(directory, config)


def _print_rebuild(directory: ClusterDirectory, path: Path) -> None:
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
    started_ms = clock.boottime_ms()
    while (until_ms := read_page(path)[0]) is not None:
        if until_ms <= clock.boottime_ms():
            return False
        if not renewed or until_ms > started_ms + LEASE_DURATION_MS:
            break
        time.sleep(LEASE_POLL_INTERVAL_S)
    return True


def _remove_hosts(directory: ClusterDirectory, lost: Sequence[HostRecord], loss: HostLoss) -> None:
    """Request that the coordinator remove the lost hosts, giving up no more data than `loss`."""
    abandon = AbandonNodes(
        host_ids=tuple(host.host_id for host in lost), shard_ids=tuple(each.shard_id for each in loss.shards)
    )
    for host in lost:
        request = RemoveHostRequest(host_id=host.host_id, abandon=abandon if loss.shards else None)
        answer = trio.run(request_bus, directory, request, MembershipReply, REMOVE_TIMEOUT_S)
        if answer.problem:
            hint = ""
            if not all(each.is_fenced for each in lost):
                hint = "; run `recover` again when `status` shows the lost hosts as unreachable"
            raise SupervisorError(f"cannot remove host {host.display_name}: {answer.problem}{hint}")


def _request(directory: ClusterDirectory, path: Path, request: dict[str, Any]) -> dict[str, Any]:
    try:
        return control.request(directory.control_socket, request)
    except NotRunningError as exc:
        raise SupervisorError(
            f"no supervisor is running on this host: start one with `{format_command('up', path)}`"
        ) from exc


def _describe_consequences(cluster_map: ClusterMap, lost: Sequence[HostRecord]) -> list[str]:
    lines = []
    for host in lost:
        nodes = [member.name for member in cluster_map.members if member.host_id == host.host_id]
        nodes_text = f" and its nodes {', '.join(nodes)}" if nodes else ""
        lines.append(f"host {host.display_name}{nodes_text} will be removed from the cluster")
    return lines


def describe_reachable_hosts(cluster_map: ClusterMap, lost: Sequence[HostRecord]) -> list[str]:
    """Warn about the hosts that are not fenced. This is meaningful only while the cluster has a quorum."""
    remedy = "use `remove-host` for a running host" if cluster_map.placement.is_auto else "stop it first"
    return [
        f"warning: host {host.display_name} was reachable a moment ago, and cannot be declared lost "
        f"while it responds; {remedy}"
        for host in lost
        if not host.is_fenced
    ]
