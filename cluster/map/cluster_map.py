"""The cluster map: the single versioned value that the hosts agree on.

It lists the hosts, the voters and the member nodes. For each shard it records the slots, the incarnation that
may accept writes, and the in-sync set. Health, link states and offsets are not part of it, because they may
be wrong without harm. Every change creates a new version; see :mod:`pycluster.cluster.map.changes`.
"""

import hashlib
from collections.abc import Collection, Iterable, Mapping
from functools import cached_property
from itertools import pairwise

import attrs
import cbor2
from attrs.validators import and_, instance_of, max_len, optional

from pycluster.cluster.last_loss import NO_LOSS, LastLoss
from pycluster.cluster.map.cluster_settings import NO_SETTINGS, ClusterSettings
from pycluster.cluster.map.failover_log import NO_FAILOVER_LOG, FailoverLog
from pycluster.cluster.map.placement import MANUAL_PLACEMENT, Placement
from pycluster.cluster.shard_mode import HOST_MODE, Consistency, ShardMode, required_replicas
from pycluster.cluster.slots import SlotRange, are_normalized, first_overlap, is_subset
from pycluster.cluster.view import (
    NODE_COUNT_MAX,
    NodeId,
    OpenSlot,
    ShardId,
    SlotImport,
    is_counter,
    is_hex_id,
    is_host,
    is_port,
)
from pycluster.cluster.wire import LATER, SharedRecord, to_plain, wire_names
from pycluster.runtime.zones import ZONE_CHARS_MAX

HOSTS_MAX = 1_000
VOTERS_MAX = 5
DIGEST_BYTES = 8

HostId = str
RunId = str

is_zone = and_(instance_of(str), max_len(ZONE_CHARS_MAX))


@attrs.frozen(kw_only=True, order=True)
class Incarnation:
    """One incarnation of a node's process. Slots belong to an incarnation, so a restarted process owns
    nothing.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    run_id: RunId = attrs.field(validator=is_hex_id)


@attrs.frozen
class _Record(SharedRecord):
    """The base class of cluster map records. Unchanged records are shared between map versions."""

    @cached_property
    def digest(self) -> bytes:
        """The digest of the record. Equal records have the same digest on every host."""
        return _digest(cbor2.dumps(to_plain(self)))


@wire_names(is_fenced="is_out", fence_changed_version="changed_version")
@attrs.frozen(kw_only=True)
class HostRecord(_Record):
    """A host: one bus with its nodes.

    Attributes:
        is_fenced: The host is fenced: no voter renews its lease, so that its primaries can be replaced.
        fence_changed_version: The map version that last changed `is_fenced`. The host gets no lease until it
            has applied this version.
        zone: The host's availability zone; empty if it has no label.
    """

    host_id: HostId = attrs.field(validator=is_hex_id)
    bus_host: str = attrs.field(default="", validator=is_host)
    bus_port: int = attrs.field(default=0, validator=is_port)
    is_fenced: bool = False
    fence_changed_version: int = attrs.field(default=0, validator=is_counter)
    zone: str = attrs.field(default="", validator=is_zone, metadata={LATER: True})

    @property
    def display_name(self) -> str:
        """The host's id prefix and its address."""
        address = f" at {self.bus_host}:{self.bus_port}" if self.bus_port else ""
        return f"{self.host_id:.8}{address}"


