"""Hypothesis strategies for the cluster's records and messages, derived from their type annotations."""

import enum
import types
import typing
from collections.abc import Mapping
from typing import Any

import attrs
from hypothesis import strategies as st
from unit.cluster.plans import planned_cluster_map

from pycluster.bus.peers import handshake as peer_handshake
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.delta import MapDelta, compute_delta
from pycluster.cluster.messages import incarnations as run_messages
from pycluster.cluster.messages import local as messages
from pycluster.cluster.messages import membership as member_requests
from pycluster.cluster.messages import peers as peer_messages
from pycluster.cluster.messages import requests
from pycluster.cluster.slots import SLOT_COUNT, SlotRange, compress_to_ranges
from pycluster.cluster.view import COUNTER_MAX, ClusterView, NodeRecord, Role, SlotImport

hex_ids = st.text("0123456789abcdef", min_size=40, max_size=40)
hosts = st.sampled_from(["", "0.0.0.0", "127.0.0.1", "::1", "cache-1.example.org"])
counters = st.one_of(st.integers(0, 1000), st.integers(0, COUNTER_MAX))
slot_ranges = st.sets(st.integers(0, 60), max_size=20).map(compress_to_ranges)

_BY_NAME: dict[str, st.SearchStrategy[Any]] = {
    "host": hosts,
    "bus_host": hosts,
    "dialed_host": hosts,
    "ip": hosts,
    "hostname": hosts,
    "port": st.integers(0, 65_535),
    "bus_port": st.integers(0, 65_535),
    "plain_port": st.integers(0, 65_535),
    "name": st.text(max_size=20),
    "replica_of": st.none() | hex_ids,
    "slot": st.integers(0, SLOT_COUNT - 1),
    "exit_status": st.none() | st.integers(-64, 255),
    "nonce": st.binary(min_size=peer_handshake.NONCE_BYTES, max_size=peer_handshake.NONCE_BYTES),
    **dict.fromkeys(["node_id", "shard_id", "cluster_id", "host_id", "source", "target", "peer_id"], hex_ids),
}


def records(**fixed: st.SearchStrategy[Any]) -> st.SearchStrategy[NodeRecord]:
    """Generate node records, with the strategies in `fixed` for some fields. A replica owns no slots."""
    defaults = {field.name: for_field(NodeRecord, field.name) for field in attrs.fields(NodeRecord)}
    return st.fixed_dictionaries({**defaults, **fixed}).map(_record)


def _record(fields: dict[str, Any]) -> NodeRecord:
    return NodeRecord(**{**fields, "slots": () if fields["role"] is Role.REPLICA else fields["slots"]})


@st.composite
def views(draw: st.DrawFn) -> ClusterView:
    """Generate views of up to five shards in which no slot has two owners."""
    shard_ids = draw(st.lists(hex_ids, max_size=5, unique=True))
    nodes: list[NodeRecord] = []
    owned: set[int] = set()
    for shard_id in shard_ids:
        slots = set(draw(st.sets(st.integers(0, 100), max_size=10))) - owned
        owned |= slots
        for index in range(draw(st.integers(1, 3))):
            role = Role.REPLICA if index else Role.PRIMARY
            node_slots = () if index else compress_to_ranges(slots)
            record = records(shard_id=st.just(shard_id), role=st.just(role), slots=st.just(node_slots))
            nodes.append(
                draw(record.filter(lambda node: not any(node.node_id == other.node_id for other in nodes)))
            )
    epoch = max((node.config_epoch for node in nodes), default=0)
    return ClusterView(
        cluster_id=draw(hex_ids), version=draw(counters), current_epoch=epoch, nodes=tuple(nodes)
    )


def instances(kind: type[Any]) -> st.SearchStrategy[Any]:
    """Generate valid instances of an attrs class that can occur in messages."""
    if kind is ClusterView:
        return views()
    if kind is NodeRecord:
        return records()
    if kind is SlotImport:
        return st.builds(
            SlotImport,
            import_id=counters,
            pause_version=counters,
            source=hex_ids,
            slots=slot_ranges.filter(bool),
        )
    if kind is run_messages.SaveRequest:
        nodes = st.lists(hex_ids, min_size=1, max_size=3).map(tuple)
        return st.builds(kind, request_id=counters, nodes=nodes)
    if kind is ClusterMap:
        return st.builds(planned_cluster_map, st.sampled_from([2, 6]), st.integers(0, 1))
    if kind is MapDelta:
        return st.builds(compute_delta, instances(ClusterMap), instances(ClusterMap))
    return st.builds(kind, **{field.name: for_field(kind, field.name) for field in attrs.fields(kind)})


def for_field(kind: type[Any], name: str) -> st.SearchStrategy[Any]:
    """Generate valid values of one field."""
    hint = typing.get_type_hints(kind)[name]
    if name == "run_id":
        return hex_ids if hint is str else st.none() | hex_ids
    return _BY_NAME[name] if name in _BY_NAME else _of_type(hint)


def _of_type(hint: Any) -> st.SearchStrategy[Any]:
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if hint is str:
        return st.text(max_size=20)
    if hint is bytes:
        return st.binary(max_size=20)
    if hint is bool:
        return st.booleans()
    if hint is int:
        return counters
    if origin in (typing.Union, types.UnionType):
        return st.one_of(*(st.none() if part is types.NoneType else _of_type(part) for part in arguments))
    if origin is tuple and arguments[0] is SlotRange:
        return slot_ranges
    if origin is tuple:
        return st.lists(_of_type(arguments[0]), max_size=3).map(tuple)
    if origin is Mapping:
        return st.dictionaries(hex_ids, _of_type(arguments[1]), max_size=3)
    if issubclass(hint, enum.Enum):
        return st.sampled_from(hint)
    return instances(hint)


MESSAGE_CLASSES: list[type[Any]] = [
    kind
    for module in (messages, peer_handshake, peer_messages, run_messages, member_requests, requests)
    for kind in vars(module).values()
    if isinstance(kind, type) and messages.is_message_class(kind)
]


def any_message() -> st.SearchStrategy[Any]:
    """Generate messages of any class."""
    return st.sampled_from(MESSAGE_CLASSES).flatmap(instances)
