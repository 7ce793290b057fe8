"""Queries the source of a backup for slot owners, up-to-date replicas, functions, users and settings."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import attrs

from pycluster.client import Address, Cluster, ClusterError, ResponseError
from pycluster.client.address import UNKNOWN_HOST
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Operation, Part, Request, Topology
from pycluster.cluster.slots import SLOT_COUNT, SlotRange, from_bitset, to_bitset
from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT
from pycluster.runtime import clock
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.runtime.polling import poll
from pycluster.runtime.setting_scopes import BACKED_UP_SETTINGS
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.memory import POLICY_SETTING, PROTECT_SETTING
from pycluster.supervisor.configuration.settings import setting_default
from pycluster.transfer.backup.coverage import MigrationCounters, PrimaryState
from pycluster.transfer.databases import database_client
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import FreshnessVerifier, Position
from pycluster.transfer.replies import decode, is_unknown_command, reply_to_dict
from pycluster.transfer.slot_ownership import Peer, SlotOwnership

_SERVER_SETTINGS = (*BACKED_UP_SETTINGS, COMPRESSION_SETTING, PROTECT_SETTING)
REPLICA_WAIT_MS = 1_000
"""How long to wait for a replica to catch up to its primary's position."""
POLL_INTERVAL_S = 0.01
KEYS_COMPARED_MAX = 1_000
"""If a node has imported more keys of a slot than this, the keys count as stray and are not compared with the
owner's keys.
"""
ALL_SLOTS = (1 << SLOT_COUNT) - 1
"""The bitmap of all slots. Also used for a server without slots."""


@attrs.frozen
class BackupSource:
    """The cluster or standalone server being backed up, and its plain port if it has one.

    A standalone server is treated as the owner of all slots. Methods raise ClusterError or SourceError.
    """

    client: Cluster[bytes]
    verifier: FreshnessVerifier
    plain_port: int = 0
    has_slots: bool = False

    def slots_by_primary(self) -> dict[Address, int]:
        """Return each primary's slot bitmap, as reported by a node that is in contact with a quorum."""
        self.verifier.check_quorum(self.client.primaries[0])
        return slot_owners(self.client) if self.has_slots else {self.client.primaries[0]: ALL_SLOTS}

    def state_before_snapshot(self, primary: Address) -> PrimaryState:
        """Observe a primary before a snapshot. Counters are read first, so no later migration is missed."""
        migration_counters = self.migration_counters(primary)
        return PrimaryState(self._ownership(primary), migration_counters)

    def state_after_snapshot(self, primary: Address) -> PrimaryState:
        """Observe a primary after a snapshot has started. Counters are read last, so no earlier migration is
        missed.
        """
        return PrimaryState(self._ownership(primary), self.migration_counters(primary))

    def migration_counters(self, primary: Address) -> MigrationCounters:
        """Return a primary's counts of keys migrated out and in."""
        if not self.has_slots:
            return MigrationCounters()
        return MigrationCounters.from_info(info(self.client, primary, "commandstats", "server"))

    def stray_slots(self, owner: Address, ownership: SlotOwnership, slots: int) -> dict[Peer, int]:
        """Find slots in which an importing node has keys that `owner` lacks, although `owner` is not
        migrating those slots.

        The owner does not know about such a node, so all primaries are queried. Returns slot bitmaps by node.
        """
        found: dict[Peer, int] = {}
        for peer in ownership.primaries if slots else ():
            if peer.address is None:
                continue
            try:
                importing = slots & self._ownership(peer.address).importing
            except ClusterError:
                # Skip an unreachable node: there is no sign that it has keys of these slots, and it may be
                # empty.
                continue
            for slot, count in (
                keys_by_slot(self.client, peer.address, importing).items() if importing else ()
            ):
                if count > KEYS_COMPARED_MAX or (count and self._lacks_keys(owner, peer.address, slot)):
                    found[peer] = found.get(peer, 0) | 1 << slot
        return found

    def file_stem(self, slots: int) -> str:
        """Return the RDB file name for these slots, without its extension."""
        if not self.has_slots:
            return f"port-{self.plain_port}" if self.plain_port else "server"
        ranges = from_bitset(slots)
        return f"slots-{ranges[0].start}-{ranges[-1].end}"

    def _lacks_keys(self, owner: Address, other: Address, slot: int) -> bool:
        for database in keys_by_database(info(self.client, other, "keyspace")):
            with database_client(self.client, database) as client:
                keys = client.execute("CLUSTER", "GETKEYSINSLOT", slot, KEYS_COMPARED_MAX, node=other)
                if keys and int(client.execute("EXISTS", *keys, node=owner)) < len(keys):
                    return True
        return False

    def _ownership(self, primary: Address) -> SlotOwnership:
        """Query the primary itself: it is the first to know that it lost a slot, and only it reports its open
        slots.
        """
        if not self.has_slots:
            return SlotOwnership(slots=ALL_SLOTS)
        return SlotOwnership.parse(self.client.execute("CLUSTER", "NODES", node=primary), primary)


