"""Converts a view into the engine's routing table: the owner of each slot, and whether the cluster is
down.
"""

import enum
from array import array

import attrs

from pycluster.cluster.slots import SLOT_COUNT, to_bitmap
from pycluster.cluster.view import WILDCARD_HOSTS, ClusterView, NodeId, NodeRecord, OpenSlot, Role

NO_OWNER = 0xFFFF

NO_VIEW_YET_ERROR = "The cluster is down: this node has not received the cluster topology from its bus yet"
NO_PRIMARY_YET_ERROR = "The cluster is down: no primary has been chosen for this shard yet"
SLOTS_NOT_COVERED_ERROR = "The cluster is down"


class EndpointType(enum.Enum):
    """The kind of address that a node gives to clients, set by `cluster-preferred-endpoint-type`."""

    IP = "ip"
    HOSTNAME = "hostname"
    UNKNOWN = "unknown-endpoint"


@attrs.frozen(kw_only=True)
class Topology:
    """The arguments of `Engine.set_topology`.

    Attributes:
        endpoints: Host and port pairs. An empty host means the address that the client connected to, and None
            means an unknown endpoint.
        importing: A :func:`~pycluster.cluster.slots.to_bitmap` of the slots that are being imported
            atomically. None if the shard's slots are unknown or the shard serves a plain port.
        open_slots: The slots that a tool is migrating key by key, each with the index of the other endpoint
            and whether the slot is being imported.
        primaries: The addresses at which this node reaches the primaries that own slots, ordered by their
            first slot. They may differ from the addresses that are advertised to clients.
    """

    slot_owners: bytes
    endpoints: tuple[tuple[str | None, int], ...]
    mine: int | None
    replica: bool
    down_reason: str | None
    importing: bytes | None = None
    open_slots: tuple[tuple[int, int, bool], ...] = ()
    primaries: tuple[tuple[str, int], ...] = ()


def no_primary_reason(me: NodeRecord) -> str:
    """Return the CLUSTERDOWN message for a shard that has no primary."""
    return (
        f"The cluster is down: this shard is waiting for {me.waits_for}"
        if me.waits_for
        else NO_PRIMARY_YET_ERROR
    )


EMPTY_TOPOLOGY = Topology(
    slot_owners=NO_OWNER.to_bytes(2, "little") * SLOT_COUNT,
    endpoints=(),
    mine=None,
    replica=False,
    down_reason=NO_VIEW_YET_ERROR,
)
"""The topology of a node that has not received a view yet. It owns no slots."""


def build_topology(
    view: ClusterView,
    node_id: NodeId,
    *,
    require_full_coverage: bool = False,
    endpoint_type: EndpointType = EndpointType.IP,
) -> Topology:
    """Build the topology for one node.

    A slot stays assigned to its primary while that primary is down. Clients are redirected there and retry
    until the shard recovers, which takes well under a second after a crash. The other slots are still served,
    unless `require_full_coverage` is set (Redis's `cluster-require-full-coverage yes`). In that case no node
    serves requests until every slot is covered.

    Args:
        view: The node's view.
        node_id: The node to build the topology for.
        require_full_coverage: Whether an uncovered slot stops the whole cluster.
        endpoint_type: The kind of address used in redirects.
    """
    owners = array("H", [NO_OWNER]) * SLOT_COUNT
    for index, owner in enumerate(view.slot_owners):
        for slots in owner.slots:
            owners[slots.start : slots.end + 1] = array("H", [index]) * len(slots)
    me = view.get(node_id)
    primary = None if me is None else view.primary_of(me)
    others = {} if primary is None else _migration_peers(view, primary)
    endpoint_nodes = {each.node_id: each for each in (*view.slot_owners, *others.values())}
    indexes = {each: index for index, each in enumerate(endpoint_nodes)}
    return Topology(
        slot_owners=_to_little_endian_bytes(owners),
        endpoints=tuple(
            (endpoint(each, endpoint_type), advertised_port(each)) for each in endpoint_nodes.values()
        ),
        mine=_own_shard_index(view, me),
        replica=me is not None and me.role is Role.REPLICA,
        down_reason=_down_reason(view, require_full_coverage),
        importing=_importing_slots_bitmap(primary),
        open_slots=tuple(
            (opened.slot, indexes[other.node_id], opened.is_import) for opened, other in others.items()
        ),
        primaries=tuple((reachable_host(each), each.port) for each in view.slot_owners),
    )


def _importing_slots_bitmap(primary: NodeRecord | None) -> bytes | None:
    if primary is None or primary.plain_port:
        return None
    return to_bitmap(slots for each in primary.imports for slots in each.slots)


def _migration_peers(view: ClusterView, primary: NodeRecord) -> dict[OpenSlot, NodeRecord]:
    """Return the current primary at the other end of each open slot. The node originally named may have been
    demoted.
    """
    found: dict[OpenSlot, NodeRecord] = {}
    for opened in primary.open_slots:
        other = view.get(opened.peer_id)
        if other is not None and (other := view.primary_of(other)) is not None:
            found[opened] = other
    return found


def endpoint(record: NodeRecord, endpoint_type: EndpointType) -> str | None:
    """Return the host for client redirects, as described in :class:`Topology`; `?` for a missing hostname."""
    match endpoint_type:
        case EndpointType.IP:
            return advertised_ip(record)
        case EndpointType.HOSTNAME:
            return record.announced.hostname or "?"
        case EndpointType.UNKNOWN:
            return None


def advertised_ip(record: NodeRecord) -> str:
    """Return the IP address advertised to clients. Empty means the address that the client connected to."""
    return record.announced.ip or _bound_host(record)


def advertised_port(record: NodeRecord) -> int:
    """Return the port advertised to clients."""
    return record.announced.port or record.port


def reachable_host(record: NodeRecord) -> str:
    """Return the address at which a node is reached from its own host: loopback if it binds a wildcard
    address.
    """
    return _bound_host(record) or ("::1" if record.host == "::" else "127.0.0.1")


def _bound_host(record: NodeRecord) -> str:
    return "" if record.host in WILDCARD_HOSTS else record.host


def _own_shard_index(view: ClusterView, me: NodeRecord | None) -> int | None:
    primary = None if me is None else view.primary_of(me)
    if primary is None or not primary.slots:
        return None
    return view.slot_owners.index(primary)


def _down_reason(view: ClusterView, require_full_coverage: bool) -> str | None:
    if require_full_coverage and not view.has_full_coverage:
        return SLOTS_NOT_COVERED_ERROR
    return None


def _to_little_endian_bytes(numbers: array[int]) -> bytes:
    if array("H", [1]).tobytes() != b"\x01\x00":
        numbers.byteswap()
    return numbers.tobytes()
