"""Mutants of the rules that decide which node has the newest data. Each disables one rule."""

from collections.abc import Iterator
from typing import Any

import attrs
from simulation.aof_scenarios import (
    crash_during_host_maintenance,
    port_keeps_writes_if_its_replica_has_no_aof_yet,
    port_keeps_writes_that_a_stalled_replica_lacks,
    promoted_replica_restarts_from_old_files,
    stopped_primary_waits_for_the_aof,
    switchover_waits_for_the_aof,
)
from simulation.bus_restart_scenarios import (
    bus_dies_with_primary_of_lagging_replica,
    bus_restarts_while_primary_loads,
    coordinator_is_lost_with_primary,
    new_coordinator_lacks_report_of_live_host,
)
from simulation.data_scenarios import (
    coordinator_restarts_while_a_node_loads,
    deleted_keys_stay_deleted,
    host_is_lost_while_link_flaps,
    host_is_restored,
    link_flaps,
    new_primary_dies_before_replica_catches_up,
    only_replica_has_no_failover,
    power_fails_while_replica_catches_up,
    primary_and_acking_replica_die_together,
    primary_restarts_without_in_sync_replica,
    replica_has_full_disk,
    stale_file_has_newest_timestamp,
    target_dies_after_migration,
)
from simulation.empty_node_scenarios import empty_replica_waits_for_partitioned_primary
from simulation.hosts import SimulatedHost
from simulation.mutant import Mutant
from simulation.processes import SimulatedNode
from simulation.world import World

from pycluster.cluster.controller import candidates, failover, incarnation_table
from pycluster.cluster.controller.candidates import FILE_TIME_TOLERANCE_MS
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.migration_scheduler import MigrationScheduler
from pycluster.cluster.controller.node_health import NodeHealth
from pycluster.cluster.controller.reporter import HostReporter
from pycluster.cluster.map.cluster_map import Incarnation, ShardRecord
from pycluster.cluster.messages.incarnations import FinalPosition, IncarnationReport, ReplicationState
from pycluster.cluster.messages.peers import Ballot


def _is_linked(
    replica: IncarnationReport | None, primary: Incarnation | None, _primary_report: object
) -> bool:
    if replica is None or replica.data is None or primary is None:
        return False
    return replica.data.upstream_run_id == primary.run_id


def _was_in_sync_set(incarnation: Incarnation, _data: object, shard: ShardRecord, *_args: object) -> bool:
    return incarnation in shard.in_sync_set


def _assume_up_to_date_if_unknown(
    incarnation: Incarnation, data: Any, shard: ShardRecord, incarnations: IncarnationTable, *args: Any
) -> bool:
    if shard.primary is not None and incarnations.final_position_of(shard.primary) is None:
        return incarnation in shard.in_sync_set
    return _original_was_up_to_date(incarnation, data, shard, incarnations, *args)


def _is_written_later(data: ReplicationState, other: ReplicationState) -> bool:
    if data.replication_id == other.replication_id:
        return data.offset > other.offset
    return (data.written_unix_ms or 0) > (other.written_unix_ms or 0) + FILE_TIME_TOLERANCE_MS


def _has_more_keys(data: ReplicationState, other: ReplicationState) -> bool:
    return data.keys_count > other.keys_count


def _await_no_nodes(*_args: object) -> Iterator[object]:
    return iter(())


def _ignore_ballot_number(
    self: HostReporter, nodes: NodeHealth, cluster_map: Any, ballot: Ballot, **kwargs: int
) -> None:
    _original_handle_time(self, nodes, cluster_map, Ballot(number=0, host_id=ballot.host_id), **kwargs)


def _accept_any_ack(self: HostReporter, seq: int) -> None:
    self._acked_seq = max(self._acked_seq, seq)


_adopt_history = SimulatedNode.adopt_history


def _adopt_id_at_once(process: SimulatedNode, primary: SimulatedNode) -> bool:
    process.replication_id = primary.replication_id
    return _adopt_history(process, primary)


def _pick_highest_offset(self: candidates.Candidates, _shard: ShardRecord) -> Incarnation:
    return max(self.reported, key=lambda incarnation: (self.reported[incarnation].offset, incarnation))


def _ignore_no_failover(*args: Any) -> candidates.Candidates:
    return attrs.evolve(candidates.collect_candidates(*args), barred=frozenset())


_replication_state = SimulatedNode.replication_state


def _hide_incomplete_aof(process: SimulatedNode) -> ReplicationState | None:
    data = _replication_state(process)
    return data and attrs.evolve(data, is_aof_incomplete=False)


_final_position = SimulatedHost._final_position


def _tolerate_lag(host: SimulatedHost, incarnation: Incarnation) -> FinalPosition | None:
    end, process = _final_position(host, incarnation), host.world.process(incarnation)
    assert end is not None
    assert process is not None
    return attrs.evolve(end, up_to_date_offset=process.lag_tracker.required_offset)


_HIDES_INCOMPLETE_AOF = (SimulatedNode, "replication_state", _hide_incomplete_aof)
_TRUSTS_OLD_AOF = (failover, "_depends_on_old_aof", lambda *_args: False)
_original_was_up_to_date = candidates._was_up_to_date
_original_handle_time = HostReporter.handle_time

