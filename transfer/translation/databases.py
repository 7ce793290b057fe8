"""Splits a source's replication stream into one stream per database. No I/O."""

from collections.abc import Iterable, Iterator
from itertools import pairwise

import attrs

from pycluster.transfer.errors import SourceError
from pycluster.transfer.translation.command_catalog import CommandLookup
from pycluster.transfer.translation.stream import KeyRecord, StreamCommand
from pycluster.transfer.translation.translate import SERVER_COMMANDS, CrossDatabaseWrite, StreamItem

_DISCARD = StreamCommand((b"DISCARD",), 0)


@attrs.define
class DatabaseSplitter:
    """Assigns each key and command of one source to the database that it changes.

    A transaction becomes one transaction per database. Commands that concern the entire server are assigned
    to database 0.
    """

    source_commands: CommandLookup
    _selected: int = 0
    _used: set[int] = attrs.field(factory=lambda: {0})
    """The databases in which this source has had keys."""
    _multi: StreamCommand | None = None
    """The MULTI of the open transaction."""
    _in_transaction: set[int] = attrs.field(factory=set)
    """The databases that have received that MULTI."""

    def split(self, items: Iterable[KeyRecord | StreamCommand]) -> dict[int, list[StreamItem]]:
        """Return the items of each database in stream order. Raises SourceError for SWAPDB."""
        streams: dict[int, list[StreamItem]] = {}
        for item in items:
            for database, assigned in self._assign(item):
                self._used.add(database)
                stream = streams.setdefault(database, [])
                if self._multi is not None and database not in self._in_transaction:
                    self._in_transaction.add(database)
                    stream.append(self._multi)
                stream.append(assigned)
        return streams

    def _assign(self, item: KeyRecord | StreamCommand) -> Iterator[tuple[int, StreamItem]]:
        if isinstance(item, KeyRecord):
            if self._multi is not None:
                # A full resync has started. The open transaction is either in the new snapshot or was never
                # executed.
                yield from self._end_transaction(_DISCARD)
            yield item.db, item
            return
        info = self.source_commands.find(item.args)
        # The source may have renamed the command.
        name = item.args[0].upper() if info is None else info.name.split()[0]
        if name == b"MULTI":
            yield from self._end_transaction(_DISCARD)
            self._multi = item
        elif name == b"EXEC":
            yield from self._end_transaction(item)
        elif name == b"SELECT":
            self._selected = int(item.args[1])
        else:
            yield from self._assign_command(name, item)

    def _end_transaction(self, command: StreamCommand) -> list[tuple[int, StreamItem]]:
        databases, self._in_transaction, self._multi = self._in_transaction, set(), None
        return [(database, command) for database in databases]

    def _assign_command(self, name: bytes, item: StreamCommand) -> Iterator[tuple[int, StreamItem]]:
        args = item.args
        if name == b"SWAPDB":
            raise SourceError("the source executed SWAPDB during the import: run the import again")
        if name in SERVER_COMMANDS:
            yield 0, item
        elif name == b"FLUSHALL":
            yield from [(database, item) for database in self._used]
        elif name == b"MOVE":
            yield self._selected, CrossDatabaseWrite(args[1])
            yield int(args[2]), CrossDatabaseWrite(args[1])
        elif name == b"COPY" and (destination := _copy_destination(item, self._selected)) != self._selected:
            yield destination, CrossDatabaseWrite(args[2])
        elif name != b"FLUSHDB" or self._selected in self._used:
            yield self._selected, item


def _copy_destination(command: StreamCommand, selected: int) -> int:
    """Return the database that a COPY writes to. The last DB option applies."""
    options = command.args[3:]
    values = [value for option, value in pairwise(options) if option.upper() == b"DB"]
    return int(values[-1]) if values else selected
