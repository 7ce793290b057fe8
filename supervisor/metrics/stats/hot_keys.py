"""Merges the hottest and largest keys of all nodes into one list. No I/O."""

from base64 import b64encode
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import attrs

from pycluster.cluster.view import Role
from pycluster.supervisor.metrics.polled_keys import POLLED_KEYS
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict
from pycluster.supervisor.monitoring.report.key_names import format_key
from pycluster.supervisor.monitoring.sample import Sample


@attrs.frozen(kw_only=True)
class HotKey:
    """A key with its access rates and size.

    `name` is decoded with `surrogateescape`. `size_bytes` is 0 if the key does not exist.
    """

    name: str
    db: int
    slot: int
    reads_per_s: int
    writes_per_s: int
    size_bytes: int


def hot_keys_query(lists: Sequence[str], count: int) -> Query[tuple[HotKey, ...]]:
    """Build a query for the top `count` keys of each of `lists`: `READS`, `WRITES` or `MEMORY`."""
    commands = [("HOTKEYS", "TOP", each, "COUNT", str(count)) for each in lists]
    return Query(commands, lambda replies: parse_hot_keys(replies.values()), "surrogateescape")


def parse_hot_keys(replies: Iterable[object]) -> tuple[HotKey, ...]:
    """Return the keys without duplicates. Raise `ProbeError` if the node returned an error."""
    found: dict[tuple[object, object], HotKey] = {}
    for reply in replies:
        if not isinstance(reply, list):
            raise ProbeError(str(reply))
        for entry in reply:
            fields: dict[str, Any] = reply_to_dict(entry)
            if fields["key"] in POLLED_KEYS and not fields["bytes"]:
                continue
            found[fields["db"], fields["key"]] = HotKey(
                name=fields["key"],
                db=fields["db"],
                slot=fields["slot"],
                reads_per_s=fields["reads-per-second"],
                writes_per_s=fields["writes-per-second"],
                size_bytes=fields["bytes"],
            )
    return tuple(found.values())


@attrs.frozen(kw_only=True)
class ClusterKey:
    """A key with its statistics summed over all nodes of its shard.

    `owner` is the shard's primary. `plain_port` is the shard's plain port, or 0.
    """

    key: HotKey
    owner: str
    plain_port: int = 0

    def to_plain(self) -> dict[str, Any]:
        """Convert to JSON fields. A name that is not UTF-8 is escaped in `key` and given exactly in
        `key_base64`.
        """
        fields = attrs.asdict(self.key)
        name = fields.pop("name")
        raw = name.encode(errors="surrogateescape")
        try:
            named = {"key": raw.decode()}
        except UnicodeDecodeError:
            named = {"key": format_key(name), "key_base64": b64encode(raw).decode()}
        return {**named, **fields, "owner": self.owner, "plain_port": self.plain_port}


def merge_hot_keys(
    sample: Sample[Any], keys: Mapping[str, Sequence[HotKey]], *, by_size: bool
) -> list[ClusterKey]:
    """Merge the `keys` of the sample's nodes (by node id), sorted by descending access rate or size."""
    primaries: dict[str, str] = {}
    found: dict[tuple[str, int, str], ClusterKey] = {}
    for answer in sample.nodes:
        plan, record = answer.plan, sample.records.get(answer.plan.node_id)
        shard = sample.shard_of(plan)
        if (record.role is Role.PRIMARY if record else plan.replica_of is None) or shard not in primaries:
            primaries[shard] = sample.names[plan.node_id]
        for key in keys.get(plan.node_id, ()):
            key_id = shard, key.db, key.name
            # Replicas also serve reads, so a key may be reported by several nodes.
            before = found[key_id].key if key_id in found else None
            merged = key if before is None else _merge(before, key)
            found[key_id] = ClusterKey(key=merged, owner="", plain_port=plan.plain_port)
    owned = [attrs.evolve(each, owner=primaries[shard]) for (shard, *_), each in found.items()]

    def sort_key(each: ClusterKey) -> tuple[int, str]:
        key = each.key
        return -(key.size_bytes if by_size else key.reads_per_s + key.writes_per_s), key.name

    return sorted(owned, key=sort_key)


def _merge(one: HotKey, other: HotKey) -> HotKey:
    """Combine the statistics that two nodes of a shard report for the same key."""
    return attrs.evolve(
        one,
        reads_per_s=one.reads_per_s + other.reads_per_s,
        writes_per_s=one.writes_per_s + other.writes_per_s,
        size_bytes=max(one.size_bytes, other.size_bytes),
    )
