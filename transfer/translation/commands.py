"""A server's command table, parsed from COMMAND: each command's keys, and how to split it by key."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Self

import attrs

from pycluster.transfer.translation.key_specs import KeySpec, parse_key_specs

# Commands that can be split into one command per key, with the number of arguments per key.
_ARGS_PER_KEY = {b"DEL": 1, b"UNLINK": 1, b"TOUCH": 1, b"MSET": 2, b"MSETNX": 2, b"JSON.MSET": 3}
_COMMAND_AFTER_SPLIT = {b"MSETNX": b"MSET"}


@attrs.frozen
class CommandInfo:
    """A server's metadata for one command.

    Attributes:
        name: The uppercase name, as ``PARENT CHILD`` for a subcommand. For a renamed command, the original
            name.
        first, last, step: The positions of the first and last key (negative: from the end), and the key step.
        specs: The key specifications, if `first`, `last` and `step` are not sufficient.
        needs_getkeys: Whether only the server can determine the keys, from the full arguments.
        is_write: Whether it modifies data.
        has_subcommands: Whether it has subcommands, which have their own entries.
    """

    name: bytes
    first: int
    last: int
    step: int
    specs: tuple[KeySpec, ...]
    needs_getkeys: bool
    is_write: bool
    has_subcommands: bool

    def keys(self, args: Sequence[bytes]) -> list[bytes] | None:
        """Return the keys in `args` in order, or None if that requires COMMAND GETKEYS."""
        if self.needs_getkeys:
            return None
        if self.specs:
            try:
                return list(dict.fromkeys(key for spec in self.specs for key in spec.keys(args)))
            except ValueError, IndexError:
                return None
        if not self.first or self.first >= len(args):
            return []
        last = self.last if self.last >= 0 else len(args) + self.last
        return list(args[self.first : last + 1 : max(self.step, 1)])


class CommandTable:
    """Command metadata by name."""

    def __init__(self, commands: Mapping[bytes, CommandInfo]) -> None:
        self._commands = commands

    @classmethod
    def from_reply(cls, reply: Iterable[Any]) -> Self:
        """Parse a COMMAND reply whose strings are bytes. Raises ValueError if it is invalid."""
        found = (command for entry in reply for command in parse_command_entry(entry))
        return cls({command.name: command for command in found})

    def find(self, args: Sequence[bytes]) -> CommandInfo | None:
        """Return the metadata of the command or subcommand in `args`, or None if it is unknown."""
        command = self._commands.get(args[0].upper())
        if command is not None and command.has_subcommands and len(args) > 1:
            return self._commands.get(b" ".join(args[:2]).upper())
        return command


def parse_command_entry(entry: Any) -> list[CommandInfo]:
    """Parse one entry of a COMMAND reply into the command and its subcommands. Raises ValueError."""
    try:
        subcommands = entry[9] if len(entry) > 9 else ()
        return [_parse_info(each, bool(subcommands) and each is entry) for each in (entry, *subcommands)]
    except (TypeError, ValueError, LookupError) as exc:
        raise ValueError(f"invalid COMMAND reply: {exc}") from exc


def _parse_info(entry: Any, has_subcommands: bool) -> CommandInfo:
    flags = [bytes(flag) for flag in entry[2]]
    has_movable_keys = b"movablekeys" in flags
    specs = parse_key_specs(entry[8]) if has_movable_keys and len(entry) > 8 else None
    return CommandInfo(
        name=bytes(entry[0]).upper().replace(b"|", b" "),
        first=int(entry[3]),
        last=int(entry[4]),
        step=int(entry[5]),
        specs=specs or (),
        needs_getkeys=has_movable_keys and not specs,
        is_write=b"write" in flags,
        has_subcommands=has_subcommands,
    )


def split_by_key(args: Sequence[bytes]) -> list[list[bytes]] | None:
    """Split a multi-key command into equivalent single-key commands, or return None if that is not
    possible.
    """
    name = args[0].upper()
    width = _ARGS_PER_KEY.get(name)
    if width is None or (len(args) - 1) % width:
        return None
    name = _COMMAND_AFTER_SPLIT.get(name, name)
    return [[name, *args[at : at + width]] for at in range(1, len(args), width)]
