"""Lets the primary behind a plain port import another server's data by temporarily replicating from it.

During the import, clients can read as from any replica, and the node's own replicas keep replicating from it.
"""

from typing import Protocol

from pycluster.node.answers import OK, Answer, CommandError
from pycluster.node.commands.handling import Call, Table
from pycluster.node.commands.replication import parse_address
from pycluster.node.replication.replication import PrimaryAddress


class Link(Protocol):
    """The node's replication link. See ``PrimaryLink``."""

    def follow(self, primary: PrimaryAddress) -> None:
        """Replicate from `primary`."""

    def lead(self) -> None:
        """Stop replicating and act as a primary."""

    def stand_by(self) -> None:
        """Stop replicating and wait until a primary is known."""


class OwnersLink:
    """Sets the replication link according to the cluster map, but lets a primary import from an external
    server.
    """

    def __init__(self, link: Link) -> None:
        self._link = link
        self._is_primary = False
        self._source: PrimaryAddress | None = None

    def lead(self) -> None:
        """Act as the shard's primary. An import in progress continues."""
        self._is_primary = True
        if self._source is None:
            self._link.lead()

    def follow(self, primary: PrimaryAddress) -> None:
        """Replicate from the shard's primary, cancelling any import in progress."""
        self._is_primary, self._source = False, None
        self._link.follow(primary)

    def stand_by(self) -> None:
        """Wait until the shard's primary is known."""
        self._is_primary, self._source = False, None
        self._link.stand_by()

    def table(self) -> Table:
        """Return the handlers by command name."""
        return {"REPLICAOF": self.replicaof, "SLAVEOF": self.replicaof}

    def replicaof(self, call: Call) -> Answer:
        """``REPLICAOF host port`` starts importing a server's data, and ``REPLICAOF NO ONE`` stops it."""
        if not self._is_primary:
            raise CommandError("ERR REPLICAOF not allowed in cluster mode.")
        self._source = parse_address(call)
        if self._source is None:
            self._link.lead()
        else:
            self._link.follow(self._source)
        return OK
