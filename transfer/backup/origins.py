"""Who has the data that is backed up: owners of slots, replicas that count, functions, users, settings."""

import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import attrs

from pycluster.client import Address, Cluster, ClusterError, ResponseError
from pycluster.client.address import UNKNOWN_HOST
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Operation, Part, Request, Topology
from pycluster.cluster.slots import SLOT_COUNT, SlotRange, bits_of, ranges_of
from pycluster.runtime import clock
from pycluster.supervisor.report.node_replies import info_fields
from pycluster.transfer.backup.coverage import Look, Traffic
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position, Verifier, online_replicas
from pycluster.transfer.holding import Holding, Peer

REPLICA_WAIT_MS = 1_000
"""How long a replica may take to have what its primary had when it was asked."""
LOOK_S = 0.01
KEYS_COMPARED_MAX = 1_000
"""If a node imports more keys of a slot than these, they are not taken for copies of its owner's."""
ALL_SLOTS = (1 << SLOT_COUNT) - 1
"""As bits; what a server without slots has, too."""
SETTINGS = (
    "maxmemory",
    "maxmemory-policy",
    "appendonly",
    "appendfsync",
    "save",
    "notify-keyspace-events",
)
"""What is kept of the settings of servers that no directory tells of."""


@attrs.frozen
class Origin:
    """A cluster, or a server without slots, and the plain port that it is behind, if it is.

    A server without slots counts as the owner of all. Who asks raises ClusterError or SourceError.
    """

    client: Cluster[bytes]
    verifier: Verifier
    plain_port: int = 0
    has_slots: bool = False

    def owners(self) -> dict[Address, int]:
        """Primaries and their slots as bits, according to a node that is not cut off from the majority."""
        self.verifier.check_quorum(self.client.primaries[0])
        return slot_owners(self.client) if self.has_slots else {self.client.primaries[0]: ALL_SLOTS}

    def look_before(self, primary: Address) -> Look:
        """A primary at the beginning of a time: whatever moves after its slots were seen is counted later."""
        traffic = self.traffic(primary)
        return Look(self._holding(primary), traffic)

    def look_after(self, primary: Address) -> Look:
        """The same at the end: whatever has moved before its slots were seen is counted."""
        return Look(self._holding(primary), self.traffic(primary))

    def traffic(self, primary: Address) -> Traffic:
        """How often keys have left a primary one by one, and come."""
        if not self.has_slots:
            return Traffic()
        return Traffic.of(info(self.client, primary, "commandstats", "server"))

    def strays(self, owner: Address, holding: Holding, slots: int) -> dict[Peer, int]:
        """Of slots that are not open at their owner, those with keys that only an importing node has.

        The owner does not know of such a node, so all primaries are asked.
        """
        found: dict[Peer, int] = {}
        for peer in holding.primaries if slots else ():
            if peer.address is None:
                continue
            try:
                arriving = slots & self._holding(peer.address).arriving
            except ClusterError:
                # Nothing says that it has keys of these slots, and it may have none at all.
                continue
            for slot, count in keys_by_slot(self.client, peer.address, arriving).items() if arriving else ():
                if count > KEYS_COMPARED_MAX or (count and self._lacks_keys(owner, peer.address, slot)):
                    found[peer] = found.get(peer, 0) | 1 << slot
        return found

    def file_stem(self, slots: int) -> str:
        """What the dump of these slots is called, without its suffix."""
        if not self.has_slots:
            return f"port-{self.plain_port}" if self.plain_port else "server"
        ranges = ranges_of(slots)
        return f"slots-{ranges[0].start}-{ranges[-1].end}"

    def _lacks_keys(self, owner: Address, other: Address, slot: int) -> bool:
        keys = self.client.execute("CLUSTER", "GETKEYSINSLOT", slot, KEYS_COMPARED_MAX, node=other)
        return bool(keys) and int(self.client.execute("EXISTS", *keys, node=owner)) < len(keys)

    def _holding(self, primary: Address) -> Holding:
        """A primary is the first to know when a slot has left it, and only it says which are open."""
        if not self.has_slots:
            return Holding(slots=ALL_SLOTS)
        return Holding.parse(self.client.execute("CLUSTER", "NODES", node=primary), primary)


def info(client: Cluster[bytes], node: Address, *sections: str) -> Mapping[str, str]:
    """The fields of a node's INFO; raises ClusterError."""
    # Servers before Redis 7 take one section at a time.
    texts: list[bytes] = [client.execute("INFO", section, node=node) for section in sections]
    return info_fields(b"".join(texts).decode("utf-8", "replace"))


