"""Adds nodes to a running cluster and removes them.

Each step is persisted, so that the next supervisor can resume after a crash. A joining node is added to
`cluster.json`, then to the cluster map, and then started. A leaving node is marked in `cluster.json`, removed
from the cluster map and stopped; its files are deleted before its entry in `cluster.json`.
"""

import logging
import shutil
from collections.abc import Awaitable, Callable, Sequence
from typing import Any

import attrs
import hiredis
import trio

from pycluster.cluster.map.cluster_map import MemberRecord
from pycluster.cluster.messages.failures import NO_COORDINATOR_FAILURES, Failure, classify_failure
from pycluster.cluster.messages.membership import (
    AddNodesRequest,
    MembershipReply,
    MoveReplica,
    RemoveNodesRequest,
)
from pycluster.runtime.durability import PERSIST_TIMEOUT_S
from pycluster.runtime.sockets.client_sockets import remove_stale_sockets
from pycluster.shared_state.final_positions import delete_final_positions
from pycluster.supervisor.changes.checks.settings_validation import check_maxmemory_shares
from pycluster.supervisor.changes.new_nodes import AddNodesOptions
from pycluster.supervisor.changes.node_removal import node_names, plan_removal
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.facts import closed_nodes
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.directory.member_names import member_display_name
from pycluster.supervisor.errors import StartError, SupervisorError, file_error
from pycluster.supervisor.monitoring.connections.bus_watchdog import (
    BusUnresponsiveError,
    query_bus_status,
    request_bus,
)
from pycluster.supervisor.monitoring.connections.probe import Target, execute
from pycluster.supervisor.monitoring.convergence import wait_for_first_sync
from pycluster.supervisor.monitoring.sample import locate_node
from pycluster.supervisor.processes.shutdown.nodes import shutdown_nosave
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.wording import join_truncated, join_with_and

log = logging.getLogger(__name__)

DECISION_TIMEOUT_S = 30.0
"""Timeout for the bus, which replies sooner than this unless a shard has to save its data."""
COORDINATOR_WAIT_S = 10.0
REDIRECT_GRACE_S = 1.0
MAP_POLL_INTERVAL_S = 0.5
START_TIMEOUT_S = 30.0
"""Timeout for new nodes to start serving."""

_Change = AddNodesRequest | RemoveNodesRequest | MoveReplica
"""These requests are idempotent."""


class RefusedError(SupervisorError):
    """The cluster refused to add or remove a node. The message gives the reason."""


