"""The cluster view that nodes and clients see: the nodes, their slots and epochs, and their health.

A view is immutable. Every change creates a new view with a higher version.
"""

import enum
import re
from collections.abc import Mapping
from functools import cached_property
from typing import Any, Self

import attrs
from attrs.validators import and_, ge, instance_of, le, lt

from pycluster.cluster.last_loss import NO_LOSS, LastLoss
from pycluster.cluster.shard_mode import Consistency
from pycluster.cluster.slots import SLOT_COUNT, SlotRange, are_normalized, first_overlap
from pycluster.cluster.wire import LATER, wire_names
from pycluster.runtime.bind import PORT_MAX

COUNTER_MAX = 2**63 - 1
HOST_CHARS_MAX = 255
NODE_COUNT_MAX = 1_000
WILDCARD_HOSTS = frozenset({"", "0.0.0.0", "::", "*"})
"""Bind addresses that mean all interfaces of the machine."""

NodeId = str
ShardId = str

_HEX_ID_PATTERN = re.compile(r"[0-9a-f]{40}")


class UnknownNodeError(LookupError):
    """The view has no node with this id."""

    def __init__(self, node_id: NodeId) -> None:
        super().__init__(f"unknown node {node_id}")
        self.node_id = node_id


def is_hex_id(_instance: object, attribute: attrs.Attribute[Any], value: object) -> None:
    """An attrs validator for ids, which are 40 lower-case hexadecimal digits."""
    if not isinstance(value, str) or not _HEX_ID_PATTERN.fullmatch(value):
        raise ValueError(f"{attribute.name} must be 40 hexadecimal digits, not {value!r:.60}")


def is_host(_instance: object, attribute: attrs.Attribute[Any], value: object) -> None:
    """An attrs validator for a host name or address without spaces. Empty means all interfaces."""
    if (
        not isinstance(value, str)
        or len(value) > HOST_CHARS_MAX
        or not all("!" <= char <= "~" for char in value)
    ):
        raise ValueError(f"{attribute.name} is not a valid host name or address: {value!r:.60}")


is_port = and_(instance_of(int), ge(0), le(PORT_MAX))
is_counter = and_(instance_of(int), ge(0), le(COUNTER_MAX))


class Role(enum.Enum):
    """The role of a node in its shard."""

    PRIMARY = "primary"
    REPLICA = "replica"


class Health(enum.Enum):
    """The health of a node as the cluster sees it."""

    LOADING = "loading"
    """The node has not sent its hello yet: it is starting, or has not reconnected since the bus started."""
    ONLINE = "online"
    PFAIL = "pfail"
    """Possibly failed: this bus sees no heartbeat, but others may disagree."""
    FAIL = "fail"
    """Failed: a quorum agrees that the node is down, or its process is known to have exited."""


class LinkState(enum.Enum):
    """Whether a node is connected to the bus of its host."""

    CONNECTED = "connected"
    DISCONNECTED = "disconnected"


@attrs.frozen(kw_only=True)
class AnnouncedAddress:
    """The address that a node advertises to clients, from its `cluster-announce-*` settings.

    An empty string or 0 means that the actual address is used.
    """

    ip: str = attrs.field(default="", validator=is_host)
    port: int = attrs.field(default=0, validator=is_port)
    hostname: str = attrs.field(default="", validator=is_host)


NOTHING_ANNOUNCED = AnnouncedAddress()


@wire_names(import_id="number", pause_version="since")
@attrs.frozen(kw_only=True)
class SlotImport:
    """An atomic slot migration into a shard. The slots belong to `source` until the import completes.

    `import_id` is a unique id that is never reused. The source may be directed to pause writes to the slots
    for map version `pause_version`. It resumes when `pause_version` advances or the import ends.
    """

    import_id: int = attrs.field(validator=is_counter)
    pause_version: int = attrs.field(validator=is_counter)
    source: ShardId = attrs.field(validator=is_hex_id)
    slots: tuple[SlotRange, ...] = attrs.field()

    @slots.validator
    def _check_slots(self, _attribute: object, slots: tuple[SlotRange, ...]) -> None:
        if not slots or not are_normalized(slots):
            raise ValueError(
                f"slot ranges of import {self.import_id} are empty, overlap, are adjacent or are not sorted"
            )


@wire_names(peer_id="other")
@attrs.frozen(kw_only=True)
class OpenSlot:
    """A slot that a tool migrates key by key, set by `CLUSTER SETSLOT slot IMPORTING` or `MIGRATING`.

    `peer_id` is the source node if `is_import` is true, and the target node otherwise.
    """

    slot: int = attrs.field(validator=and_(instance_of(int), ge(0), lt(SLOT_COUNT)))
    peer_id: NodeId = attrs.field(validator=is_hex_id)
    is_import: bool