def info(client: Cluster[bytes], node: Address, *sections: str) -> Mapping[str, str]:
    """Return the fields of a node's INFO. Raises ClusterError."""
    # Servers before Redis 7 accept only one section per call.
    texts: list[bytes] = [client.execute("INFO", section, node=node) for section in sections]
    return parse_info_fields(b"".join(texts).decode("utf-8", "replace"))


def slot_owners(client: Cluster[bytes]) -> dict[Address, int]:
    """Return each primary's slot bitmap, from one node's CLUSTER SLOTS. Raises ClusterError."""
    node = client.primaries[0]
    owners: dict[Address, int] = {}
    for start, end, (host, port, *_), *_replicas in client.execute("CLUSTER", "SLOTS", node=node):
        name = (host or b"").decode()
        address = Address(node.host if name in ("", UNKNOWN_HOST) else name, port)
        owners[address] = owners.get(address, 0) | to_bitset([SlotRange(start, end)])
    return owners


def up_to_date_nodes(origin: BackupSource, source: Address, position: Position) -> Iterator[Address]:
    """Yield nodes that have reached `position`. Raises `ClusterError` or `SourceError`.

    One replica of `source` comes first, to keep the load off the primary, then `source` itself.
    """
    client, replicas = origin.client, origin.verifier.replicas_of(source)
    fields = info(client, source, "replication")
    deadline_ms = clock.monotonic_ms() + REPLICA_WAIT_MS
    for address in replicas:
        try:
            has_reached = _wait_for_position(client, address, position, deadline_ms - clock.monotonic_ms())
        except ClusterError:
            # The replica may be unreachable from here, or down.
            continue
        if has_reached:
            yield address
            break
    if fields.get("role") == "master" or _wait_for_position(client, source, position, REPLICA_WAIT_MS):
        yield source


def _wait_for_position(client: Cluster[bytes], replica: Address, position: Position, timeout_ms: int) -> bool:
    """Wait until a replica has reached `position`. Return False on timeout."""
    states = (info(client, replica, "replication") for _ in poll(timeout_ms / 1_000, POLL_INTERVAL_S))
    return any(
        each.get("master_link_status") == "up" and Position.from_info(each).includes(position)
        for each in states
    )


@attrs.frozen(eq=False)
class _CountKeysInSlots(Operation[list[int]]):
    """Counts a node's keys in each of the given slots."""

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
    """Count a primary's keys in all databases for each slot in the bitmap `slots`. Raises ClusterError."""
    slot_numbers = [slot for slot in range(SLOT_COUNT) if slots >> slot & 1]
    totals = dict.fromkeys(slot_numbers, 0)
    for database in {0, *keys_by_database(info(client, primary, "keyspace"))}:
        with database_client(client, database) as selected:
            counts = selected.run(_CountKeysInSlots(primary, slot_numbers))
        for slot, count in zip(slot_numbers, counts, strict=True):
            totals[slot] += count
    return totals


def fetch_functions(client: Cluster[bytes], node: Address | None = None) -> dict[str, str]:
    """Return the code of each function library by name. Raises SourceError or ClusterError."""
    try:
        libraries = client.execute("FUNCTION", "LIST", "WITHCODE", node=node or client.primaries[0])
    except ResponseError as exc:
        if is_unknown_command(exc.message):
            # Servers before Redis 7 have no functions.
            return {}
        raise SourceError(f"cannot list function libraries: {exc}") from exc
    found = (reply_to_dict(library) for library in libraries)
    return {decode(each[b"library_name"]): decode(each[b"library_code"]) for each in found}


def fetch_users(client: Cluster[bytes]) -> tuple[str, ...]:
    """Return the ACL LIST line of each user. Raises SourceError or ClusterError."""
    try:
        return tuple(map(decode, client.execute("ACL", "LIST", node=client.primaries[0])))
    except ResponseError as exc:
        raise SourceError(f"cannot list users: {exc}") from exc


def fetch_settings(client: Cluster[bytes]) -> dict[str, str]:
    """Return the eviction policy, and the exposed settings that are not defaults. Raises ClusterError."""
    settings: dict[str, str] = {}
    for name in _SERVER_SETTINGS:
        try:
            reply = client.execute("CONFIG", "GET", name, node=client.primaries[0])
        except ResponseError:
            # Managed services may disable CONFIG GET.
            continue
        settings |= {decode(key): decode(value) for key, value in reply_to_dict(reply).items()}
    return without_defaults(settings)


def without_defaults(settings: Mapping[str, str]) -> dict[str, str]:
    """Drop a server's defaults, except the policy, which protects the keys from the target's eviction."""
    defaults = {name: setting_default(name) for name in _SERVER_SETTINGS if name != POLICY_SETTING}
    defaults["save"] = SAVE_POINTS_DEFAULT
    return {name: value for name, value in settings.items() if value != defaults.get(name)}
