"""The client's cached slot table, which maps slots to nodes, and its refresh policy."""

import random
from collections.abc import Callable, Iterable
from typing import Any

import attrs
from attrs.validators import in_

from pycluster.client.address import UNKNOWN_HOST, Address
from pycluster.client.options import ReadFrom
from pycluster.client.protocol import accelerator
from pycluster.client.slots import SLOT_COUNT
from pycluster.runtime.backoff import backoff_delay


@attrs.frozen
class Shard:
    """A primary and its replicas. ``nearby`` lists those of these nodes that are in the caller's zone."""

    primary: Address
    replicas: tuple[Address, ...] = ()
    nearby: tuple[Address, ...] = ()


@attrs.frozen
class SlotRange:
    """The slots from ``start`` to ``end``, inclusive, as reported by ``CLUSTER SLOTS``.

    ``shard`` is None if the slots are served but the server does not know the primary's address.
    """

    start: int = attrs.field(validator=in_(range(SLOT_COUNT)))
    end: int = attrs.field(validator=in_(range(SLOT_COUNT)))
    shard: Shard | None


def parse_cluster_slots(reply: Any, *, source: Address, zone: str | None = None) -> tuple[SlotRange, ...]:
    """Parse a ``CLUSTER SLOTS`` reply whose strings are bytes.

    Args:
        reply: One list per range, holding its start, end, primary and replicas. Each node is a list that
            starts with its host and port.
        source: The node that replied. Its host replaces any null or empty host in the reply. The host ``?``
            marks a node whose address is unknown.
        zone: The caller's zone.

    Raises:
        ValueError: The reply is malformed.

    Source: Redis documentation of CLUSTER SLOTS, on the preferred endpoint.
    """

    def address(node: Any) -> Address | None:
        host, port = (node[0] or b"").decode(), int(node[1])
        return None if host == UNKNOWN_HOST else Address(host or source.host, port)

    try:
        shards: dict[Shard, Shard] = {}  # share one object among all ranges of a shard
        ranges = []
        for start, end, primary, *replicas in reply:
            replica_addresses = tuple(node for node in map(address, replicas) if node is not None)
            primary_address = address(primary)
            in_zone = [node for node in (primary, *replicas) if _zone_of(node) == zone] if zone else []
            nearby = tuple(node for node in map(address, in_zone) if node is not None)
            shard = None if primary_address is None else Shard(primary_address, replica_addresses, nearby)
            ranges.append(SlotRange(int(start), int(end), shard and shards.setdefault(shard, shard)))
    except (TypeError, ValueError, IndexError, AttributeError, UnicodeDecodeError) as exc:
        raise ValueError(f"malformed CLUSTER SLOTS reply: {exc}") from exc
    return tuple(ranges)


def _zone_of(node: Any) -> str:
    """Return the zone in the metadata of a ``CLUSTER SLOTS`` node, which RESP2 sends as a flat list."""
    metadata = node[3] if len(node) > 3 else {}
    if isinstance(metadata, list):
        metadata = dict(zip(metadata[::2], metadata[1::2], strict=True))
    zone: str = metadata.get(b"availability-zone", b"").decode()
    return zone


def served_slot_count(ranges: Iterable[SlotRange]) -> int:
    """Return the number of slots that have a known node in ``ranges``."""
    served = bytearray(SLOT_COUNT)
    for slot_range in ranges:
        if slot_range.shard is not None:
            served[slot_range.start : slot_range.end + 1] = b"\1" * (slot_range.end + 1 - slot_range.start)
    return served.count(1)