@wire_names(is_in_sync="counts")
@attrs.frozen(kw_only=True)
class NodeRecord:
    """One node of the cluster, as it appears in the view.

    Attributes:
        host, port: The address for clients. If the host is empty or a wildcard address, clients are given the
        address that they connected to.
        bus_host, bus_port: The address for the buses of other hosts.
        slots: Normalized ranges (see :func:`pycluster.cluster.slots.are_normalized`); empty for a replica.
        run_id: For a primary, the incarnation that may accept writes. For a replica, the current incarnation.
            None if there is none.
        changed_unix_ms: When the link state or health last changed; 0 if never.
        entry_version: The cluster map version that last changed the node's shard.
        is_in_sync: The node is in its shard's in-sync set, and so can be promoted.
        waits_for: For a primary, what its shard is waiting for before it can accept writes; otherwise empty.
        plain_port: The port at which clients that are not cluster-aware reach the node's shard, which then
            has no slots. 0 for all other nodes.
        imports, open_slots: For a primary, the slots that are migrating to or from its shard.
        is_empty: The node is a replica that has had no copy of its shard's data for the node timeout.
        zone: The zone of the node's host; empty if it has no label.
        is_standby: The node is an up-to-date replica that is left out of the in-sync set, because it shares
            the primary's zone.
        maxmemory_bytes: The node's memory limit in the cluster map; 0 for none.
        remote_in_sync: The run ids of the shard's in-sync replicas outside its primary's host. Unlike
            `is_in_sync`, they come from the cluster map alone, so missing gossip cannot hide a replica.
        consistency: The mode of the node's shard; None if it is that of the primary's host.
        last_loss: For a primary, when its shard may have lost writes.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    shard_id: ShardId = attrs.field(validator=is_hex_id)
    name: str = attrs.field(validator=instance_of(str))
    host: str = attrs.field(validator=is_host)
    port: int = attrs.field(validator=is_port)
    bus_host: str = attrs.field(validator=is_host)
    bus_port: int = attrs.field(validator=is_port)
    role: Role = attrs.field(validator=instance_of(Role))
    config_epoch: int = attrs.field(validator=is_counter)
    slots: tuple[SlotRange, ...] = ()
    health: Health = attrs.field(default=Health.LOADING, validator=instance_of(Health))
    link: LinkState = attrs.field(default=LinkState.DISCONNECTED, validator=instance_of(LinkState))
    run_id: str | None = attrs.field(default=None, validator=attrs.validators.optional(is_hex_id))
    changed_unix_ms: int = attrs.field(default=0, validator=is_counter)
    entry_version: int = attrs.field(default=0, validator=is_counter)
    is_in_sync: bool = False
    announced: AnnouncedAddress = attrs.field(default=NOTHING_ANNOUNCED, metadata={LATER: True})
    waits_for: str = attrs.field(default="", validator=instance_of(str), metadata={LATER: True})
    plain_port: int = attrs.field(default=0, validator=is_port, metadata={LATER: True})
    imports: tuple[SlotImport, ...] = attrs.field(default=(), metadata={LATER: True})
    open_slots: tuple[OpenSlot, ...] = attrs.field(default=(), metadata={LATER: True})
    is_empty: bool = attrs.field(default=False, metadata={LATER: True})
    zone: str = attrs.field(default="", metadata={LATER: True})
    is_standby: bool = attrs.field(default=False, metadata={LATER: True})
    maxmemory_bytes: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    remote_in_sync: tuple[str, ...] = attrs.field(default=(), metadata={LATER: True})
    consistency: Consistency | None = attrs.field(default=None, metadata={LATER: True})
    last_loss: LastLoss = attrs.field(default=NO_LOSS, metadata={LATER: True})

    def __attrs_post_init__(self) -> None:
        if not are_normalized(self.slots):
            raise ValueError(f"slot ranges of node {self.node_id} overlap, are adjacent or are not sorted")
        if self.slots and self.role is Role.REPLICA:
            raise ValueError(f"replica {self.node_id} cannot own slots: only a primary can")

    @property
    def is_failing(self) -> bool:
        """Whether the node is considered down: PFAIL or FAIL."""
        return self.health in (Health.PFAIL, Health.FAIL)

    @property
    def is_replicated(self) -> bool:
        """Whether the node's shard is in replicated mode."""
        return self.consistency is Consistency.REPLICATED

    @property
    def is_synced(self) -> bool:
        """Whether the node is a replica with its shard's data: a member of the in-sync set, or a standby."""
        return self.is_in_sync or self.is_standby

    @property
    def slot_count(self) -> int:
        """Number of slots the node owns."""
        return sum(map(len, self.slots))


