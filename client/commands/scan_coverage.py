"""Verifies scans on servers whose cursors do not survive a failover, a restart or a slot migration.

A *pass* scans one node from start to end. It covers the slots that the same process owned before and after
it. Sets of slots are integers with one bit per slot.
"""

import re
from collections.abc import Mapping
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import ClusterError, ResponseError, TryAgainError
from pycluster.client.routing.redirects import FailureKind, classify
from pycluster.client.routing.slot_cache import REFRESH_INTERVAL_MS, parse_cluster_slots
from pycluster.client.slots import SLOT_COUNT

ALL_SLOTS: Final = (1 << SLOT_COUNT) - 1
ROUNDS_MAX: Final = 5
"""The maximum number of attempts to scan a slot."""

_STALE_CURSOR_PREFIX: Final = "ERR the scan would miss keys"
_SLOT_RANGE: Final = re.compile(r"(\d+)(?:-(\d+))?")
_OPEN_SLOT: Final = re.compile(r"\[(\d+)-[<>]-.*")


def has_portable_cursors(server_info: Mapping[str, Any]) -> bool:
    """Return whether the server with this ``INFO server`` restarts a scan whose cursor is from another
    process.
    """
    return "pycluster_version" in server_info


@attrs.frozen
class Ownership:
    """A node's own view of its slots.

    Attributes:
        slots: The slots that the node is the primary of, except for those that migrate key by key.
        epoch: The node's configuration epoch, which reveals a slot that has left and returned.
    """

    slots: int
    epoch: str | None = None

    @classmethod
    def from_cluster_nodes(cls, reply: bytes) -> Ownership | None:
        """Parse a ``CLUSTER NODES`` reply. Returns None if it does not describe the node itself."""
        for line in reply.decode("utf-8", "replace").splitlines():
            match line.split():
                case [_, _, flags, _, _, _, epoch, _, *fields] if "myself" in flags.split(","):
                    owned = opened = 0
                    for field in fields:
                        if found := _SLOT_RANGE.fullmatch(field):
                            owned |= _slot_range(int(found[1]), int(found[2] or found[1]))
                        elif found := _OPEN_SLOT.fullmatch(field):
                            opened |= 1 << int(found[1]) % SLOT_COUNT
                    return cls(owned & ~opened, epoch)
        return None

    @classmethod
    def from_cluster_slots(cls, reply: Any, node: Address) -> Ownership:
        """Parse the ``CLUSTER SLOTS`` reply of ``node``."""
        ranges = parse_cluster_slots(reply, source=node)
        return cls(
            sum(
                _slot_range(each.start, each.end)
                for each in ranges
                if each.shard and each.shard.primary == node
            )
        )


@attrs.frozen
class MigrationState:
    """A primary's evidence of migrations, which must not change during a command for the whole keyspace.

    Attributes:
        version: A value that changes whenever a slot leaves the node, even if the slot returns.
        has_open_slots: Whether a slot is being migrated key by key.
    """

    version: Ownership | bytes | None = None
    has_open_slots: bool = False

    @classmethod
    def from_cluster_nodes(cls, reply: bytes) -> MigrationState:
        """Parse a ``CLUSTER NODES`` reply."""
        is_open = _OPEN_SLOT.search(reply.decode("utf-8", "replace")) is not None
        return cls(Ownership.from_cluster_nodes(reply), is_open)

    @classmethod
    def from_shard_slots(cls, reply: bytes | None) -> MigrationState:
        """Parse the reply to pycluster's ``SHARDSLOTS``, which is null while a slot is open."""
        return cls(reply, reply is None)


@attrs.frozen
class NodeState:
    """The state that must not change during a pass. ``run_id`` is None if the server hides it."""

    run_id: str | None
    ownership: Ownership


@attrs.define
class Coverage:
    """The slots that a scan has yet to cover."""

    remaining: int
    _rounds: int = attrs.field(default=0, init=False)
    _failed_nodes: set[Address] = attrs.field(factory=set, init=False)

    def record_pass(self, before: NodeState, after: NodeState) -> None:
        """Record a pass that has reached its end."""
        if (before.run_id, before.ownership.epoch) == (after.run_id, after.ownership.epoch):
            self.remaining &= ~(before.ownership.slots & after.ownership.slots)

    def record_failure(self, node: Address, error: ClusterError) -> bool:
        """Record a pass that has failed, and return whether another round may succeed."""
        if isinstance(error, ResponseError) and error.message.startswith(_STALE_CURSOR_PREFIX):
            return True
        is_first = node not in self._failed_nodes
        self._failed_nodes.add(node)
        return is_first and classify(error) is not FailureKind.NOT_RETRYABLE

    def next_round_delay_s(self) -> float:
        """Return how long to wait before another round. Raises ``TryAgainError`` after the last round."""
        self._rounds += 1
        if self._rounds >= ROUNDS_MAX:
            first = (self.remaining & -self.remaining).bit_length() - 1
            raise TryAgainError(
                f"TRYAGAIN the scan is incomplete: {self.remaining.bit_count()} slots (the first is {first}) "
                "are migrating or have no stable primary; scan again when the cluster has settled"
            )
        return (REFRESH_INTERVAL_MS << self._rounds - 1) / 1_000


def _slot_range(first: int, last: int) -> int:
    return (2 << min(last, SLOT_COUNT - 1)) - (1 << min(first, last, SLOT_COUNT - 1))
