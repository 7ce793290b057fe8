"""Translates a source's stream into actions for the cluster. No I/O."""

from collections.abc import Sequence

import attrs

from pycluster.cluster.slots import key_slot
from pycluster.transfer.changes import Changes
from pycluster.transfer.errors import SourceError
from pycluster.transfer.translation.commands import CommandTable, cut
from pycluster.transfer.translation.stream import KeyRecord, StreamCommand
from pycluster.transfer.translation.vocabulary import Words, unexplained

WHOLE_COMMANDS_MAX = 1_000
"""A longer transaction is carried out command by command."""

# Ignored commands: those about the link or between clients; those whose effects come as commands of their
# own; and functions, which are copied as a whole.
_PASSED_OVER = frozenset(
    (b"PING", b"REPLCONF", b"PUBLISH", b"SPUBLISH", b"SCRIPT", b"FUNCTION", b"PFCOUNT", b"CLUSTER")
)
_FLUSHES = frozenset((b"FLUSHALL", b"FLUSHDB"))
_SLOT_FLUSHES = frozenset((b"SFLUSH", b"TRIMSLOTS"))


@attrs.frozen
class Send:
    """A command for the cluster, and its keys, which are all in one slot."""

    args: Sequence[bytes | int]
    keys: Sequence[bytes]


@attrs.frozen
class Whole:
    """Commands on keys of one slot that take effect together."""

    sends: Sequence[Send]

    @property
    def keys(self) -> Sequence[bytes]:
        """All their keys."""
        return [key for send in self.sends for key in send.keys]


@attrs.frozen
class Flush:
    """All keys are removed."""


@attrs.frozen
class AskKeys:
    """The keys of this command have to be asked for.

    If the cluster knows them, :meth:`Translator.place` continues with them; otherwise the source is asked,
    and they are dirty.

    Attributes:
        args: The command for the cluster; None if it has no such command.
        original: The command as the source calls it.
    """

    args: Sequence[bytes] | None
    original: Sequence[bytes]


Action = Send | Whole | Flush | AskKeys


@attrs.define
class Translator:
    """Turns what one source sends into actions, and remembers the keys that have to be copied again.

    A command on keys in several slots cannot be executed in a cluster. If it cannot be split, its keys are
    *dirty*: further commands on them are ignored, and they are copied from the source. So are keys of
    commands that the cluster does not know, or refused.

    Attributes:
        table: The cluster's commands.
        words: The source's commands.
        changes: Dirty keys, and others that have changed.
        may_flush: Whether the source is alone, so that its FLUSHALL is about all keys.
    """

    table: CommandTable
    words: Words
    changes: Changes
    may_flush: bool
    _db: int = 0
    _transaction: list[Action] | None = None

    def translate(self, item: KeyRecord | StreamCommand) -> list[Action]:
        """The actions for a key of the image or a command of the stream.

        Raises:
            SourceError: a cluster cannot do this.
        """
        if isinstance(item, KeyRecord):
            # Everything is sent again: a transaction that had begun is included, or was not executed.
            self._transaction = None
            if item.db:
                raise SourceError(not_database_0(item.db))
            return [
                Send(
                    (b"RESTORE", item.key, item.expiry_ms or 0, item.payload, b"REPLACE", b"ABSTTL"),
                    (item.key,),
                )
            ]
        name = item.args[0].upper()
        if name == b"MULTI":
            self._transaction = []
            return []
        if name == b"EXEC":
            actions, self._transaction = self._transaction or [], None
            return _as_whole(actions)
        actions = self._actions(name, item)
        if self._transaction is None:
            return actions
        self._transaction += actions
        return []

    def _actions(self, name: bytes, item: StreamCommand) -> list[Action]:
        if name == b"SELECT":
            self._db = int(item.args[1])
            return []
        means = self.words.find(item.args)
        args = item.args
        if means is not None:
            # Renamed or not, the cluster knows it by its original name.
            name = means.name.split()[0]
            args = [name, *args[1:]]
        if name in _SLOT_FLUSHES or (name == b"CLUSTER" and args[1].upper() == b"FLUSHSLOT"):
            self.changes.slots_emptied += 1
            return []
        if name == b"RESTORE-ASKING" and not self._db:
            # It comes from another primary, whose DEL of it may reach the cluster before this, or after.
            self.changes.mark_dirty(args[1:2])
            return []
        if name in _PASSED_OVER:
            return []
        if self._db or name in (b"SWAPDB", b"MOVE"):
            raise SourceError(not_database_0(self._db or 1))
        if name in _FLUSHES:
            if not self.may_flush:
                raise SourceError(
                    f"the source was emptied by {name.decode()} meanwhile; start the import again"
                )
            self.changes.clear()
            return [Flush()]
        known = self.table.find(args)
        info = known or means
        if info is None:
            raise unexplained(item.args)
        keys = info.keys(args)
        if keys is None:
            return [AskKeys(args if known else None, item.args)]
        if not keys and means is not None and means.writes:
            raise unexplained(item.args)
        if known is None:
            self.changes.mark_dirty(keys)
            return []
        return self.place(args, keys)

    def place(self, args: Sequence[bytes], keys: Sequence[bytes]) -> list[Action]:
        """The actions for a command with these keys."""
        if not keys:
            return []
        dirty = self.changes.dirty.intersection(keys)
        if len(keys) > 1:
            pieces = cut(args)
            if pieces is not None:
                self.changes.mark_dirty(dirty)
                self.changes.touch(key for key in keys if key not in dirty)
                return [Send(piece, (piece[1],)) for piece in pieces if piece[1] not in dirty]
        if dirty or len(set(map(key_slot, keys))) > 1:
            self.changes.mark_dirty(keys)
            return []
        self.changes.touch(keys)
        return [Send(args, keys)]


def _as_whole(actions: list[Action]) -> list[Action]:
    """A transaction as one action, if the cluster can execute it as such."""
    sends = [action for action in actions if isinstance(action, Send)]
    slots = {key_slot(key) for send in sends for key in send.keys}
    if len(sends) < len(actions) or not 1 < len(sends) <= WHOLE_COMMANDS_MAX or len(slots) > 1:
        return actions
    return [Whole(sends)]


def not_database_0(db: int) -> str:
    """The error for data outside database 0."""
    return f"the source has data in database {db}, and a cluster has database 0 only: move or delete it first"
