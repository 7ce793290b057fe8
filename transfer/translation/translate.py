"""Translates a source's replication stream into actions for the target cluster. No I/O."""

import re
from collections.abc import Sequence

import attrs

from pycluster.cluster.slots import key_slot
from pycluster.transfer.changes import ChangeTracker
from pycluster.transfer.errors import SourceError
from pycluster.transfer.large_values import ALWAYS_ACCEPTED_BYTES
from pycluster.transfer.translation.command_catalog import CommandLookup, unknown_keys_error
from pycluster.transfer.translation.commands import CommandTable, split_by_key
from pycluster.transfer.translation.stream import KeyRecord, StreamCommand

TRANSACTION_COMMANDS_MAX = 1_000
"""Longer transactions are applied one command at a time."""
RESTORE_FLAGS = (b"REPLACE", b"ABSTTL")

# Ignored commands: link control and Pub/Sub, commands whose effects are replicated separately, and FUNCTION,
# because functions are copied in one step at the end.
_IGNORED_COMMANDS = frozenset(
    (b"PING", b"REPLCONF", b"PUBLISH", b"SPUBLISH", b"SCRIPT", b"FUNCTION", b"PFCOUNT", b"CLUSTER")
)
_FLUSH_COMMANDS = frozenset((b"FLUSHALL", b"FLUSHDB"))
_SLOT_FLUSH_COMMANDS = frozenset((b"SFLUSH", b"TRIMSLOTS"))
# Commands that change the definitions of search indexes, which are read from the source instead. Redis
# replicates some of them under internal names, such as `_FT.CREATE` and `FT._CREATEIFNX`.
_is_definition_command = re.compile(
    rb"_?FT\._?(CREATE|ALTER|DROP|ALIAS|SYN|DICT|CONFIG|MERGECATALOG|RESTORE)"
).match
SERVER_COMMANDS = _IGNORED_COMMANDS | _SLOT_FLUSH_COMMANDS | {b"ECHO"}
"""The replicated commands that do not depend on the selected database."""


@attrs.frozen
class CrossDatabaseWrite:
    """A key that MOVE or COPY has changed across databases. It must be copied from the source."""

    key: bytes


StreamItem = KeyRecord | StreamCommand | CrossDatabaseWrite


@attrs.frozen
class SendCommand:
    """A command for the target, and its keys, which are all in the same slot."""

    args: Sequence[bytes | int]
    keys: Sequence[bytes]


@attrs.frozen
class Transaction:
    """A transaction: commands on a single slot that are applied atomically."""

    sends: Sequence[SendCommand]

    @property
    def keys(self) -> Sequence[bytes]:
        """The keys of all commands."""
        return [key for send in self.sends for key in send.keys]


@attrs.frozen
class Flush:
    """Delete all keys in the target's database."""


@attrs.frozen
class ResolveKeys:
    """A command whose keys must be resolved with COMMAND GETKEYS.

    If the target can resolve them, :meth:`Translator.route` continues with those keys. Otherwise the keys are
    queried from the source and marked dirty.

    Attributes:
        args: The command for the target, or None if the target does not have the command.
        original: The command under the name that the source uses.
    """

    args: Sequence[bytes] | None
    original: Sequence[bytes]


Action = SendCommand | Transaction | Flush | ResolveKeys | KeyRecord
"""A `KeyRecord` is a snapshot key that may be too large for one request."""