@attrs.frozen(kw_only=True)
class MemberRecord(_Record):
    """A node: its host, its shard, and its addresses for clients and for other hosts.

    `maxmemory_bytes` is its last reported `maxmemory`, which limits its shard even while the node is down.
    It is 0 if the node has no limit or none is recorded.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    host_id: HostId = attrs.field(validator=is_hex_id)
    shard_id: ShardId = attrs.field(validator=is_hex_id)
    name: str = attrs.field(validator=instance_of(str))
    host: str = attrs.field(validator=is_host)
    port: int = attrs.field(validator=is_port)
    bus_host: str = attrs.field(validator=is_host)
    bus_port: int = attrs.field(validator=is_port)
    maxmemory_bytes: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


@wire_names(primary_id="owner", primary_run_id="owner_run", in_sync_set="sync_set")
@attrs.frozen(kw_only=True)
class ShardRecord(_Record):
    """A shard's entry in the cluster map. A shard serves either a set of slots or a plain port.

    Attributes:
        config_epoch: The map version that last changed the shard's primary or slots, or closed a slot.
        entry_version: The map version that last changed anything in this record. A change quotes it as its
            precondition.
        primary_id: The node that is the primary, or was most recently.
        primary_run_id: The run id of the primary's incarnation that may accept writes. If None, no process
            may write until one is promoted.
        in_sync_set: The in-sync set: replica incarnations with a complete copy of the data. The next primary
            is chosen from them, and in acknowledged mode only they acknowledge writes.
        is_new: The shard has never had a primary incarnation, so there is no data to lose.
        plain_port: The port for clients that are not cluster-aware; 0 for a shard that serves slots.
        imports: Slots being migrated to this shard. They belong to their source until one change transfers
            them.
        open_slots: Slots that a tool is migrating key by key, in ascending order.
        mode: The durability settings in which the shard differs from its primary's host.
        last_loss: When the shard, or a shard that it has taken slots from, may have lost writes.

    The primary of a shard that serves slots deletes any key outside its slots and imports. A migration source
    therefore keeps its keys until the map assigns their slots to another shard.
    """

    shard_id: ShardId = attrs.field(validator=is_hex_id)
    slots: tuple[SlotRange, ...]
    config_epoch: int = attrs.field(validator=is_counter)
    entry_version: int = attrs.field(validator=is_counter)
    primary_id: NodeId = attrs.field(validator=is_hex_id)
    primary_run_id: RunId | None = attrs.field(default=None, validator=optional(is_hex_id))
    in_sync_set: tuple[Incarnation, ...] = ()
    is_new: bool = False
    plain_port: int = attrs.field(default=0, validator=is_port, metadata={LATER: True})
    imports: tuple[SlotImport, ...] = attrs.field(default=(), metadata={LATER: True})
    open_slots: tuple[OpenSlot, ...] = attrs.field(default=(), metadata={LATER: True})
    mode: ShardMode = attrs.field(default=HOST_MODE, metadata={LATER: True})
    last_loss: LastLoss = attrs.field(default=NO_LOSS, metadata={LATER: True})

    def __attrs_post_init__(self) -> None:
        if self.plain_port and (self.slots or self.imports or self.open_slots):
            raise ValueError(f"shard {self.shard_id} cannot have both slots and a plain port")
        if not are_normalized(self.slots):
            raise ValueError(f"slot ranges of shard {self.shard_id} overlap, are adjacent or are not sorted")
        if any(left.slot >= right.slot for left, right in pairwise(self.open_slots)):
            raise ValueError(f"open slots of shard {self.shard_id} are not in strictly ascending order")
        nodes = [self.primary_id, *(incarnation.node_id for incarnation in self.in_sync_set)]
        if len(set(nodes)) != len(nodes):
            raise ValueError(
                f"a node is listed twice among the primary and in-sync set of shard {self.shard_id}"
            )

    @cached_property
    def primary(self) -> Incarnation | None:
        """The incarnation that may accept writes, or None if there is none."""
        return (
            None
            if self.primary_run_id is None
            else Incarnation(node_id=self.primary_id, run_id=self.primary_run_id)
        )

    @property
    def is_replicated(self) -> bool:
        """Whether writes wait for one of the in-sync replicas on other hosts, if there are any."""
        return self.mode.consistency is Consistency.REPLICATED

    def ack_replicas(self, host_ack_replicas: int) -> int:
        """Return the number of replicas without which a write fails, given the number for the host."""
        return required_replicas(self.mode.consistency, host_ack_replicas)

    @property
    def holds_data(self) -> bool:
        """Whether the shard serves slots or a plain port, or is receiving the keys of slots."""
        return bool(self.slots or self.plain_port or self.imports or self.open_slots)

    @property
    def display_name(self) -> str:
        """The shard's display name, such as `0-5460`, `no slots` or `port 6379`."""
        return f"port {self.plain_port}" if self.plain_port else " ".join(map(str, self.slots)) or "no slots"


