"""Safety invariants that must hold after every step, under any faults."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

import attrs
import cbor2
from simulation.exports import LogEntry, writes_by_slot, written_slots_in
from simulation.replica_lag import RollbackCheck
from simulation.slot_writers import InvariantViolationError as InvariantViolationError
from simulation.slot_writers import SlotWriters

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, ShardRecord
from pycluster.cluster.messages.local import encode
from pycluster.cluster.messages.peers import Accepted, Ballot, HeartbeatReply, Promise
from pycluster.cluster.view import ShardId
from pycluster.runtime.frames import FRAME_BYTES_MAX

if TYPE_CHECKING:
    from simulation.processes import SimulatedNode
    from simulation.world import World

IN_FLIGHT_MAX = 2_000
"""Limit on the messages in flight from one host to another."""

SIZE_SAMPLE_INTERVAL = 250
"""One message in this many is encoded to sample its size."""


@attrs.define
class Invariants:
    """Checks the invariants of a world as events occur.

    Attributes:
        committed: Every cluster map that a quorum stored or a host adopted, by version.
        writers: The run id that wrote under each version of a shard's entry.
        acked_writes: Writes acknowledged to clients in acknowledged or replicated mode, by slot, or by
            shard for a plain port.
        replicated_prefix: For each shard, a log and the length of its prefix that all in-sync replicas had.
        settings: For each cluster-wide setting, the version in which its last change was confirmed.
        forced_shards: The shards whose loss an operator has accepted.
    """

    world: World
    committed: dict[int, ClusterMap] = attrs.field(factory=dict)
    accepted_by: dict[tuple[Ballot, int], set[HostId]] = attrs.field(factory=dict)
    promised: dict[HostId, Ballot] = attrs.field(factory=dict)
    writers: dict[tuple[ShardId, int], str] = attrs.field(factory=dict)
    newest_writer: dict[ShardId, int] = attrs.field(factory=dict)
    acked_writes: dict[ShardId | int, list[int]] = attrs.field(factory=dict)
    replicated_prefix: dict[ShardId, tuple[list[LogEntry], int]] = attrs.field(factory=dict)
    settings: dict[str, int] = attrs.field(factory=dict)
    forced_shards: set[ShardId] = attrs.field(factory=set)
    slots: SlotWriters = attrs.field(
        default=attrs.Factory(lambda self: SlotWriters(self.world), takes_self=True)
    )
    rollback_check: RollbackCheck = attrs.field(
        default=attrs.Factory(lambda self: RollbackCheck(self.world), takes_self=True)
    )
    newest: ClusterMap = attrs.field(init=False)
    primary_changes: int = 0
    messages: int = 0
    bytes_sampled: int = 0

    @property
    def bytes_sent(self) -> int:
        """Estimated total size of all messages, extrapolated from the sampled ones."""
        return self.bytes_sampled * SIZE_SAMPLE_INTERVAL

    def handle_cluster_map(self, cluster_map: ClusterMap) -> None:
        """S1: at most one cluster map is committed for each version."""
        if not self.committed or cluster_map.version > self.newest.version:
            self.newest = cluster_map
        known = self.committed.setdefault(cluster_map.version, cluster_map)
        if known is not cluster_map and known != cluster_map:
            raise InvariantViolationError(
                f"S1: two different cluster maps were committed as version {cluster_map.version}"
            )
        if known is cluster_map:
            self._check_settings(cluster_map)
            self._check_empty_promotions(cluster_map)
        # These checks read the present state of the processes, so they do not apply to an older map.
        if cluster_map is self.newest:
            self._check_granted_locks(cluster_map)
            self._check_remote_sets(cluster_map)

    def _check_remote_sets(self, cluster_map: ClusterMap) -> None:
        """S4: in replicated mode, a set with replicas on other hosts has every write that was answered."""
        for shard in cluster_map.shards:
            if shard.is_replicated and (primary := self.world.process(shard.primary)) and primary.is_primary:
                self._check_remote_set(cluster_map, shard, primary)

    def _check_remote_set(self, cluster_map: ClusterMap, shard: ShardRecord, primary: SimulatedNode) -> None:
        if shard.primary != primary.incarnation or not shard.is_replicated:
            return
        replicas = [each for each in map(self.world.process, cluster_map.remote_in_sync(shard)) if each]
        if replicas and max(len(each.log) for each in replicas) < primary.confirmed_offset:
            raise InvariantViolationError(
                f"S4: {primary.incarnation.run_id[-3:]} has answered a write that no in-sync replica on "
                "another host has"
            )

    def _check_granted_locks(self, cluster_map: ClusterMap) -> None:
        """S13: a new primary has every lock that the old one has granted, or the shard records a loss."""
        previous = self.committed.get(cluster_map.version - 1)
        if previous is None:
            return
        for shard in cluster_map.shards:
            before = previous.shards_by_id.get(shard.shard_id)
            if before is None or not before.holds_data or before.last_loss != shard.last_loss:
                continue
            old, new = self.world.process(before.primary), self.world.process(shard.primary)
            if old and new and old is not new and len(new.log) < old.granted_offset:
                raise InvariantViolationError(
                    f"S13: {new.incarnation.run_id[-3:]} lacks a granted lock, but no loss is recorded"
                )

    def _check_empty_promotions(self, cluster_map: ClusterMap) -> None:
        """S11: except in a cache, no empty node replaces a live primary or in-sync replica with data."""
        previous = self.committed.get(cluster_map.version - 1)
        if previous is None or self.world.evicts_any_key:
            return
        for shard in cluster_map.shards:
            before = previous.shards_by_id.get(shard.shard_id)
            if before is None or not before.holds_data or shard.shard_id in self.forced_shards:
                continue
            holders, promoted = (before.primary, *before.in_sync_set), self.world.process(shard.primary)
            if promoted is None or promoted.log or promoted.data_version or shard.primary in holders:
                continue
            if any(each and each.is_alive and each.log for each in map(self.world.process, holders)):
                raise InvariantViolationError(
                    f"S11: {promoted.incarnation.run_id[-3:]} became primary without data, which wipes a "
                    "running node"
                )

    def handle_setting(self, name: str, version: int) -> None:
        """S9: record that a change of a cluster-wide setting was confirmed as of `version`."""
        self.settings[name] = max(version, self.settings.get(name, 0))
        self._check_settings(self.newest)

    def _check_settings(self, cluster_map: ClusterMap) -> None:
        """S9: no later version loses a confirmed setting."""
        versions = {each.name: each.version for each in cluster_map.settings.entries}
        for name, version in self.settings.items():
            if cluster_map.version >= version > versions.get(name, 0):
                raise InvariantViolationError(
                    f"S9: version {cluster_map.version} lost the setting {name}, confirmed in version "
                    f"{version}"
                )

    def handle_disk(self, host_id: HostId, state: PersistentState) -> None:
        """Record a saved state. A cluster map is committed once a quorum has stored it, even if no host knows
        that yet.
        """
        acceptor_state = state.acceptor_state
        hosts = self.accepted_by.setdefault(
            (acceptor_state.accepted_ballot, acceptor_state.accepted.version), set()
        )
        if host_id not in hosts:
            hosts.add(host_id)
            if acceptor_state.accepted.has_quorum(hosts):
                self.handle_cluster_map(acceptor_state.accepted)

    def handle_message(self, sender: HostId, receiver: HostId, message: object) -> None:
        """S6: no voter breaks a promise, or reports on a map that a restart would make it forget. S7: message
        queues and message sizes are bounded.
        """
        if isinstance(message, HeartbeatReply):
            accepted = self.world.hosts[sender].disk.acceptor_state.accepted
            if message.report.version > accepted.version:
                raise InvariantViolationError(f"S6: voter {sender[-2:]} reports on a map that is not durable")
        if isinstance(message, Promise | Accepted):
            known = self.promised.get(sender)
            if known is not None and message.ballot < known:
                raise InvariantViolationError(
                    f"S6: voter {sender[-2:]} broke its promise for ballot {known.number}"
                )
            self.promised[sender] = message.ballot
        self.messages += 1
        if self.world.network.in_flight.get((sender, receiver), 0) > IN_FLIGHT_MAX:
            raise InvariantViolationError(
                f"S7: more than {IN_FLIGHT_MAX} messages are queued between two hosts"
            )
        if self.messages % SIZE_SAMPLE_INTERVAL == 0:
            size = len(cbor2.dumps(encode(message)))
            self.bytes_sampled += size
            if size > FRAME_BYTES_MAX:
                raise InvariantViolationError(
                    f"S7: a {type(message).__name__} message is too large: {size} bytes"
                )

    def handle_write(self, process: SimulatedNode, slot: int | None, write_id: int) -> None:
        """S2: a shard has one writer at a time. S3: a committed cluster map names that writer as primary."""
        if self.world.hosts[process.host_id].lease_unsafe_until > self.world.timeline.now:
            # The host's clock was suspended, so only acknowledged writes have any guarantee.
            self.slots.unchecked.add(write_id)
            return
        shard = process.shard
        assert shard is not None
        key = (shard.shard_id, shard.entry_version)
        writer = self.writers.setdefault(key, process.incarnation.run_id)
        if writer != process.incarnation.run_id:
            raise InvariantViolationError(
                f"S2: two incarnations wrote under entry version {shard.entry_version}"
            )
        cluster_map = self.committed.get(shard.entry_version)
        if cluster_map is None or cluster_map.shards_by_id[shard.shard_id].primary != process.incarnation:
            raise InvariantViolationError(
                f"S3: no committed cluster map names {process.incarnation.run_id[-3:]} as primary"
            )
        newest = self.newest_writer.get(shard.shard_id, 0)
        if (
            shard.entry_version < newest
            and self.writers[shard.shard_id, newest] != process.incarnation.run_id
        ):
            raise InvariantViolationError(
                f"S2: a write under entry version {shard.entry_version} followed one under {newest}"
            )
        if shard.entry_version > newest:
            self.newest_writer[shard.shard_id] = shard.entry_version
            if process.incarnation.run_id != self.writers.get((shard.shard_id, newest)):
                self.primary_changes += newest > 0
                self._check_acked_writes_survive(process, shard.shard_id)
                self._check_replicated_prefix_survives(process, shard.shard_id)
                self.rollback_check.check(process, shard.shard_id)
        self.rollback_check.handle_write(process, shard.shard_id, write_id)
        if slot is not None:
            self.slots.handle_write(process, slot, write_id)
        self._record_replicated_prefix(process)

    def handle_accept(self, process: SimulatedNode) -> None:
        """S8: on each host, only the unpaused primary accepts connections on a plain port."""
        shard = process.shard
        assert shard is not None
        if process.is_paused or shard.primary != process.incarnation:
            raise InvariantViolationError(
                f"S8: {process.incarnation.run_id[-3:]} accepts plain port clients, but is paused "
                "or not the primary"
            )
        for other in self.world.processes_of(shard.shard_id):
            if (
                other is not process
                and other.host_id == process.host_id
                and other.accepts_plain_port
                and other.is_running
            ):
                raise InvariantViolationError(
                    f"S8: two processes on host {process.host_id[-2:]} accept on the same plain port"
                )

    def handle_reply(self, process: SimulatedNode, write_id: int) -> None:
        """S4: when a write is acknowledged, the current primary has it, even if a failover has happened
        since.
        """
        shard = process.shard
        assert shard is not None
        slot = self.world.slot_of[write_id]
        if (newest_entry := self.newest.shards_by_id.get(shard.shard_id)) is not None:
            self._check_remote_set(self.newest, newest_entry, process)
        self.acked_writes.setdefault(shard.shard_id if slot is None else slot, []).append(write_id)
        if slot is not None:
            if self.slots.new_primary_lacks(process, slot, write_id):
                raise InvariantViolationError(
                    f"S4: {process.incarnation.run_id[-3:]} acknowledged a write that the new primary lacks"
                )
            return
        newest = self.newest_writer.get(shard.shard_id, 0)
        if (
            newest > shard.entry_version
            and self.writers[shard.shard_id, newest] != process.incarnation.run_id
        ):
            primary = self.world.process(self.committed[newest].shards_by_id[shard.shard_id].primary)
            if primary is not None and write_id not in primary.log:
                raise InvariantViolationError(
                    f"S4: {process.incarnation.run_id[-3:]} acknowledged a write that the new primary lacks"
                )

    def _check_acked_writes_survive(self, process: SimulatedNode, shard_id: ShardId) -> None:
        """S4: a new primary has every acknowledged write that any available node has."""
        shard = process.shard
        assert shard is not None
        keys = [shard_id] if shard.plain_port else sorted(written_slots_in(shard.slots))
        acked = {write_id for key in keys for write_id in self.acked_writes.get(key, ())}
        if not acked:
            return
        present = self._writes(process.log)
        if missing := acked - present:
            logs = [
                other.log
                for other in self.world.processes_of(shard_id)
                if other is not process and (other.is_stable or self._must_be_awaited(other, shard))
            ]
            # Failover also waits for the files of a process that has just started or is about to.
            for log in (*logs, *self.rollback_check.available_logs(shard_id, exclude=process)):
                if list(log) == process.log[: len(log)]:
                    # This log is a prefix of the new primary's, so it only lacks later slot deletions.
                    continue
                if missing & self._writes(log):
                    raise InvariantViolationError(
                        f"S4: {process.incarnation.run_id[-3:]} became primary without {len(missing)} "
                        "acknowledged writes"
                    )
            # No surviving node has these writes: there were more failures than replicas.
            for key in keys:
                self.acked_writes[key] = [
                    write_id for write_id in self.acked_writes.get(key, ()) if write_id in present
                ]

    def _must_be_awaited(self, node: SimulatedNode, shard: ShardRecord) -> bool:
        """Whether the failover that led to `shard` had to wait for a node, even if it was unreachable."""
        if not shard.is_replicated:
            return node.has_replicated
        versions = sorted((each for each in self.committed if each < shard.entry_version), reverse=True)
        entries = (self.committed[version].shards_by_id.get(shard.shard_id) for version in versions)
        before = next((each for each in entries if each and each.primary != shard.primary), None)
        return before is not None and node.incarnation in (before.primary, *before.in_sync_set)

    def _writes(self, log: Iterable[LogEntry]) -> set[int]:
        return {write_id for each in writes_by_slot(log, self.world.slot_of).values() for write_id in each}

    def _record_replicated_prefix(self, primary: SimulatedNode) -> None:
        """Record the log prefix that the primary and all in-sync replicas have."""
        assert primary.shard is not None
        replicas = [self.world.process(incarnation) for incarnation in primary.shard.in_sync_set]
        connected = [
            replica
            for replica in replicas
            if replica is not None and replica.upstream_run_id == primary.incarnation.run_id
        ]
        if replicas and len(connected) == len(replicas):
            count = min(len(replica.log) for replica in connected)
            self.replicated_prefix[primary.shard.shard_id] = (primary.log, min(count, len(primary.log)))

    def _check_replicated_prefix_survives(self, process: SimulatedNode, shard_id: ShardId) -> None:
        """S5: writes that all in-sync replicas had are not lost while a stable node still has them."""
        log, count = self.replicated_prefix.pop(shard_id, (process.log, 0))
        if process.log[:count] == log[:count]:
            return
        for other in self.world.processes_of(shard_id):
            if other is not process and other.log[:count] == log[:count] and other.is_stable:
                raise InvariantViolationError(
                    f"S5: {process.incarnation.run_id[-3:]} became primary with older data than "
                    "another node has"
                )
