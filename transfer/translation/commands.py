"""The commands of a server, from its reply to COMMAND: which keys each touches, and how it can be split by
slots."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Self

import attrs

from pycluster.transfer.translation.key_specs import KeySpec, read_specs

# Commands that can be split into one for each key.
_CUTS = {b"DEL": 1, b"UNLINK": 1, b"TOUCH": 1, b"MSET": 2, b"MSETNX": 2}
_CUT_NAMES = {b"MSETNX": b"MSET"}


@attrs.frozen
class CommandInfo:
    """A server's description of a command.

    Attributes:
        name: In capitals, after the command's name for a subcommand; the original name of a renamed command.
        first, last, step: Positions of the first and the last key (negative: from the end), and the distance
            between
            keys.
        specs: The positions of its keys, if those are not enough.
        asks: Only a server knows its keys, from all arguments.
        writes: It changes data.
        contains: It has subcommands, which have entries of their own.
    """

    name: bytes
    first: int
    last: int
    step: int
    specs: tuple[KeySpec, ...]
    asks: bool
    writes: bool
    contains: bool

    def keys(self, args: Sequence[bytes]) -> list[bytes] | None:
        """All keys of such a command, in their order; None if only a server knows them (COMMAND GETKEYS)."""
        if self.asks:
            return None
        if self.specs:
            try:
                return list(dict.fromkeys(key for spec in self.specs for key in spec.keys(args)))
            except (ValueError, IndexError):
                return None
        if not self.first or self.first >= len(args):
            return []
        last = self.last if self.last >= 0 else len(args) + self.last
        return list(args[self.first : last + 1 : max(self.step, 1)])


class CommandTable:
    """Commands by their names."""

    def __init__(self, commands: Mapping[bytes, CommandInfo]) -> None:
        self._commands = commands

    @classmethod
    def of(cls, reply: Iterable[Any]) -> Self:
        """Read a reply to COMMAND, with strings as bytes; raises ValueError if it is not valid."""
        found = (command for entry in reply for command in infos(entry))
        return cls({command.name: command for command in found})

    def find(self, args: Sequence[bytes]) -> CommandInfo | None:
        """The description of the command with these arguments; None if it does not exist."""
        command = self._commands.get(args[0].upper())
        if command is not None and command.contains and len(args) > 1:
            return self._commands.get(b" ".join(args[:2]).upper())
        return command


def infos(entry: Any) -> list[CommandInfo]:
    """A command and its subcommands, from an entry in a reply to COMMAND; raises ValueError."""
    try:
        subcommands = entry[9] if len(entry) > 9 else ()
        return [_info(each, bool(subcommands) and each is entry) for each in (entry, *subcommands)]
    except (TypeError, ValueError, LookupError) as exc:
        raise ValueError(f"not a reply to COMMAND: {exc}") from exc


def _info(entry: Any, contains: bool) -> CommandInfo:
    flags = [bytes(flag) for flag in entry[2]]
    moves = b"movablekeys" in flags
    specs = read_specs(entry[8]) if moves and len(entry) > 8 else None
    return CommandInfo(
        name=bytes(entry[0]).upper().replace(b"|", b" "),
        first=int(entry[3]),
        last=int(entry[4]),
        step=int(entry[5]),
        specs=specs or (),
        asks=moves and not specs,
        writes=b"write" in flags,
        contains=contains,
    )


def cut(args: Sequence[bytes]) -> list[list[bytes]] | None:
    """Split a command on many keys into one for each key, with the same effect; None if that is not
    possible."""
    name = args[0].upper()
    width = _CUTS.get(name)
    if width is None or (len(args) - 1) % width:
        return None
    name = _CUT_NAMES.get(name, name)
    return [[name, *args[at : at + width]] for at in range(1, len(args), width)]
