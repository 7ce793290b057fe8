"""Lets the primary behind a plain port import another server's data by temporarily replicating from it.

During the import, clients can read as from any replica, and the node's own replicas keep replicating from it.
"""

from typing import Protocol

from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.commands.replication import parse_address
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.node.replies import OK, CommandError, CommandReply


class Link(Protocol):
    """The node's replication link. See ``PrimaryLink``."""

    def replicate_from(self, primary: PrimaryAddress) -> None:
        """Replicate from `primary`."""

    def become_primary(self) -> None:
        """Stop replicating and act as a primary."""

    def stand_by(self) -> None:
        """Stop replicating and wait until a primary is known."""


class ImportCapableLink:
    """Sets the replication link according to the cluster map, but lets a primary import from an external
    server.
    """

    def __init__(self, link: Link) -> None:
        self._link = link
        self._is_primary = False
        self._import_source: PrimaryAddress | None = None

    def become_primary(self) -> None:
        """Act as the shard's primary. An import in progress continues."""
        self._is_primary = True
        if self._import_source is None:
            self._link.become_primary()

    def replicate_from(self, primary: PrimaryAddress) -> None:
        """Replicate from the shard's primary, cancelling any import in progress."""
        self._is_primary, self._import_source = False, None
        self._link.replicate_from(primary)

    def stand_by(self) -> None:
        """Wait until the shard's primary is known."""
        self._is_primary, self._import_source = False, None
        self._link.stand_by()

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {"REPLICAOF": self.replicaof, "SLAVEOF": self.replicaof}

    def replicaof(self, call: CommandCall) -> CommandReply:
        """``REPLICAOF host port`` starts importing a server's data, and ``REPLICAOF NO ONE`` stops it."""
        if not self._is_primary:
            raise CommandError("ERR REPLICAOF not allowed in cluster mode.")
        self._import_source = parse_address(call)
        if self._import_source is None:
            self._link.become_primary()
        else:
            self._link.replicate_from(self._import_source)
        return OK
