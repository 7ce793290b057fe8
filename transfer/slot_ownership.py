"""Parses a node's owned, migrating and importing slots from CLUSTER NODES. No I/O."""

import re
from collections.abc import Mapping, Sequence
from typing import Self

import attrs

from pycluster.client import Address
from pycluster.cluster.slots import SlotRange, from_bitset, to_bitset
from pycluster.runtime.parsing.text import split_lines
from pycluster.transfer.errors import SourceError

OPEN_SLOTS_HINT = (
    "wait for the resharding tool to finish or, if it has crashed, run `redis-cli --cluster fix`"
)
_OTHER_PRIMARY_FLAGS = ("master", "master,nofailover")
_OPEN_SLOT_PATTERN = re.compile(r"\[(\d+)-([<>])-(\w+)\]")
_SLOT_RANGE_PATTERN = re.compile(r"(\d+)(?:-(\d+))?")


@attrs.frozen
class Peer:
    """Another node. ``address`` is None if it is unknown."""

    node_id: str
    address: Address | None

    def __str__(self) -> str:
        return str(self.address or f"node {self.node_id:.8}")


@attrs.frozen(kw_only=True)
class SlotOwnership:
    """A node's own view from CLUSTER NODES. Slot sets are bitmaps.

    Attributes:
        epoch: its config epoch, which increases when it gains slots.
        slots: the slots that it owns.
        migrating: its MIGRATING slots, keyed by importing node.
        importing: its IMPORTING slots.
        peer_slots: the slots of other nodes, keyed by owner.
        primaries: the other primaries that are not marked as failed, including those without slots.
        replicas: its own replicas that are not marked as failed.
    """

    node_id: str = ""
    epoch: int = 0
    slots: int = 0
    migrating: Mapping[Peer, int] = attrs.field(factory=dict)
    importing: int = 0
    peer_slots: Mapping[Peer, int] = attrs.field(factory=dict)
    primaries: tuple[Peer, ...] = ()
    replicas: tuple[Peer, ...] = ()

    @classmethod
    def parse(cls, reply: bytes | str, queried: Address) -> Self:
        """Parse the CLUSTER NODES reply from the node at ``queried``. Raises SourceError."""
        text = reply.decode("utf-8", "replace") if isinstance(reply, bytes) else reply
        nodes = [fields for line in split_lines(text) if len(fields := line.split(" ")) >= 8]
        myself = next((fields for fields in nodes if "myself" in fields[2].split(",")), None)
        if myself is None:
            raise SourceError(f"{queried} does not list itself in CLUSTER NODES")
        peers = {fields[0]: Peer(fields[0], _parse_address(fields[1], queried)) for fields in nodes}
        slots, migrating, importing = _parse_owned_slots(myself), dict[Peer, int](), 0
        for found in filter(None, map(_OPEN_SLOT_PATTERN.fullmatch, myself[8:])):
            bit = 1 << int(found[1])
            if found[2] == "<":
                importing |= bit
            elif slots & bit:
                peer = peers.get(found[3], Peer(found[3], None))
                migrating[peer] = migrating.get(peer, 0) | bit
        peer_slots = {
            peers[each[0]]: bits
            for each in nodes
            if each is not myself and (bits := _parse_owned_slots(each))
        }
        return cls(
            node_id=myself[0],
            epoch=int(myself[6]),
            slots=slots,
            migrating=migrating,
            importing=importing,
            peer_slots=peer_slots,
            primaries=tuple(peers[each[0]] for each in nodes if each[2] in _OTHER_PRIMARY_FLAGS),
            replicas=tuple(
                peers[each[0]] for each in nodes if each[3] == myself[0] and "fail" not in each[2].split(",")
            ),
        )

    @property
    def stable_slots(self) -> int:
        """The owned slots that are not migrating, and whose keys are therefore all on this node."""
        return self.slots & ~sum(self.migrating.values())


def format_slot_bitmap(slots: int) -> str:
    """Format a slot bitmap as ranges, such as ``0-99 200``."""
    return " ".join(map(str, from_bitset(slots)))


def _parse_owned_slots(fields: Sequence[str]) -> int:
    found = filter(None, map(_SLOT_RANGE_PATTERN.fullmatch, fields[8:]))
    return to_bitset([SlotRange(int(each[1]), int(each[2] or each[1])) for each in found])


def _parse_address(text: str, queried: Address) -> Address | None:
    host, _colon, port = text.partition("@")[0].rpartition(":")
    return Address(host or queried.host, int(port)) if port.isdecimal() and int(port) else None