@attrs.define
class SlotCache:
    """The slot table. A lookup is one list index, and threads may read while another replaces the table.

    Attributes:
        loaded: Whether the table has been loaded at least once.
        sharded: False for a standalone server, which accepts any combination of keys in one command.
        shards: The shard of each slot, or None if no known node serves it.
    """

    loaded: bool = False
    sharded: bool = True
    shards: list[Shard | None] = attrs.field(factory=lambda: [None] * SLOT_COUNT, init=False)
    _by_primary: dict[Address, Shard] = attrs.field(factory=dict, init=False)
    _first_slots: dict[Address, int] = attrs.field(factory=dict, init=False)
    """The first slot of each primary when the table was loaded."""
    _shard_nodes: dict[Address, frozenset[Address]] = attrs.field(factory=dict, init=False)

    def replace(self, ranges: Iterable[SlotRange]) -> None:
        """Replace the table. Ranges whose node has an unknown address keep their previous entries."""
        shards: list[Shard | None] = [None] * SLOT_COUNT
        by_primary: dict[Address, Shard] = {}
        first_slots: dict[Address, int] = {}
        for slot_range in ranges:
            if slot_range.shard is None:
                previous = self.shards[slot_range.start : slot_range.end + 1]
                shards[slot_range.start : slot_range.end + 1] = previous
                by_primary |= {shard.primary: shard for shard in previous if shard is not None}
            else:
                shards[slot_range.start : slot_range.end + 1] = [slot_range.shard] * (
                    slot_range.end + 1 - slot_range.start
                )
                primary = slot_range.shard.primary
                by_primary[primary] = slot_range.shard
                first_slots[primary] = min(slot_range.start, first_slots.get(primary, SLOT_COUNT))
        self._first_slots = first_slots
        members = [frozenset((shard.primary, *shard.replicas)) for shard in by_primary.values()]
        self._shard_nodes = {node: nodes for nodes in reversed(members) for node in nodes}
        self.shards, self._by_primary, self.sharded, self.loaded = shards, by_primary, True, True

    def replace_with_standalone(self, address: Address) -> None:
        """Assign all slots to one standalone server."""
        shard = Shard(address)
        self.shards, self._by_primary, self.sharded = [shard] * SLOT_COUNT, {address: shard}, False
        self._shard_nodes, self.loaded = {}, True

    def apply_moved(self, slot: int, primary: Address) -> None:
        """Apply a MOVED redirect to one slot. Other slots are unchanged until the next refresh."""
        shard = self._by_primary.get(primary)
        if shard is None:
            shard = Shard(primary)
            # Copy the dict, because another thread may be iterating over the old one.
            self._by_primary = {**self._by_primary, primary: shard}
        self.shards[slot] = shard

    def primary(self, slot: int) -> Address | None:
        """Return the primary of a slot, or None if no known node serves it."""
        shard = self.shards[slot]
        return None if shard is None else shard.primary

    def shard_nodes(self, node: Address) -> frozenset[Address]:
        """Return ``node`` and the other known nodes of its shard."""
        return self._shard_nodes.get(node) or frozenset((node,))

    def any_slot_of(self, primary: Address) -> int | None:
        """Return one slot that ``primary`` serves, or None if it serves none."""
        if self.primary(first := self._first_slots.get(primary, 0)) == primary:
            return first
        return next((slot for slot in range(SLOT_COUNT) if self.primary(slot) == primary), None)

    def group_by_primary(self, commands: accelerator.PackedCommands) -> dict[Address | None, list[int]]:
        """Group the commands' positions by primary, or under None if there is no slot or known node."""
        return commands.group_by_primary(self.shards)

    def failover_candidate(self, slot: int, failed_primary: Address, rng: random.Random) -> Address | None:
        """Pick a random replica that may have been promoted to replace the failed primary ``failed_primary``.

        Returns None if ``failed_primary`` is not the slot's primary or has no replicas.
        """
        shard = self.shards[slot]
        if shard is None or shard.primary != failed_primary or not shard.replicas:
            return None
        return rng.choice(shard.replicas)

    def pick_read_node(self, slot: int, read_from: ReadFrom, rng: random.Random) -> Address | None:
        """Pick a node to read a slot from, or return None if no known node serves it."""
        shard = self.shards[slot]
        if shard is None:
            return None
        if read_from is ReadFrom.PRIMARY or not shard.replicas:
            return shard.primary
        if shard.nearby:
            allowed = [node for node in shard.nearby if read_from is ReadFrom.ANY or node != shard.primary]
            if allowed:
                return rng.choice(allowed)
        return rng.choice(
            shard.replicas if read_from is ReadFrom.REPLICA else (shard.primary, *shard.replicas)
        )

    def primaries(self) -> tuple[Address, ...]:
        """Return all primaries that own slots, ordered by their first slot."""
        return tuple(self._by_primary)

    def track_primaries(self) -> Callable[[Address], Address]:
        """Return a function that maps a current primary to the node that later replaces it, if any."""
        primaries, shards = self._by_primary, self.shards.copy()

        def current_primary(primary: Address) -> Address:
            if primary in self._by_primary:
                return primary
            owners = {
                new.primary
                for old, new in zip(shards, self.shards, strict=True)
                if old is not None and old.primary == primary and new is not None
            }
            # An earlier primary receives the command anyway, so it must not get a second copy.
            return next(iter(owners)) if len(owners) == 1 and owners.isdisjoint(primaries) else primary

        return current_primary

    def layout(self) -> list[Address | None]:
        """Return the primary of every slot."""
        return [None if shard is None else shard.primary for shard in self.shards]

    def replicas(self) -> tuple[Address, ...]:
        """Return all replicas, grouped by shard."""
        return tuple(dict.fromkeys(node for shard in self._by_primary.values() for node in shard.replicas))


