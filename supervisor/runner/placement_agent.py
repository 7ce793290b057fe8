"""Applies the `--placement` of a start, and starts and removes the replicas of ports for a plan."""

import logging
from math import inf

import trio

from pycluster.cluster.map.placement import PortReplica
from pycluster.cluster.placement.messages import (
    AwaitPortReplica,
    ChangePlacement,
    RefusePortReplica,
    RemoveSurplusReplica,
    StartPortReplica,
)
from pycluster.cluster.placement.surplus import removable_port_replicas
from pycluster.runtime.limited_log import LimitedLog
from pycluster.supervisor.changes.checks.data_loss import describe_replica_overflow, predict_impact
from pycluster.supervisor.changes.checks.ports import check_announced_port
from pycluster.supervisor.changes.checks.settings_validation import check_maxmemory_shares
from pycluster.supervisor.changes.new_nodes import AddNodesOptions
from pycluster.supervisor.changes.options.placement_options import PlacementOptions
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.directory.bus_state import load_cluster_map, own_host_id
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.monitoring.connections.bus_watchdog import BusUnresponsiveError, query_bus
from pycluster.supervisor.monitoring.connections.placement_requests import commit_request, local_client
from pycluster.supervisor.runner.membership import Membership
from pycluster.supervisor.runner.process_tree import ProcessTree

log = logging.getLogger(__name__)
limited_log = LimitedLog(log, interval_ms=60_000)

RETRY_DELAY_S, RETRY_DELAY_MAX_S = 1.0, 60.0
REPLICA_RETRY_DELAY_S = 3.0
CACHE_HINT = "raise the budget there with `pycluster up --cache SIZE`"
APPLY_ATTEMPTS_MAX = 15
"""With the delay doubling, the attempts to apply `--placement` span about ten minutes."""


async def apply_placement(directory: ClusterDirectory, options: PlacementOptions) -> None:
    """Change the placement. Other hosts may still be starting or upgrading, so failures are retried."""
    request = ChangePlacement(replicas=options.replicas if options.is_auto else None)
    for attempt in range(APPLY_ATTEMPTS_MAX):
        try:
            await commit_request(directory, request)
        except SupervisorError as exc:
            log.warning("cannot change the placement yet: %s", exc)
            await trio.sleep(min(RETRY_DELAY_S * 2**attempt, RETRY_DELAY_MAX_S))
        else:
            log.info("placement is now %s", options)
            return
    log.error("the placement was not changed; run `up --placement %s` again", options.mode)


async def manage_port_replicas(tree: ProcessTree, membership: Membership) -> None:
    """Start and remove replicas as the bus directs, until cancelled. Between plans, the bus sends nothing."""
    while True:
        is_started = False
        try:
            directive = await query_bus(
                tree.directory.bus_socket, AwaitPortReplica(removes_surplus=True), object, timeout_s=inf
            )
            if isinstance(directive, StartPortReplica):
                is_started = await _start_or_refuse(tree, membership, directive.plain_port)
            elif isinstance(directive, RemoveSurplusReplica):
                await _remove_surplus(tree, membership)
        except BusUnresponsiveError as exc:
            log.debug("the bus is restarting: %s", exc)
        except SupervisorError as exc:
            log.debug("the coordinator has missed a refusal, and infers it from a timeout: %s", exc)
        await trio.sleep(RETRY_DELAY_S if is_started else REPLICA_RETRY_DELAY_S)


async def _remove_surplus(tree: ProcessTree, membership: Membership) -> None:
    """Remove one of this host's surplus replicas, if its shard is in sync. Log a failure."""
    try:
        async with tree.change_lock:
            state = await trio.to_thread.run_sync(local_client(tree.directory).query, abandon_on_cancel=True)
            if not state.cluster_map.placement.is_auto or state.missing_report:
                return
            surplus = {step.node.node_id for step in removable_port_replicas(state.layout)}
            # A removal can take minutes, so the next one needs a new layout.
            if plan := next((each for each in tree.config.active_nodes if each.node_id in surplus), None):
                await membership.remove([plan])
                log.info("removed %s, a surplus replica of port %d", plan.name, plan.plain_port)
    except SupervisorError as exc:
        limited_log.warning("cannot remove a surplus replica: %s", exc)


async def _start_or_refuse(tree: ProcessTree, membership: Membership, plain_port: int) -> bool:
    """Start a replica of a port and return True, or report the refusal to the coordinator.

    Raises:
        SupervisorError: the refusal could not be reported.
    """
    try:
        async with tree.change_lock:
            plans = await trio.to_thread.run_sync(_plan_replica, tree, plain_port)
            await membership.add(plans)
    except SupervisorError as exc:
        limited_log.warning("cannot start the replica that automatic placement needs: %s", exc)
        host_id = await trio.to_thread.run_sync(own_host_id, tree.directory)
        replica = PortReplica(host_id=host_id, plain_port=plain_port)
        await commit_request(tree.directory, RefusePortReplica(replica=replica, reason=str(exc)))
        return False
    log.info("started %s as a replica of port %d", plans[0].name, plain_port)
    return True


def _plan_replica(tree: ProcessTree, plain_port: int) -> tuple[NodePlan, ...]:
    """Plan a replica of a port's shard. Blocks; raises `SupervisorError` if data would not fit."""
    config, cluster_map = tree.config, load_cluster_map(tree.directory)
    primary_id = next((each.primary_id for each in cluster_map.shards if each.plain_port == plain_port), None)
    if primary_id is None or plain_port not in config.plain_ports:
        raise SupervisorError(f"the host does not serve port {plain_port}; open it there with `up`")
    plans = AddNodesOptions(replica_of=primary_id).plan_nodes(config, cluster_map)
    after = config.with_nodes(plans)
    check_announced_port(config, after)
    try:
        check_maxmemory_shares(tree.directory, config, after)
    except InputError as exc:
        raise SupervisorError(f"{exc}; {CACHE_HINT}") from exc
    primary = cluster_map.addressed_member(primary_id)
    if overflow := describe_replica_overflow(after, primary, plain_port):
        raise SupervisorError(f"{overflow}; {CACHE_HINT if after.cache else 'raise maxmemory there'}")
    if losses := predict_impact(tree.directory, config, after).losses:
        raise SupervisorError(f"another node would lower the shares of --cache: {losses[0]}; {CACHE_HINT}")
    return plans