@attrs.frozen
class Membership:
    """Adds and removes nodes. The caller must serialize the changes.

    Args:
        tree: The cluster's processes.
        rebalance_memory: Redistributes the memory budget after a change. It receives the previous config.
    """

    _tree: ProcessTree
    _rebalance_memory: Callable[[ClusterConfig], Awaitable[None]]

    async def handle_add(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle `add-node`: plan the nodes and add them."""
        new_nodes, config = AddNodesOptions.from_plain(request), self._tree.config
        cluster_map = await self._tree.load_map()
        plans = await trio.to_thread.run_sync(new_nodes.plan_nodes, config, cluster_map)
        await self.add_and_sync(plans)
        primary = cluster_map.members_by_id.get(plans[0].replica_of or "")
        replicated = None if primary is None else member_display_name(primary, config)
        return {"joined": node_names(plans), "replicated": replicated}

    async def handle_remove(self, request: dict[str, Any]) -> dict[str, Any]:
        """Handle `remove-node` for a node without slots. Its replicas move to other shards or are removed
        too.
        """
        config = self._tree.config
        plan = config.find_node(str(request.get("node")))
        cluster_map = await self._tree.load_map()
        removal = plan_removal(config, cluster_map, plan, is_forced=request.get("is_forced") is True)
        moved: dict[str, str] = {}
        try:
            for replica, primary in removal.moves:
                if cluster_map.hosts_by_id[replica.host_id].is_fenced:
                    # The move takes effect when the host returns.
                    move = MoveReplica(node_id=replica.node_id, shard_id=primary.shard_id)
                    await self._request_change(move)
                else:
                    addressed = cluster_map.addressed_member(replica.node_id)
                    await trio.to_thread.run_sync(reassign_replica, config, addressed, primary)
                moved[member_display_name(replica, config)] = member_display_name(primary, config)
            await self.remove(removal.leaving)
        except SupervisorError as exc:
            if not moved:
                raise
            done = join_with_and(
                [f"{replica} now replicates {primary}" for replica, primary in moved.items()]
            )
            raise SupervisorError(f"{exc}; already applied: {done}") from exc
        return {"left": node_names(removal.leaving), "moved": moved}

    async def add_and_sync(
        self, plans: Sequence[NodePlan], on_joined: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        """Check that the memory suffices for these nodes, `add` them, and wait for their first sync."""
        directory, config = self._tree.directory, self._tree.config
        await trio.to_thread.run_sync(check_maxmemory_shares, directory, config, config.with_nodes(plans))
        await self.add(plans, on_joined=on_joined)
        await wait_for_first_sync(directory, self._tree.config, {plan.node_id for plan in plans})

    async def add(
        self,
        plans: Sequence[NodePlan],
        *,
        ports_of: ClusterConfig | None = None,
        defers_shares: bool = False,
        on_joined: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Add and start nodes, and wait until they serve.

        The ports of `ports_of` replace the cluster's in the same step. With
        `defers_shares`, existing nodes keep their share of `--cache` until the caller updates it. `on_joined`
        runs once the nodes are in the cluster map.

        Raises:
            SupervisorError: the nodes could not be added, and the change was rolled back.
        """
        before = self._tree.config
        after = before.with_nodes(plans)
        if ports_of is not None:
            after = after.with_ports(ports_of.ports.values())
        self._tree.open_ports(after)
        try:
            await self._tree.store_config(after)
            await self._request_change(AddNodesRequest(nodes=tuple(to_planned_nodes(after, plans))))
        except SupervisorError:
            self._tree.open_ports(before)
            await trio.to_thread.run_sync(self._tree.directory.remove_empty_node_dirs, plans)
            await self._tree.store_config(before)
            raise
        self._tree.apply_config(after)
        self._tree.start_added_nodes()
        if on_joined is not None:
            await on_joined()
        with trio.move_on_after(START_TIMEOUT_S):
            await self._tree.wait_serving(plans)
            if adoption.bus_startup_settings(before) != adoption.bus_startup_settings(after):
                # The bus must also hold the sockets of new plain ports.
                await self._tree.forker.wait_ready()
                await self._tree.restart_bus()
            if not defers_shares:
                await self._rebalance_memory(before)
            return
        await self.remove(plans)
        timeout_s = f"{START_TIMEOUT_S:.0f} s"
        raise StartError(f"removed {join_truncated(node_names(plans))} again: not serving after {timeout_s}")

    async def remove(self, plans: Sequence[NodePlan], *, drops_data: bool = False) -> None:
        """Remove nodes and delete their files. Removing a plain port's shard requires `drops_data`.

        Raises:
            RefusedError: the cluster needs the nodes. Nothing was changed.
            SupervisorError: the bus does not respond. The next supervisor resumes the removal.
        """
        leaving = _as_leaving(plans)
        await self._tree.store_config(self._tree.config.with_nodes(leaving))
        await self._complete_removal(leaving, drops_data=drops_data)

    async def stop_closed_nodes(self) -> None:
        """Stop the nodes of closed ports until cancelled, because a start would wait for them in vain."""
        await self._tree.bus.serving.wait()
        while self._tree.config.bus_port and self._tree.config.plain_ports:
            try:
                closed = [plan for plan in await self._closed_nodes() if not plan.is_leaving]
            except SupervisorError as exc:
                log.warning("cannot check for closed ports: %s", exc)
                return
            if closed:
                # `complete_removals` deletes them.
                self._tree.apply_config(self._tree.config.with_nodes(_as_leaving(closed)))
                await self._tree.remove([plan.node_id for plan in closed])
            await trio.sleep(MAP_POLL_INTERVAL_S)

    async def _closed_nodes(self) -> list[NodePlan]:
        """Return the nodes of closed ports. The config may not have the map's newest settings yet."""
        cluster_map = await self._tree.load_map()
        return closed_nodes(self._tree.config.with_cluster_wide_settings(cluster_map.settings))

    async def complete_joins(self) -> None:
        """Finish adding the nodes that a previous supervisor configured. The bus may predate this process.

        Raises:
            SupervisorError: the nodes cannot join.
        """
        await self._tree.bus.serving.wait()
        config = self._tree.config
        try:
            status = await query_bus_status(
                self._tree.directory.bus_socket, with_nodes=True, timeout_s=DECISION_TIMEOUT_S
            )
        except BusUnresponsiveError as exc:
            # The next bus process will know the nodes from its state file.
            log.info("cannot get the member list from the bus: %s", exc)
            return
        members = {each.record.node_id for each in status.nodes}
        known = members | {plan.node_id for plan in await self._closed_nodes()}
        if missing := [plan for plan in config.active_nodes if plan.node_id not in known]:
            log.info("resuming the addition of %s", join_truncated(node_names(missing)))
            await self._request_change(AddNodesRequest(nodes=tuple(to_planned_nodes(config, missing))))
            await self._rebalance_memory(config.without_nodes([plan.node_id for plan in missing]))

    async def complete_removals(self) -> None:
        """Resume the removals that a previous supervisor started. The remaining nodes must be serving.

        Raises:
            SupervisorError: the cluster now needs the nodes.
        """
        if leaving := [plan for plan in self._tree.config.nodes if plan.is_leaving]:
            log.info("resuming the removal of %s", join_truncated(node_names(leaving)))
            await self._complete_removal(leaving)

    async def _complete_removal(self, leaving: Sequence[NodePlan], *, drops_data: bool = False) -> None:
        node_ids = [plan.node_id for plan in leaving]
        caches = self._tree.config.port_numbers("memcached")
        drops_data = drops_data or any(plan.plain_port in caches for plan in leaving)
        closed = {plan.node_id: plan.plain_port for plan in await self._closed_nodes()}
        try:
            if members := tuple(each for each in node_ids if each not in closed):
                await self._request_change(RemoveNodesRequest(nodes=members, drops_data=drops_data))
        except RefusedError:
            restored = [attrs.evolve(plan, is_leaving=False) for plan in leaving]
            config = self._tree.config.with_nodes(restored)
            await self._tree.store_config(config)
            self._tree.apply_config(config)
            self._tree.start_added_nodes()
            raise
        # Keep redirecting clients with stale slot maps for a moment; some clients stall for longer if nothing
        # answers.
        await trio.sleep(REDIRECT_GRACE_S)
        self._tree.apply_config(self._tree.config.with_nodes(leaving))
        await self._tree.remove(node_ids)
        await trio.to_thread.run_sync(self._delete_nodes, leaving)
        # A previous supervisor may have marked these nodes as leaving, but the other nodes' shares still
        # count them.
        before = self._tree.config.with_nodes(attrs.evolve(plan, is_leaving=False) for plan in leaving)
        config = before.without_nodes(node_ids)
        if ports := {plan.plain_port for plan in leaving if plan.plain_port}:
            cluster_map = await self._tree.load_map()
            # A port that has been reopened meanwhile is added again, with its new options.
            kept = {shard.plain_port for shard in cluster_map.shards} - {*closed.values()}
            config = config.without_shards(ports.intersection(config.relayed_ports) - kept)
        await self._tree.store_config(config)
        self._tree.apply_config(config)
        if before.ports != config.ports:
            # Close the sockets of the removed ports.
            self._tree.open_ports(config)
        if adoption.bus_startup_settings(before) != adoption.bus_startup_settings(config):
            await self._tree.restart_bus()
        await self._rebalance_memory(before)

    def _delete_nodes(self, plans: Sequence[NodePlan]) -> None:
        """Stop any processes that a previous supervisor left running, and delete the nodes' files. Blocks."""
        for plan in plans:
            if (running := adoption.running_node(self._tree.directory, plan)) is not None:
                shutdown_nosave(Target.for_local_node(self._tree.config, plan), running.identity)
            try:
                delete_final_positions(self._tree.directory.path, plan.node_id)
                shutil.rmtree(self._tree.directory.node_directory(plan))
            except FileNotFoundError:
                # A previous supervisor already deleted them.
                pass
            except OSError as exc:
                # The node stays in the config, so that no later node with its port loads these files.
                raise file_error(f"cannot delete the files of {plan.name}", exc) from exc
            remove_stale_sockets(self._tree.directory.path, [plan.port])

    async def _request_change(self, request: _Change) -> None:
        """Request a membership change, and repeat it while the coordinator restarts or is being replaced.

        Raises:
            RefusedError: the bus rejected the change.
            SupervisorError: the bus does not reply, even after a restart.
        """
        deadline = trio.current_time() + COORDINATOR_WAIT_S
        problem = (await self._send_change(request)).problem
        while classify_failure(problem) in NO_COORDINATOR_FAILURES and trio.current_time() < deadline:
            await trio.sleep(MAP_POLL_INTERVAL_S)
            problem = (await self._send_change(request)).problem
        if classify_failure(problem) is Failure.NOT_APPLIED:
            # The cluster map has changed, so `cluster.json` must not be rolled back.
            log.warning("%s", problem)
        elif problem:
            raise RefusedError(problem)

    async def _send_change(self, request: _Change) -> MembershipReply:
        """Send a change to the bus. A bus that does not reply is restarted, because it is hung."""
        # The watchdog ends this wait if the bus hangs.
        timeout_s = DECISION_TIMEOUT_S + (PERSIST_TIMEOUT_S if isinstance(request, RemoveNodesRequest) else 0)
        try:
            return await request_bus(self._tree.directory, request, MembershipReply, timeout_s)
        except SupervisorError as exc:
            log.warning("restarting the bus, which is not responding: %s", exc.__cause__)
            await self._tree.restart_bus()
            return await request_bus(self._tree.directory, request, MembershipReply, timeout_s)


def _as_leaving(plans: Sequence[NodePlan]) -> list[NodePlan]:
    return [attrs.evolve(plan, is_leaving=True) for plan in plans]


def reassign_replica(config: ClusterConfig, replica: MemberRecord, primary: MemberRecord) -> None:
    """Assign a replica to another primary, and block until the change is committed. Raises
    `SupervisorError`.
    """
    name = member_display_name(replica, config)
    command = ("CLUSTER", "REPLICATE", primary.node_id)
    target = locate_node(config, replica, 0).target
    try:
        [reply] = execute(target, [command], timeout_s=DECISION_TIMEOUT_S)
    except OSError as exc:
        raise SupervisorError(
            f"cannot move replica {name} to another primary, because it is not responding: {exc}"
        ) from exc
    if isinstance(reply, hiredis.ReplyError):
        raise SupervisorError(f"{name} cannot replicate {member_display_name(primary, config)}: {reply}")
