"""Reads and changes the parts of this host that the cluster's description covers."""

import logging

import attrs
import trio

from pycluster.cluster.map.fact_names import FACT_PREFIX
from pycluster.supervisor.changes.change_messages import describe_config_changes
from pycluster.supervisor.changes.checks.databases import check_databases, cluster_databases_count
from pycluster.supervisor.changes.description.duties import describe_duties, follower_with, schedule_with
from pycluster.supervisor.changes.description.reconciliation import port_obstacles
from pycluster.supervisor.changes.description.replicas import plan_replica, ports_needing_replicas
from pycluster.supervisor.changes.observe import read_duties
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import DATABASES_COUNT, Facts, closed_nodes
from pycluster.supervisor.configuration.port_facts import (
    conflicting_ports,
    describe_ports,
    with_port_facts,
    without_ports,
)
from pycluster.supervisor.directory.adoption import bus_startup_settings
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.backup_scheduler import BackupScheduler
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import InputError, SupervisorError, translate_file_errors
from pycluster.supervisor.runner.membership import Membership
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.reconfiguration import Reconfiguration

log = logging.getLogger(__name__)


@attrs.frozen
class DescribedHost:
    """This host's ports, backup schedule and follower."""

    _tree: ProcessTree
    _membership: Membership
    _backups: BackupScheduler
    _reconfiguration: Reconfiguration

    def describe(self, host_id: str) -> Facts:
        """Return this host's facts."""
        return describe_ports(self._tree.config) | describe_duties(host_id, *self._duties())

    def has(self, facts: Facts) -> bool:
        """Return whether this host already matches `facts`."""
        if not facts:
            return True
        config, (schedule, follower) = self._tree.config, self._duties()
        return (
            with_port_facts(config, facts) == config
            and not closed_nodes(config)
            and not conflicting_ports(config, facts)
            and (not schedule.folder or schedule_with(schedule, facts) == schedule)
            and (follower is None or follower_with(follower, facts) == follower)
        )

    async def apply(self, facts: Facts) -> list[str]:
        """Apply `facts` to this host, and return the remaining differences. Raises `SupervisorError`."""
        schedule, follower = self._duties()
        if schedule.folder and (wanted_schedule := schedule_with(schedule, facts)) != schedule:
            log.info("cluster-wide change: %s", wanted_schedule)
            with translate_file_errors("cannot store the backup schedule"):
                await self._backups.set_schedule(wanted_schedule)
        await self._remove_closed_nodes()
        problems = await self._apply_ports(facts)
        if follower is not None and (wanted := follower_with(follower, facts)) != follower:
            log.info("cluster-wide change: the followed tables of %s", follower.name)
            result = await self._tree.follower.change(wanted)
            if self._duties()[1] != wanted:
                problems.append(" ".join(result.message.splitlines()))
        return problems

    def _duties(self) -> tuple[Schedule, FollowerSettings | None]:
        """Read the backup schedule and the follower's settings. `status` reports a corrupt file."""
        return read_duties(self._tree.directory)[:2]

    async def _apply_ports(self, facts: Facts) -> list[str]:
        directory, config = self._tree.directory, self._tree.config
        state = await trio.to_thread.run_sync(load_persistent_state, directory)
        obstacles = port_obstacles(config, facts, state.committed_map)
        if await self._wait_for_turn(with_port_facts(config, without_ports(facts, obstacles))):
            # A preceding host may have added the shard of a new port in the meantime.
            state = await trio.to_thread.run_sync(load_persistent_state, directory)
            obstacles = port_obstacles(config, facts, state.committed_map)
        facts = without_ports(facts, obstacles)
        problems = [*obstacles.values()]
        try:
            await trio.to_thread.run_sync(check_databases, directory, config, with_port_facts(config, facts))
        except InputError as exc:
            problems.append(str(exc))
            facts = {**facts, DATABASES_COUNT: ""}
        async with self._tree.change_lock:
            before = self._tree.config
            if (after := with_port_facts(before, facts)) != before:
                for line in describe_config_changes(before, after):
                    log.info("cluster-wide change: %s", line)
                for problem in (await self._reconfiguration.switch_to(after)).problems:
                    log.warning("%s", problem)
                if not state.committed_map.placement.is_auto:
                    for port in ports_needing_replicas(before, after, facts):
                        await self._add_replica(port)
        return problems

    async def _remove_closed_nodes(self) -> None:
        if ports := {plan.plain_port for plan in closed_nodes(self._tree.config)}:
            await self._wait_for_turn(self._tree.config.without_shards(ports))
            async with self._tree.change_lock:
                if closed := closed_nodes(self._tree.config):
                    log.info("cluster-wide change: closing port %s", ", ".join(map(str, sorted(ports))))
                    await self._membership.remove(closed)

    async def _wait_for_turn(self, after: ClusterConfig) -> bool:
        """Wait for the preceding hosts if `after` restarts processes, to keep the quorum and the replicas.

        Returns whether it restarts processes.
        """
        config = self._tree.config
        old, new = (
            (bus_startup_settings(each), cluster_databases_count(each.settings)) for each in (config, after)
        )
        if old != new:
            versions = (each.version for name, each in config.common.items() if name.startswith(FACT_PREFIX))
            await self._reconfiguration.wait_for_turn(max(versions, default=1) - 1)
        return old != new

    async def _add_replica(self, port: int) -> None:
        """Start a replica of a port. Without one, this host still serves the port."""
        try:
            plans = await trio.to_thread.run_sync(plan_replica, self._tree.directory, self._tree.config, port)
            await self._membership.add(plans)
        except SupervisorError as exc:
            log.warning("this host has no replica of port %d: %s; add one with `add-node`", port, exc)