@attrs.define
class Translator:
    """Translates one database of a source's stream into actions, and records the keys to copy again.

    A cluster cannot execute a cross-slot command. If such a command cannot be split, its keys become *dirty*:
    later commands on them are ignored, and they are copied from the source instead. The same applies to the
    keys of commands that the target does not know or has rejected.

    Attributes:
        table: The target's command table.
        source_commands: The source's command metadata.
        changes: The dirty and modified keys.
        may_flush: Whether this is the only source, so that its FLUSHALL applies to all keys.
    """

    table: CommandTable
    source_commands: CommandLookup
    changes: ChangeTracker
    may_flush: bool
    _transaction: list[Action] | None = None

    def translate(self, item: StreamItem) -> list[Action]:
        """Return the actions for a snapshot key or a replicated command.

        Raises:
            SourceError: the item cannot be applied to a cluster.
        """
        if isinstance(item, KeyRecord):
            is_large = len(item.key) + len(item.payload) > ALWAYS_ACCEPTED_BYTES
            return [item if is_large else restore_command(item)]
        if isinstance(item, CrossDatabaseWrite):
            self.changes.mark_dirty((item.key,))
            return []
        name = item.args[0].upper()
        if name == b"DISCARD":
            self._transaction = None
            return []
        if name == b"MULTI":
            self._transaction = []
            return []
        if name == b"EXEC":
            actions, self._transaction = self._transaction or [], None
            return _as_transaction(actions)
        actions = self._actions(name, item)
        if self._transaction is None:
            return actions
        self._transaction += actions
        return []

    def _actions(self, name: bytes, item: StreamCommand) -> list[Action]:
        source_info = self.source_commands.find(item.args)
        args = item.args
        if source_info is not None:
            # The target knows the command by its original name, even if the source has renamed it.
            name = source_info.name.split()[0]
            args = [name, *args[1:]]
        if name in _SLOT_FLUSH_COMMANDS or (name == b"CLUSTER" and args[1].upper() == b"FLUSHSLOT"):
            self.changes.slot_flushes += 1
            return []
        if name == b"RESTORE-ASKING":
            # The key migrated from another source primary, whose DEL may reach the target before or after
            # this command.
            self.changes.mark_dirty(args[1:2])
            return []
        if _is_definition_command(name):
            # The keys that are deleted together with an index may not be named in the stream.
            self.changes.slot_flushes += _deletes_documents(name, args[2:])
            return []
        if name in _IGNORED_COMMANDS:
            return []
        if name in _FLUSH_COMMANDS:
            if not self.may_flush:
                raise SourceError(
                    f"the source executed {name.decode()} during the import: run the import again"
                )
            self.changes.clear()
            return [Flush()]
        target_info = self.table.find(args)
        info = target_info or source_info
        if info is None:
            raise unknown_keys_error(item.args)
        keys = info.keys(args)
        if keys is None:
            return [ResolveKeys(args if target_info else None, item.args)]
        if not keys and source_info is not None and source_info.is_write:
            raise unknown_keys_error(item.args)
        if target_info is None:
            self.changes.mark_dirty(keys)
            return []
        return self.route(args, keys)

    def route(self, args: Sequence[bytes], keys: Sequence[bytes]) -> list[Action]:
        """Return the actions for a command with known keys, splitting it or marking the keys dirty if
        necessary.
        """
        if not keys:
            return []
        dirty = self.changes.dirty.intersection(keys)
        if len(keys) > 1:
            subcommands = split_by_key(args)
            if subcommands is not None:
                self.changes.mark_dirty(dirty)
                self.changes.touch(key for key in keys if key not in dirty)
                return [
                    SendCommand(subcommand, (subcommand[1],))
                    for subcommand in subcommands
                    if subcommand[1] not in dirty
                ]
        if dirty or len(set(map(key_slot, keys))) > 1:
            self.changes.mark_dirty(keys)
            return []
        self.changes.touch(keys)
        return [SendCommand(args, keys)]


def restore_command(record: KeyRecord) -> SendCommand:
    """Return the single RESTORE for a snapshot key."""
    args = (b"RESTORE", record.key, record.expiry_ms or 0, record.payload[:], *RESTORE_FLAGS)
    return SendCommand(args, (record.key,))


def _deletes_documents(name: bytes, options: Sequence[bytes]) -> bool:
    """Return whether a command drops an index with its keys. That is the default of the older FT.DROP."""
    upper = {option.upper() for option in options}
    if b"DROPINDEX" in name:
        return b"DD" in upper
    return b"DROP" in name and not upper & {b"KEEPDOCS", b"_FORCEKEEPDOCS"}


def _as_transaction(actions: list[Action]) -> list[Action]:
    """Combine a transaction's actions into one if the target can execute them atomically."""
    sends = [action for action in actions if isinstance(action, SendCommand)]
    slots = {key_slot(key) for send in sends for key in send.keys}
    if len(sends) < len(actions) or not 1 < len(sends) <= TRANSACTION_COMMANDS_MAX or len(slots) > 1:
        return actions
    return [Transaction(sends)]