def slot_owners(client: Cluster[bytes]) -> dict[Address, int]:
    """Each primary's slots as bits, as a node knows them; raises ClusterError."""
    asked = client.primaries[0]
    owners: dict[Address, int] = {}
    for start, end, (host, port, *_), *_replicas in client.execute("CLUSTER", "SLOTS", node=asked):
        name = (host or b"").decode()
        address = Address(asked.host if name in ("", UNKNOWN_HOST) else name, port)
        owners[address] = owners.get(address, 0) | bits_of([SlotRange(start, end)])
    return owners


def whole_copies(client: Cluster[bytes], source: Address, position: Position) -> Iterator[Address]:
    """Yield the nodes that have reached `position`; raises `ClusterError`.

    One replica of `source` comes first, to spare the primary's clients the work, then `source` itself.
    """
    facts = info(client, source, "replication")
    deadline_ms = clock.monotonic_ms() + REPLICA_WAIT_MS
    for _offset, address in sorted(online_replicas(facts, source), reverse=True):
        try:
            has_reached = _wait_for(client, address, position, deadline_ms)
        except ClusterError:
            # It may be out of reach from here, or have ended.
            continue
        if has_reached:
            yield address
            break
    deadline_ms = clock.monotonic_ms() + REPLICA_WAIT_MS
    if facts.get("role") == "master" or _wait_for(client, source, position, deadline_ms):
        yield source


def _wait_for(client: Cluster[bytes], replica: Address, position: Position, deadline_ms: int) -> bool:
    """Wait until a replica has reached `position`; returns False if the deadline passes first."""
    while True:
        facts = info(client, replica, "replication")
        if facts.get("master_link_status") == "up" and Position.of(facts).includes(position):
            return True
        if clock.monotonic_ms() > deadline_ms:
            return False
        time.sleep(LOOK_S)


def keys_by_database(facts: Mapping[str, str]) -> dict[int, int]:
    """How many keys a node has in each database that has any, from INFO keyspace."""
    return {
        int(name[2:]): int(text.partition(",")[0].removeprefix("keys="))
        for name, text in facts.items()
        if name.startswith("db") and name[2:].isdecimal()
    }


@attrs.frozen(eq=False)
class _SlotSizes(Operation[list[int]]):
    """How many keys a node has in each of these slots."""

    node: Address
    slots: Sequence[int]

    def parts(self, topology: Topology) -> list[Part]:
        return [
            Part(Request(("CLUSTER", "COUNTKEYSINSLOT", slot), None, Access.READ), self.node)
            for slot in self.slots
        ]

    def merge(self, parts: Sequence[Part], replies: Sequence[Any]) -> list[int]:
        return list(map(int, replies))


def keys_by_slot(client: Cluster[bytes], primary: Address, slots: int) -> dict[int, int]:
    """How many keys a primary has in each of these slots, which are bits; raises ClusterError."""
    wanted = [slot for slot in range(SLOT_COUNT) if slots >> slot & 1]
    return dict(zip(wanted, client.run(_SlotSizes(primary, wanted)), strict=True))


def functions_of(client: Cluster[bytes]) -> dict[str, str]:
    """The code of libraries by their names; raises SourceError, ClusterError."""
    try:
        libraries = client.execute("FUNCTION", "LIST", "WITHCODE", node=client.primaries[0])
    except ResponseError as exc:
        if "unknown command" in exc.message.lower():
            # Servers before Redis 7 have no functions.
            return {}
        raise SourceError(f"the functions cannot be read: {exc}") from exc
    found = (_pairs(library) for library in libraries)
    return {_text(each[b"library_name"]): _text(each[b"library_code"]) for each in found}


def users_of(client: Cluster[bytes]) -> tuple[str, ...]:
    """A line for each user; raises SourceError, ClusterError."""
    try:
        return tuple(map(_text, client.execute("ACL", "LIST", node=client.primaries[0])))
    except ResponseError as exc:
        raise SourceError(f"the users cannot be read: {exc}") from exc


def settings_of(client: Cluster[bytes]) -> dict[str, str]:
    """Settings that matter to the data, as far as the server tells them; raises ClusterError."""
    settings: dict[str, str] = {}
    for name in SETTINGS:
        try:
            reply = client.execute("CONFIG", "GET", name, node=client.primaries[0])
        except ResponseError:
            # A provider's server may keep them to itself.
            continue
        settings |= {_text(key): _text(value) for key, value in _pairs(reply).items()}
    return settings


def _pairs(reply: Any) -> dict[bytes, Any]:
    """A map, which older servers send as a list."""
    return reply if isinstance(reply, dict) else dict(zip(reply[::2], reply[1::2], strict=True))


def _text(value: bytes) -> str:
    return value.decode("utf-8", "surrogateescape")