REFRESH_INTERVAL_MS = 200
"""The minimum interval between refreshes of the slot table."""
REFRESH_BACKOFF_MS_MAX = 3_200
"""The maximum refresh interval. The interval doubles after each failed refresh, up to this limit."""
REFRESH_KNOWN_NODES_MAX = 4
"""The maximum number of known nodes that one refresh queries before it tries the seeds."""
REFRESH_SEEDS_MAX = 16
"""The maximum number of seeds that one refresh queries."""
REFRESH_EXTRA_QUERIES_MAX = 3
"""The maximum number of additional nodes that one refresh queries after receiving an incomplete table."""


@attrs.define
class RefreshPolicy:
    """Rate-limits on-demand refreshes of the slot table.

    A slot migration causes bursts of redirects. Each redirect only requests a refresh, and at most one
    refresh runs per interval.

    Attributes:
        unresponsive: The nodes on which a command has timed out since the last refresh. Other nodes may know
            of a failover, so the table is refreshed before the next command is sent to an unresponsive node.
        is_failing: Whether the last refresh failed to get a table from any node.
    """

    unresponsive: frozenset[Address] = attrs.field(default=frozenset(), init=False)
    is_failing: bool = attrs.field(default=False, init=False)
    _requested: bool = attrs.field(default=False, init=False)
    _preferred: Address | None = attrs.field(default=None, init=False)
    _failures: int = attrs.field(default=0, init=False)
    _next_ms: int | None = attrs.field(default=None, init=False)

    def request(self, preferred: Address | None = None, *, unresponsive: Address | None = None) -> None:
        """Request a refresh.

        ``preferred`` is a node that probably has a newer table, and ``unresponsive`` is a node that timed
        out.
        """
        self._requested = True
        if unresponsive is not None:
            self.unresponsive |= {unresponsive}
        self._preferred = preferred or self._preferred

    def request_before_use(self, node: Address | None) -> None:
        """Request a refresh before the next command to ``node``, regardless of the interval."""
        self.request(unresponsive=node)
        self._next_ms = None

    def is_due(self, now_ms: int) -> bool:
        """Return whether a refresh was requested and the interval since the last one has elapsed."""
        return self._requested and (self._next_ms is None or now_ms >= self._next_ms)

    def finish(self, *, succeeded: bool, now_ms: int) -> None:
        """Record the outcome of a refresh. After a failure, the request stays pending and the interval
        doubles.
        """
        self._requested = self.is_failing = not succeeded
        if succeeded:
            self.unresponsive = frozenset()
        self._failures = 0 if succeeded else self._failures + 1
        self._next_ms = now_ms + backoff_delay(REFRESH_INTERVAL_MS, REFRESH_BACKOFF_MS_MAX, self._failures)

    def candidates(
        self, known: Iterable[Address], seeds: Iterable[Address], rng: random.Random
    ) -> list[Address]:
        """Return the nodes to query, best first.

        The order is the preferred node, a few random known nodes, a few seeds, and finally unresponsive
        nodes. After every other failed refresh the seeds come first: if the cluster has moved behind its DNS
        name, the known nodes would use up the time of every refresh.
        """
        shuffled = sorted(set(known))
        rng.shuffle(shuffled)
        shuffled.sort(key=self.unresponsive.__contains__)
        first = [] if self._preferred is None else [self._preferred]
        self._preferred = None
        nodes, seeds = [*first, *shuffled[:REFRESH_KNOWN_NODES_MAX]], list(seeds)[:REFRESH_SEEDS_MAX]
        order = dict.fromkeys(seeds + nodes if self._failures % 2 else nodes + seeds)
        return sorted(order, key=self.unresponsive.__contains__)
