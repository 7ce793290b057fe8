"""A node's parsed replies, and the properties derived from them. No I/O."""

import re
from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import NamedTuple

import attrs

from pycluster.supervisor.monitoring.node_problems import NodeProblems, find_problems, parse_pairs

_DB_FIELD_PATTERN = re.compile(r"db([0-9]+)(?:_commands)?")
_KEY_COUNT_PATTERN = re.compile(r"keys=([0-9]{1,20})(?:,|$)")


@attrs.frozen(kw_only=True)
class ClusterNodesEntry:
    """One line of CLUSTER NODES. A replica behind a plain port knows only its primary's port.

    `address` is the `host:port` advertised to clients. `is_connected` is False if the node's link is
    disconnected, so that its health is unknown.
    """

    node_id: str
    role: str
    primary_id: str | None = None
    slots: tuple[tuple[int, int], ...] = ()
    flags: frozenset[str]
    primary_port: int = 0
    address: str = ""
    is_connected: bool = True


class Histogram(NamedTuple):
    """The latency histogram of one command.

    `buckets` holds ascending pairs of an upper bound in microseconds and the cumulative call count. Empty
    buckets are omitted.
    """

    calls: int
    buckets: tuple[tuple[int, int], ...]


class LatencySpike(NamedTuple):
    """The time and duration of an event's latest latency spike, from LATENCY LATEST."""

    event: str
    unix_s: int
    ms: int


class DatabaseState(NamedTuple):
    """One database's counters: keys, keys with an expiry, and commands since the process started."""

    keys_count: int = 0
    expires_count: int = 0
    commands_count: int = 0


@attrs.frozen(kw_only=True)
class NodeInfo:
    """A node's parsed replies. An attribute is empty if the query did not include its command.

    Attributes:
        info: The fields of INFO.
        cluster: The fields of CLUSTER INFO; empty for a node behind a plain port.
        roles: All nodes that the node knows, by id.
        limits: The settings that define limits for the measured values.
        last_slow: The id and the duration in microseconds of the newest slow log entry.
    """

    info: Mapping[str, str]
    cluster: Mapping[str, str] = attrs.field(factory=dict)
    roles: Mapping[str, ClusterNodesEntry] = attrs.field(factory=dict)
    histograms: Mapping[str, Histogram] = attrs.field(factory=dict)
    spikes: Sequence[LatencySpike] = ()
    limits: Mapping[str, str] = attrs.field(factory=dict)
    log_lengths: Mapping[str, int] = attrs.field(factory=dict)
    last_slow: tuple[int, int] = (0, 0)

    def number(self, field: str) -> int:
        """Return an integer field of INFO or CLUSTER INFO, or 0 if it is missing, malformed or negative."""
        text = self.info.get(field) or self.cluster.get(field, "")
        return int(text) if text.isdecimal() and len(text) <= 20 else 0

    @property
    def counted_bytes(self) -> int:
        """The memory that counts towards `maxmemory`."""
        return max(self.number("used_memory") - self.number("mem_not_counted_for_evict"), 0)

    @property
    def smallest_node(self) -> str:
        """The address of the node whose `maxmemory` limits the shard; empty if all limits are equal."""
        return self.info.get("maxmemory_node", "")

    @property
    def is_limited_by_peer(self) -> bool:
        """Whether another node of the shard has a smaller `maxmemory` than this one."""
        return "maxmemory_configured" in self.info

    @property
    def allowance_bytes(self) -> int:
        """The memory above `maxmemory` that the node grants its compressed data."""
        return self.number("value_compression_allowance_bytes")

    @property
    def compresses(self) -> bool:
        """Whether `value-compression` is on."""
        return self.info.get("value_compression") == "yes"

    @property
    def myself(self) -> str:
        """The node's own id; empty if `roles` does not list the node."""
        return next((role.node_id for role in self.roles.values() if "myself" in role.flags), "")

    @property
    def role(self) -> str:
        """`primary` or `replica`."""
        return "replica" if self.info.get("role") == "slave" else "primary"

    @property
    def link(self) -> str | None:
        """A replica's link to its primary: `up`, `sync` during a full sync, or `down`. None for a primary."""
        if self.role == "primary":
            return None
        return (
            "sync" if self.number("master_sync_in_progress") else self.info.get("master_link_status", "down")
        )

    @property
    def offset(self) -> int:
        """The replication offset in bytes."""
        return self.number("master_repl_offset")

    def lag_behind(self, primary: NodeInfo) -> int:
        """Return the replication lag in bytes."""
        # The two offsets were sampled at different times, so the difference may be negative.
        return max(primary.offset - self.offset, 0)

    @property
    def state_ok(self) -> bool:
        """Whether the node considers the cluster, or its shard behind a plain port, available."""
        if self.cluster:
            return self.cluster.get("cluster_state") == "ok"
        # A replica without a primary has not received its role yet.
        return self.role == "primary" or self.number("master_port") > 0

    @property
    def is_loading(self) -> bool:
        """Whether the node is loading its files, which may take long."""
        return self.info.get("loading") == "1"

    @property
    def is_saving(self) -> bool:
        """Whether the node is writing a snapshot or rewriting its AOF."""
        return bool(self.number("rdb_bgsave_in_progress") or self.number("aof_rewrite_in_progress"))

    @property
    def awaits_replicas(self) -> bool:
        """Whether the node is waiting for its replicas before a shutdown or switchover."""
        is_stopping = self.info.get("shutdown_in_milliseconds", "0") != "0"
        return is_stopping or self.info.get("master_failover_state") == "waiting-for-sync"

    @property
    def keys_count(self) -> int:
        """The number of keys in all databases; a malformed field counts as 0."""
        databases = (value for name, value in self.info.items() if _DB_FIELD_PATTERN.fullmatch(name))
        return sum(int(found[1]) for value in databases if (found := _KEY_COUNT_PATTERN.match(value)))

    @cached_property
    def databases(self) -> dict[int, DatabaseState]:
        """The counters of the databases in use, by number. Raises `ValueError` for a malformed field."""
        numbers = {int(found[1]) for found in map(_DB_FIELD_PATTERN.fullmatch, self.info) if found}
        counts = {number: parse_pairs(self.info.get(f"db{number}", "")) for number in sorted(numbers)}
        return {
            number: DatabaseState(
                int(each.get("keys", "0")), int(each.get("expires", "0")), self.number(f"db{number}_commands")
            )
            for number, each in counts.items()
        }

    @cached_property
    def problems(self) -> NodeProblems:
        """The node's problems. Raises one of `PARSE_ERRORS` for a malformed field."""
        return find_problems(self.info)