DATA_MUTANTS = (
    Mutant(
        name="lagging replica is promoted immediately",
        patches=((candidates, "_was_up_to_date", _was_in_sync_set),),
        caught_by=link_flaps,
        seed=1,
    ),
    Mutant(
        name="replica with a flapping link is considered up to date",
        patches=((incarnation_table, "is_up_to_date", _is_linked),),
        caught_by=host_is_lost_while_link_flaps,
        seed=1,
    ),
    Mutant(
        name="most recently written files are assumed to have the newest data",
        patches=((candidates, "is_ahead", _is_written_later),),
        caught_by=stale_file_has_newest_timestamp,
        seed=3,
    ),
    Mutant(
        name="node with more keys is assumed to be ahead",
        patches=((candidates, "is_ahead", _has_more_keys),),
        caught_by=deleted_keys_stay_deleted,
        seed=1,
    ),
    Mutant(
        name="failover does not wait for restarting nodes",
        patches=((failover.Failover, "_awaited_nodes", _await_no_nodes),),
        caught_by=primary_and_acking_replica_die_together,
        seed=1,
    ),
    Mutant(
        name="primary without an up-to-date replica shuts down without saving",
        patches=((World, "save_files", lambda *_args: None),),
        caught_by=primary_restarts_without_in_sync_replica,
        seed=1,
    ),
    Mutant(
        name="failover does not wait for a cleanly shut down primary",
        patches=((NodeHealth, "handle_clean_shutdown", lambda *_args: None),),
        caught_by=primary_restarts_without_in_sync_replica,
        seed=20,
    ),
    Mutant(
        name="host does not resend its report to a restarted coordinator",
        patches=((HostReporter, "handle_time", _ignore_ballot_number),),
        caught_by=coordinator_restarts_while_a_node_loads,
        seed=1,
    ),
    Mutant(
        name="restored host keeps using stale report sequence numbers",
        patches=((HostReporter, "handle_ack", _accept_any_ack),),
        caught_by=host_is_restored,
        seed=1,
    ),
    Mutant(
        name="migration completes before a replica of the target has the keys",
        patches=((SimulatedNode, "is_replicated", lambda *_args: True),),
        caught_by=target_dies_after_migration,
        seed=1,
    ),
    Mutant(
        name="migration completes while the only replica of the target is restarting",
        patches=((MigrationScheduler, "_has_replica", lambda *_args: True),),
        caught_by=target_dies_after_migration,
        seed=2,
    ),
    Mutant(
        name="connected replica is assumed to have all data of its primary",
        patches=((SimulatedNode, "promotion_offset", property(lambda _self: 0, lambda *_args: None)),),
        caught_by=new_primary_dies_before_replica_catches_up,
        seed=1,
    ),
    Mutant(
        name="lagging replica takes the new primary's replication id when it connects",
        patches=((SimulatedNode, "adopt_history", _adopt_id_at_once),),
        caught_by=power_fails_while_replica_catches_up,
        seed=1,
    ),
    Mutant(
        name="replica that rejects writes is promoted",
        patches=((candidates.Candidates, "best", _pick_highest_offset),),
        caught_by=replica_has_full_disk,
        seed=3,
    ),
    Mutant(
        name="replica with no-failover is promoted",
        patches=((failover, "collect_candidates", _ignore_no_failover),),
        caught_by=only_replica_has_no_failover,
        seed=1,
    ),
    Mutant(
        name="replica with an unknown lag is promoted immediately",
        # The bus crashes with a primary, and a lagging replica replaces the primary's newer files.
        patches=((candidates, "_was_up_to_date", _assume_up_to_date_if_unknown),),
        caught_by=bus_dies_with_primary_of_lagging_replica,
        seed=1,
    ),
    Mutant(
        name="node timeouts continue across a restart of the bus",
        patches=((IncarnationTable, "bus_incarnation", lambda *_args: None),),
        caught_by=bus_restarts_while_primary_loads,
        seed=1,
    ),
    Mutant(
        name="failover does not wait for the first report of a live host",
        # A node with the newest data is skipped because its bus has not reported it yet.
        patches=((IncarnationTable, "awaits_first_report", lambda *_args: False),),
        caught_by=new_coordinator_lacks_report_of_live_host,
        seed=1,
    ),
    Mutant(
        name="replica of a lost host is assumed to be up to date",
        patches=((IncarnationTable, "was_up_to_date_at_last_report", lambda *_args: True),),
        caught_by=coordinator_is_lost_with_primary,
        seed=1,
    ),
    Mutant(
        name="empty replica of a queue is promoted",
        patches=((failover, "_absent_holders", lambda *_args: set()),),
        caught_by=empty_replica_waits_for_partitioned_primary,
    ),
    Mutant(
        name="switchover does not wait for the AOF",
        patches=(_HIDES_INCOMPLETE_AOF,),
        caught_by=switchover_waits_for_the_aof,
    ),
    Mutant(
        name="failover after a clean stop does not wait for the AOF",
        patches=(_HIDES_INCOMPLETE_AOF,),
        caught_by=stopped_primary_waits_for_the_aof,
    ),
    Mutant(
        name="AOF from before the epoch is promoted without the other members",
        patches=(_TRUSTS_OLD_AOF,),
        caught_by=promoted_replica_restarts_from_old_files,
    ),
    Mutant(
        name="files are assumed to be as new as the memory",
        patches=(_HIDES_INCOMPLETE_AOF, _TRUSTS_OLD_AOF),
        caught_by=crash_during_host_maintenance,
    ),
    Mutant(
        name="Redis port promotes a replica that lacks answered writes",
        patches=((SimulatedHost, "_final_position", _tolerate_lag),),
        caught_by=port_keeps_writes_that_a_stalled_replica_lacks,
    ),
    Mutant(
        name="Redis port promotes a replica without an AOF although its primary can restart",
        patches=(_HIDES_INCOMPLETE_AOF,),
        caught_by=port_keeps_writes_if_its_replica_has_no_aof_yet,
    ),
)
