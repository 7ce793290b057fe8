"""Parses a node's owned, migrating and importing slots from CLUSTER NODES. No I/O."""

import re
from collections.abc import Mapping, Sequence
from typing import Self

import attrs

from pycluster.client import Address
from pycluster.cluster.slots import SlotRange, from_bitset, to_bitset
from pycluster.runtime.text import split_lines
from pycluster.transfer.errors import SourceError

CLOSE_THEM = "wait for the resharding tool to finish or, if it has crashed, run `redis-cli --cluster fix`"
_OTHER_PRIMARY = ("master", "master,nofailover")
_OPEN = re.compile(r"\[(\d+)-([<>])-(\w+)\]")
_OWNED = re.compile(r"(\d+)(?:-(\d+))?")


@attrs.frozen
class Peer:
    """Another node. ``address`` is None if it is unknown."""

    node_id: str
    address: Address | None

    def __str__(self) -> str:
        return str(self.address or f"node {self.node_id:.8}")


@attrs.frozen(kw_only=True)
class Holding:
    """A node's own view from CLUSTER NODES. Slot sets are bitmaps.

    Attributes:
        epoch: its config epoch, which increases when it gains slots.
        slots: the slots that it owns.
        leaving: its MIGRATING slots, keyed by importing node.
        arriving: its IMPORTING slots.
        elsewhere: the slots of other nodes, keyed by owner.
        primaries: the other primaries that are not marked as failed, including those without slots.
        replicas: its own replicas that are not marked as failed.
    """

    node_id: str = ""
    epoch: int = 0
    slots: int = 0
    leaving: Mapping[Peer, int] = attrs.field(factory=dict)
    arriving: int = 0
    elsewhere: Mapping[Peer, int] = attrs.field(factory=dict)
    primaries: tuple[Peer, ...] = ()
    replicas: tuple[Peer, ...] = ()

    @classmethod
    def parse(cls, reply: bytes | str, asked: Address) -> Self:
        """Parse the CLUSTER NODES reply from the node at ``asked``. Raises SourceError."""
        text = reply.decode("utf-8", "replace") if isinstance(reply, bytes) else reply
        nodes = [fields for line in split_lines(text) if len(fields := line.split(" ")) >= 8]
        me = next((fields for fields in nodes if "myself" in fields[2].split(",")), None)
        if me is None:
            raise SourceError(f"{asked} does not list itself in CLUSTER NODES")
        peers = {fields[0]: Peer(fields[0], _address(fields[1], asked)) for fields in nodes}
        slots, leaving, arriving = _owned(me), dict[Peer, int](), 0
        for found in filter(None, map(_OPEN.fullmatch, me[8:])):
            bit = 1 << int(found[1])
            if found[2] == "<":
                arriving |= bit
            elif slots & bit:
                peer = peers.get(found[3], Peer(found[3], None))
                leaving[peer] = leaving.get(peer, 0) | bit
        elsewhere = {peers[each[0]]: bits for each in nodes if each is not me and (bits := _owned(each))}
        return cls(
            node_id=me[0],
            epoch=int(me[6]),
            slots=slots,
            leaving=leaving,
            arriving=arriving,
            elsewhere=elsewhere,
            primaries=tuple(peers[each[0]] for each in nodes if each[2] in _OTHER_PRIMARY),
            replicas=tuple(
                peers[each[0]] for each in nodes if each[3] == me[0] and "fail" not in each[2].split(",")
            ),
        )

    @property
    def whole(self) -> int:
        """The owned slots that are not migrating, and whose keys are therefore all on this node."""
        return self.slots & ~sum(self.leaving.values())


def slots_text(slots: int) -> str:
    """Format a slot bitmap as ranges, such as ``0-99 200``."""
    return " ".join(map(str, from_bitset(slots)))


def _owned(fields: Sequence[str]) -> int:
    found = filter(None, map(_OWNED.fullmatch, fields[8:]))
    return to_bitset([SlotRange(int(each[1]), int(each[2] or each[1])) for each in found])


def _address(text: str, asked: Address) -> Address | None:
    host, _colon, port = text.partition("@")[0].rpartition(":")
    return Address(host or asked.host, int(port)) if port.isdecimal() and int(port) else None
