"""Hosts and nodes on a simulated network and disks, in virtual time. A seed replays a run exactly."""

import random
from collections.abc import Mapping
from functools import partial

import attrs
from simulation.aof import AppendOnlyFiles
from simulation.cluster_maps import identifier, new_cluster_map
from simulation.exports import Exports, LogEntry
from simulation.hosts import SimulatedHost
from simulation.invariants import Invariants
from simulation.network import Network, Timeline
from simulation.processes import SimulatedNode
from simulation.streams import ReplicationStreams

from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.controller.switchover import Switchover
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, Incarnation, MemberRecord
from pycluster.cluster.messages.incarnations import CleanShutdown
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.shard_mode import Consistency, ShardMode
from pycluster.cluster.view import NodeId, ShardId

NODE_TIMEOUT_MS = 2_000
WRITE_MS = 30.0
SAVE_MS = 400.0
START_MS = 150.0


@attrs.frozen
class DataFiles:
    """The contents of a node's data files: its log at the time of the last save."""

    shard_id: ShardId = ""
    log: tuple[LogEntry, ...] = ()
    replication_id: str = ""
    written_ms: int | None = None
    data_version: int = 0


class World:
    """A complete simulated cluster with its clients.

    Args:
        seed: Determines the run exactly.
        hosts: The number of hosts. An odd number of them, at most five, are voters.
        shards: The number of shards. The nodes of a shard are on different hosts where possible.
        replicas: The number of replicas per primary.
        ack_replicas: The number of replicas that must acknowledge a write; 0 in eventual mode.
        pace: Multiplies the intervals between writes and between replication ticks, to make large worlds
            cheaper.
        has_witness: Whether the last host is a witness: a voter without nodes.
        node_timeout_ms: How long a process or host may be unresponsive before it is considered failed.
        fsync_always: Whether every write is on disk before its reply.
        has_persistence: Whether nodes save periodically.
        has_aof: Whether nodes have an AOF instead of snapshots.
        evicts_any_key: Whether the shards are caches, which may continue empty.
        is_replicated: Whether the nodes have `consistency replicated`.
    """

    def __init__(
        self,
        seed: int,
        *,
        hosts: int = 3,
        shards: int = 3,
        replicas: int = 1,
        ack_replicas: int = 0,
        pace: float = 1.0,
        has_witness: bool = False,
        node_timeout_ms: int = NODE_TIMEOUT_MS,
        fsync_always: bool = False,
        has_persistence: bool = True,
        has_aof: bool = False,
        evicts_any_key: bool = False,
        is_replicated: bool = False,
    ) -> None:
        consistency = Consistency.ACKNOWLEDGED if ack_replicas else Consistency.EVENTUAL
        self.mode = ShardMode(
            consistency=Consistency.REPLICATED if is_replicated else consistency, fsync_always=fsync_always
        )
        """The durability settings that the nodes report."""
        self.has_persistence, self.evicts_any_key = has_persistence, evicts_any_key
        self.rng = random.Random(seed)
        self.timeline = Timeline()
        self.network = Network(self.timeline, self.rng)
        self.ack_replicas = ack_replicas
        self.pace = pace
        self.rules = FailoverRules(
            ack_replicas=ack_replicas, node_timeout_ms=node_timeout_ms, fsync_always=fsync_always
        )
        self.invariants = Invariants(self)
        self.dropped_messages: set[tuple[HostId, type]] = set()
        """Pairs of a receiving host and a message type that is dropped on the way to it."""
        self.files: dict[NodeId, DataFiles] = {}
        self.aof = AppendOnlyFiles(self) if has_aof else None
        self.logs_before_reply = has_aof and is_replicated
        """Whether a primary answers a write only once the kernel has it, as at a Redis port."""
        self.power_cut_at = float("-inf")
        self.is_idle = False
        """While true, clients do not write."""
        self.reports_memory = False
        """Whether nodes report their memory, which only automatic placement needs."""
        self.restarts_at: dict[NodeId, float] = {}
        """When each exited node will be restarted, if a restart is scheduled."""
        self.load_ms: dict[NodeId, float] = {}
        """How long each node takes to load its files. The default is no time."""
        self.sync_ms: dict[NodeId, float] = {}
        """Extra time that each node needs for a full sync."""
        self._live: dict[HostId, dict[Incarnation, SimulatedNode]] = {}
        self._by_incarnation: dict[Incarnation, SimulatedNode] = {}
        self._incarnation_count = self._write_count = 0
        self.cluster_map = cluster_map = new_cluster_map(hosts, shards, replicas, has_witness=has_witness)
        """The initial cluster map. Nodes join and leave, but only automatic placement changes its shards."""
        self.invariants.handle_cluster_map(cluster_map)
        self.hosts = {
            host.host_id: SimulatedHost(self, host.host_id, initial_state(cluster_map, host.host_id))
            for host in cluster_map.hosts
        }
        self.slot_of: dict[int, int | None] = {}
        """The slot of each write, or None for a write through a plain port."""
        self.accepted_by: dict[int, Incarnation] = {}
        self.exports = Exports(self)
        self.streams = ReplicationStreams(self)
        for host in self.hosts.values():
            # Clocks have an arbitrary offset and drift by at most 2%.
            host.clock_offset = self.rng.randrange(1_000_000)
            host.clock_rate = 1 + self.rng.uniform(-0.02, 0.02)
            host.start()
        for member in cluster_map.members:
            self.start_node(member.node_id)
        self.timeline.after(WRITE_MS, self._write)
        self.timeline.after(SAVE_MS, self._save_files)

    # Background activity

    def run_until(self, until: float) -> None:
        """Run events until the virtual time reaches `until`."""
        while self.timeline.now < until and self.timeline.step():
            pass

    def advance(self, milliseconds: float) -> None:
        """Advance the virtual time by `milliseconds`."""
        self.run_until(self.timeline.now + milliseconds)

    def send(self, sender: SimulatedHost, receiver: HostId, message: object) -> None:
        """Send a message from one bus to another."""
        self.invariants.handle_message(sender.host_id, receiver, message)
        if receiver not in self.hosts or (receiver, type(message)) in self.dropped_messages:
            return
        host = self.hosts[receiver]
        self.network.send(sender.host_id, receiver, partial(host.receive, sender.host_id, message))

    def _write(self) -> None:
        """Send one client write to every process that accepts writes, and schedule the next round."""
        for host in self.hosts.values():
            if host.is_impaired:
                host.impaired_at = self.timeline.now
        for process in [] if self.is_idle else self.live_processes():
            if process.accepts_plain_port and process.is_running:
                self.invariants.handle_accept(process)
            if slots := process.writable_slots():
                self._write_count += 1
                self.slot_of[self._write_count] = slot = self.rng.choice(slots)
                self.accepted_by[self._write_count] = process.incarnation
                self.invariants.handle_write(process, slot, self._write_count)
                process.write(self._write_count)
        self.timeline.after(WRITE_MS * self.pace * self.rng.uniform(0.5, 1.5), self._write)

    def _save_files(self) -> None:
        """Save the files of a random node, and schedule the next save."""
        processes = self.live_processes()
        if processes and self.has_persistence and self.aof is None:
            process = self.rng.choice(processes)
            if process.is_running:
                self.save_files(process)
        self.timeline.after(SAVE_MS * self.rng.uniform(0.5, 1.5), self._save_files)

    # Actions for faults and scenarios

    def join(self, cluster_map: ClusterMap, host_id: HostId) -> None:
        """Start a host that was added to the cluster map, and its nodes."""
        members = [member for member in cluster_map.members if member.host_id == host_id]
        self.hosts[host_id] = host = SimulatedHost(self, host_id, initial_state(cluster_map, host_id))
        host.clock_offset, host.zone = self.rng.randrange(1_000_000), cluster_map.hosts_by_id[host_id].zone
        host.start()
        for member in members:
            self.start_node(member.node_id)

    def save_files(self, process: SimulatedNode, length: int | None = None) -> None:
        """Save a node's log, or its first `length` entries, unless its new AOF is incomplete."""
        now_ms = int(self.timeline.now)
        if process.shard is not None and not process.has_foreign_data and not process.is_aof_incomplete:
            shard_id = process.shard.shard_id
            # A replica in a full sync saves its old data, although the file gets a new timestamp.
            self.files[process.incarnation.node_id] = DataFiles(
                shard_id, tuple(process.log[:length]), process.replication_id, now_ms, process.data_version
            )

    def _save_fsynced_writes(self, process: SimulatedNode) -> None:
        """Save what `appendfsync always` has put on disk. A replica acknowledges a write before its fsync, so
        its files lack the last one.
        """
        self.save_files(process)
        files = self.files.get(process.incarnation.node_id)
        if files is not None and process.upstream_run_id is not None:
            self.files[process.incarnation.node_id] = attrs.evolve(files, log=files.log[:-1])

    def start_node(self, node_id: NodeId) -> SimulatedNode:
        """Start a new incarnation of a node from its files."""
        self._incarnation_count += 1
        incarnation = Incarnation(node_id=node_id, run_id=identifier("f", self._incarnation_count))
        host = self.hosts[self.members[node_id].host_id]
        files = self.files.get(node_id, DataFiles())
        self.restarts_at.pop(node_id, None)
        process = SimulatedNode(
            self, incarnation, host.host_id, list(files.log), files.replication_id, files.written_ms
        )
        process.has_foreign_data = files.shard_id not in ("", self.members[node_id].shard_id)
        process.stable_since = self.timeline.now
        process.data_version = files.data_version
        if load_ms := self.load_ms.get(node_id, 0.0):
            process.loads_until = self.timeline.now + load_ms
            self.timeline.after(load_ms, partial(host.handle_loaded, process))
        self._by_incarnation[incarnation] = process
        self._live.setdefault(host.host_id, {})[incarnation] = process
        self.timeline.after(1, partial(host.deliver_hello, process))
        return process

    def cut_power(self, host_id: HostId) -> None:
        """Stop a host's bus and nodes, and lose what they have not fsynced."""
        self.hosts[host_id].core, self.power_cut_at = None, self.timeline.now
        for process in self.live_processes(host_id):
            self.kill(process.incarnation, restart=False, is_power_cut=True)

    def kill(self, incarnation: Incarnation, *, restart: bool = True, is_power_cut: bool = False) -> None:
        """Kill a process. Its bus observes the exit and, if `restart` is true, the supervisor starts a new
        one.
        """
        process = self.process(incarnation)
        if process is None or not process.is_alive:
            return
        if self.rules.fsync_always and not process.is_loading:
            self._save_fsynced_writes(process)
        elif self.aof is not None and not (is_power_cut or process.is_loading or process.is_shutting_down):
            self.aof.handle_crash(process)
        process.is_alive = process.is_primary = False
        del self._live[process.host_id][incarnation]
        host = self.hosts[process.host_id]
        self.timeline.after(1, partial(host.handle_exit, incarnation))
        if restart:
            start_ms = START_MS * self.rng.uniform(0.5, 2)
            self.restarts_at[incarnation.node_id] = self.timeline.now + start_ms
            self.timeline.after(start_ms, partial(self.restart, incarnation.node_id))

    def restart_gracefully(self, process: SimulatedNode) -> None:
        """Restart a node gracefully: a primary switches over, or else saves everything for its next
        incarnation.
        """
        shard, coordinator = process.shard, self.coordinator()
        if (
            process.is_primary
            and shard is not None
            and coordinator is not None
            and coordinator.core is not None
        ):
            now_ms = coordinator.now_ms
            switchover = coordinator.core.begin_switchover(shard.shard_id, None, now_ms=now_ms)
            coordinator.run_core()
            self._shut_down(process, switchover)
        else:
            self._shut_down(process, None)

    def _shut_down(self, process: SimulatedNode, switchover: Switchover | None) -> None:
        if not process.is_alive:
            return
        if not process.is_running or (switchover is not None and switchover.outcome is None):
            self.timeline.after(20, partial(self._shut_down, process, switchover))
            return
        host = self.hosts[process.host_id]
        # A stopping node completes its AOF.
        process.rewrite_ends_at = None
        if process.may_write and host.core is not None:
            process.is_shutting_down = True
            self.save_files(process)
            shutdown = CleanShutdown(offset=len(process.log), is_persisted=True)
            host.core.nodes.handle_clean_shutdown(process.incarnation, shutdown)
        self.kill(process.incarnation)

    def restart(self, node_id: NodeId) -> None:
        """Start a node unless it already has a process or has left the cluster."""
        host = self.hosts.get(self.members[node_id].host_id) if node_id in self.members else None
        if host is None or host.is_destroyed:
            return
        if all(incarnation.node_id != node_id for incarnation in self._live.get(host.host_id, ())):
            self.start_node(node_id)

    # Queries

    @property
    def members(self) -> Mapping[NodeId, MemberRecord]:
        """The current members of the cluster."""
        return self.invariants.newest.members_by_id

    def process(self, incarnation: Incarnation | None) -> SimulatedNode | None:
        """Return the process of an incarnation, even if it has exited."""
        return None if incarnation is None else self._by_incarnation.get(incarnation)

    def live_processes(self, host_id: HostId | None = None) -> list[SimulatedNode]:
        """Return the live processes of one host, or of all hosts."""
        hosts = self._live if host_id is None else [host_id]
        return [process for host in hosts for process in self._live.get(host, {}).values()]

    def processes_of(self, shard_id: ShardId) -> list[SimulatedNode]:
        """Return the live processes that hold a shard's data, including the primary."""
        members = self.members
        return [
            each
            for each in self.live_processes()
            if (member := members.get(each.incarnation.node_id)) is not None
            and member.shard_id == shard_id
            and not each.has_foreign_data
        ]

    def primary(self, shard_id: ShardId) -> SimulatedNode | None:
        """Return the process that accepts writes to a shard, if any."""
        return next((each for each in self.processes_of(shard_id) if each.may_write), None)

    def coordinator(self) -> SimulatedHost | None:
        """Return a host that considers itself the coordinator, if any."""
        return next((host for host in self.hosts.values() if host.is_coordinator), None)