@wire_names(previous_voters="voters_before", settings="common")
@attrs.frozen(kw_only=True)
class ClusterMap:
    """One version of the cluster map.

    Attributes:
        voters: The hosts that act as Paxos acceptors.
        previous_voters: The voters of the previous version. A quorum needs a majority of both sets (a joint
            quorum).
        voters_version: The map version that last changed the voters.
        settings: The cluster-wide settings, which apply to all nodes.
        placement: Whether the coordinator places the nodes and slots, and its plan for them.
        failover_log: The records of the latest promotions.

    Raises:
        ValueError: an id is duplicated or unknown, a slot or plain port has two owners, or an epoch exceeds
            the version.
    """

    cluster_id: str = attrs.field(validator=is_hex_id)
    version: int = attrs.field(validator=is_counter)
    voters: tuple[HostId, ...]
    previous_voters: tuple[HostId, ...]
    voters_version: int = attrs.field(default=0, validator=is_counter)
    hosts: tuple[HostRecord, ...]
    members: tuple[MemberRecord, ...]
    shards: tuple[ShardRecord, ...]
    settings: ClusterSettings = attrs.field(default=NO_SETTINGS, metadata={LATER: True})
    placement: Placement = attrs.field(default=MANUAL_PLACEMENT, metadata={LATER: True})
    failover_log: FailoverLog = attrs.field(default=NO_FAILOVER_LOG, metadata={LATER: True})

    def __attrs_post_init__(self) -> None:
        if len(self.members) > NODE_COUNT_MAX:
            raise ValueError(f"a cluster can have at most {NODE_COUNT_MAX} nodes, not {len(self.members)}")
        if not 1 <= len(self.voters) <= VOTERS_MAX or len(set(self.voters)) != len(self.voters):
            raise ValueError(f"a cluster must have 1 to {VOTERS_MAX} distinct voters")
        for kind, ids, count in (
            ("host", self.hosts_by_id, len(self.hosts)),
            ("node", self.members_by_id, len(self.members)),
            ("shard", self.shards_by_id, len(self.shards)),
        ):
            if len(ids) != count:
                raise ValueError(f"the cluster map contains a duplicate {kind} id")
        if not self.hosts_by_id.keys() >= {*self.voters}:
            raise ValueError("a voter is not a host of the cluster")
        for member in self.members:
            if member.host_id not in self.hosts_by_id or member.shard_id not in self.shards_by_id:
                raise ValueError(f"node {member.node_id} refers to a host or shard that does not exist")
        for shard in self.shards:
            self._check_shard(shard)
        if (slot := first_overlap(slots for shard in self.shards for slots in shard.slots)) is not None:
            raise ValueError(f"slot {slot} has two owners")
        plain_ports = [shard.plain_port for shard in self.shards if shard.plain_port]
        if len(set(plain_ports)) != len(plain_ports):
            raise ValueError("a plain port has two owners")
        self._check_migrating_slots()

    def _check_shard(self, shard: ShardRecord) -> None:
        if max(shard.config_epoch, shard.entry_version) > self.version:
            raise ValueError(
                f"shard {shard.shard_id} has a version newer than cluster map version {self.version}"
            )
        for node_id in (shard.primary_id, *(incarnation.node_id for incarnation in shard.in_sync_set)):
            member = self.members_by_id.get(node_id)
            if member is None or member.shard_id != shard.shard_id:
                raise ValueError(f"node {node_id} is not a member of shard {shard.shard_id}")

    def _check_migrating_slots(self) -> None:
        """Check that imported and open slots belong to the right shards, and that no slot is in two
        migrations.
        """
        imported = [slots for shard in self.shards for each in shard.imports for slots in each.slots]
        if (slot := first_overlap(imported)) is not None:
            raise ValueError(f"slot {slot} is part of two migrations")
        for shard in self.shards:
            for each in shard.imports:
                source = self.shards_by_id.get(each.source)
                if source is None or source is shard or not is_subset(each.slots, source.slots):
                    raise ValueError(
                        f"shard {shard.shard_id} imports slots that the source shard does not own"
                    )
            for opened in shard.open_slots:
                if any(opened.slot in slots for slots in shard.slots) is opened.is_import:
                    raise ValueError(
                        f"shard {shard.shard_id} cannot import slot {opened.slot} if it owns it, or "
                        "migrate it if it does not"
                    )
                if any(opened.slot in slots for slots in imported):
                    raise ValueError(f"slot {opened.slot} is part of two migrations")

    @cached_property
    def digest(self) -> bytes:
        """The digest of the complete map. Equal maps have the same digest on every host."""
        numbers = (self.cluster_id, self.version, self.voters, self.previous_voters, self.voters_version)
        counts = (len(self.hosts), len(self.members), len(self.shards))
        entries = (*self.hosts, *self.members, *self.shards)
        # Earlier releases have no cluster-wide settings, so the digest matches that of earlier releases until
        # settings are used.
        settings = self.settings.encoded if self.has_settings else b""
        records = b"".join(each.digest for each in entries) + self.failover_log.digest
        return _digest(cbor2.dumps((numbers, counts)) + records + settings + self.placement.encoded)

    @property
    def has_settings(self) -> bool:
        """Whether a cluster-wide setting has ever been set."""
        return self.settings.version > 0

    @cached_property
    def has_zones(self) -> bool:
        """Whether any host has a zone. The hosts without a label then count as one more zone."""
        return any(host.zone for host in self.hosts)

    @cached_property
    def draining_hosts(self) -> frozenset[HostId]:
        """The hosts that automatic placement removes once their data is on other hosts."""
        return frozenset(self.placement.draining).intersection(self.hosts_by_id)

    @cached_property
    def fenced_hosts(self) -> frozenset[HostId]:
        """The hosts that are denied a lease."""
        return frozenset(host.host_id for host in self.hosts if host.is_fenced)

    @cached_property
    def lost_hosts(self) -> frozenset[HostId]:
        """The draining hosts that have been declared lost and have not returned."""
        return self.fenced_hosts.intersection(self.placement.lost)

    @cached_property
    def hosts_by_id(self) -> Mapping[HostId, HostRecord]:
        return frozendict({host.host_id: host for host in self.hosts})

    @cached_property
    def members_by_id(self) -> Mapping[NodeId, MemberRecord]:
        return frozendict({member.node_id: member for member in self.members})

    @cached_property
    def shards_by_id(self) -> Mapping[ShardId, ShardRecord]:
        return frozendict({shard.shard_id: shard for shard in self.shards})

    @cached_property
    def members_by_shard(self) -> Mapping[ShardId, tuple[MemberRecord, ...]]:
        """The members of each shard, in map order."""
        found: dict[ShardId, list[MemberRecord]] = {shard.shard_id: [] for shard in self.shards}
        for member in self.members:
            found[member.shard_id].append(member)
        return frozendict({shard_id: tuple(members) for shard_id, members in found.items()})

    @cached_property
    def display_names_by_id(self) -> Mapping[NodeId, str]:
        """The display name of each member, by node id."""
        return frozendict(display_names(self.members))

    def shard_of(self, node_id: NodeId) -> ShardRecord | None:
        """Return a member's shard, or None if the node is not a member."""
        member = self.members_by_id.get(node_id)
        return None if member is None else self.shards_by_id[member.shard_id]

    def remote_in_sync(self, shard: ShardRecord) -> tuple[Incarnation, ...]:
        """Return a shard's in-sync replicas that are not on its primary's host."""
        return remote_replicas(shard, shard.in_sync_set, self.members_by_shard[shard.shard_id])

    def addressed_member(self, node_id: NodeId) -> MemberRecord:
        """Return a member with its host's current `bus_host`, which is its address if it binds a wildcard."""
        member = self.members_by_id[node_id]
        host = self.hosts_by_id[member.host_id]
        return attrs.evolve(member, bus_host=host.bus_host) if host.bus_port else member

    def zone_of(self, node_id: NodeId) -> str:
        """Return the zone of a member's host."""
        return self.hosts_by_id[self.members_by_id[node_id].host_id].zone

    def has_quorum(self, hosts: frozenset[HostId] | set[HostId]) -> bool:
        """Whether `hosts` form a joint quorum: a majority of both the current and the previous voters."""
        return all(
            2 * len(hosts.intersection(each)) > len(each) for each in (self.voters, self.previous_voters)
        )


def remote_replicas(
    shard: ShardRecord, replicas: Iterable[Incarnation], members: Iterable[MemberRecord]
) -> tuple[Incarnation, ...]:
    """Return the `replicas` that are not on the primary's host. `members` include them and the primary."""
    hosts = {member.node_id: member.host_id for member in members}
    return tuple(each for each in replicas if hosts[each.node_id] != hosts[shard.primary_id])


def display_names(members: Collection[MemberRecord]) -> dict[NodeId, str]:
    """Return display names by node id. If the nodes span several hosts, the names are `HOST:PORT`."""
    spans_hosts = len({member.host_id for member in members}) > 1
    return {
        member.node_id: f"{member.host}:{member.port}" if spans_hosts else member.name for member in members
    }


def _digest(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=DIGEST_BYTES).digest()