@attrs.frozen(kw_only=True)
class ClusterView:
    """All nodes in a stable order, with the cluster's current (highest) epoch.

    Raises:
        ValueError: two nodes share an id, two primaries share a slot or shard, or a config epoch exceeds the
            current epoch.
    """

    cluster_id: str = attrs.field(validator=is_hex_id)
    version: int = attrs.field(validator=is_counter)
    current_epoch: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeRecord, ...] = attrs.field()

    def __attrs_post_init__(self) -> None:
        if len(self.nodes) > NODE_COUNT_MAX:
            raise ValueError(f"a cluster can have at most {NODE_COUNT_MAX} nodes, not {len(self.nodes)}")
        if len({node.node_id for node in self.nodes}) != len(self.nodes):
            raise ValueError("two nodes have the same id")
        primary_shards = [node.shard_id for node in self.nodes if node.role is Role.PRIMARY]
        if len(set(primary_shards)) != len(primary_shards):
            raise ValueError("two primaries have the same shard id")
        if (slot := first_overlap(slots for node in self.nodes for slots in node.slots)) is not None:
            raise ValueError(f"slot {slot} has two owners")
        for node in self.nodes:
            if node.config_epoch > self.current_epoch:
                raise ValueError(
                    f"node {node.node_id} has config epoch {node.config_epoch}, which exceeds the "
                    f"current epoch {self.current_epoch}"
                )

    @cached_property
    def _nodes_by_id(self) -> Mapping[NodeId, NodeRecord]:
        return frozendict({node.node_id: node for node in self.nodes})

    @cached_property
    def _nodes_by_shard(self) -> Mapping[ShardId, tuple[NodeRecord, ...]]:
        shards: dict[ShardId, tuple[NodeRecord, ...]] = {}
        for node in self.nodes:
            members = shards.get(node.shard_id, ())
            shards[node.shard_id] = (node, *members) if node.role is Role.PRIMARY else (*members, node)
        return frozendict(shards)

    @cached_property
    def sharded(self) -> Self:
        """The view that cluster clients see, which omits the nodes behind plain ports."""
        nodes = tuple(node for node in self.nodes if not node.plain_port)
        return self if len(nodes) == len(self.nodes) else attrs.evolve(self, nodes=nodes)

    def get(self, node_id: NodeId) -> NodeRecord | None:
        """Return the node with this id, or None."""
        return self._nodes_by_id.get(node_id)

    def node(self, node_id: NodeId) -> NodeRecord:
        """Return the node with this id. Raises `UnknownNodeError` if there is none."""
        record = self._nodes_by_id.get(node_id)
        if record is None:
            raise UnknownNodeError(node_id)
        return record

    @cached_property
    def slot_owners(self) -> tuple[NodeRecord, ...]:
        """The primaries that own slots, sorted by their lowest slot."""
        return tuple(
            sorted((node for node in self.nodes if node.slots), key=lambda node: node.slots[0].start)
        )

    def shard(self, shard_id: ShardId) -> tuple[NodeRecord, ...]:
        """Return the shard's primary, if it has one, followed by its replicas."""
        return self._nodes_by_shard.get(shard_id, ())

    def primary_of(self, record: NodeRecord) -> NodeRecord | None:
        """Return the primary of the node's shard, which may be the node itself, or None if the shard has
        none.
        """
        members = self.shard(record.shard_id)
        return members[0] if members and members[0].role is Role.PRIMARY else None

    def replicas_of(self, primary: NodeRecord) -> tuple[NodeRecord, ...]:
        """Return the replicas in the node's shard."""
        return tuple(node for node in self.shard(primary.shard_id) if node.role is Role.REPLICA)

    def owner_of(self, slot: int) -> NodeRecord | None:
        """Return the primary that owns a slot, or None. Takes time linear in the number of ranges."""
        return next((node for node in self.slot_owners if any(slot in slots for slots in node.slots)), None)

    @property
    def slots_assigned_count(self) -> int:
        """Number of slots that have an owner, at most 16384."""
        return sum(node.slot_count for node in self.slot_owners)

    @property
    def has_full_coverage(self) -> bool:
        """Whether every slot has an owner that is not FAIL."""
        covered = sum(node.slot_count for node in self.slot_owners if node.health is not Health.FAIL)
        return covered == SLOT_COUNT

    def with_node(self, record: NodeRecord) -> ClusterView:
        """Return the next view version with one node's record replaced. Raises `UnknownNodeError` for a new
        id.
        """
        self.node(record.node_id)
        nodes = tuple(record if node.node_id == record.node_id else node for node in self.nodes)
        return attrs.evolve(self, version=self.version + 1, nodes=nodes)
