"""Splits a multi-key command into one part per slot, and merges the replies to the parts."""

from collections.abc import Sequence
from contextlib import suppress
from itertools import repeat
from typing import Any

from pycluster.client.protocol.accelerator.pure.commands import PackedCommands
from pycluster.client.protocol.resp import Argument, encode_all, pack_all
from pycluster.client.slots import key_slot, plain_key_slots


def group_by_slot(keys: tuple[Argument, ...]) -> tuple[list[int], list[int]]:
    """Assign the keys of a multi-key command to one part per slot.

    Returns the slot of each part, in order of first appearance, and the part index of each key. Raises
    ``ArgumentError`` or ``UnencodableError`` for an invalid key.
    """
    part_by_slot: dict[int, int] = {}
    part_indexes = [
        part_by_slot.setdefault(slot, len(part_by_slot))
        for slot in plain_key_slots(keys) or map(key_slot, encode_all(keys))
    ]
    return list(part_by_slot), part_indexes


def pack_parts(
    name: str,
    args: tuple[Argument, ...],
    trailing_args: tuple[Argument, ...],
    slots: list[int],
    part_indexes: list[int],
) -> PackedCommands:
    """Encode one command per part: ``name``, the part's share of ``args``, and ``trailing_args``.

    ``args`` holds the same number of arguments for each key. ``slots`` and ``part_indexes`` come from
    :func:`group_by_slot`, for at least one key. Raises the same errors as ``resp.pack``.
    """
    columns = [iter(args)] * (len(args) // len(part_indexes))
    parts: list[Any] = []
    for index, command in zip(part_indexes, zip(repeat(name), *columns), strict=True):
        if index == len(parts):
            parts.append(command)
        elif type(parts[index]) is tuple:  # extending a tuple repeatedly would take quadratic time
            parts[index] = [*parts[index], *command[1:]]
        else:
            parts[index] += command[1:]
    commands = [(*part, *trailing_args) for part in parts] if trailing_args else list(map(tuple, parts))
    return PackedCommands(pack_all(commands), slots)


def pack_each(name: str, keys: Sequence[Argument]) -> PackedCommands:
    """Encode the command ``name`` once for each key. Raises the same errors as ``resp.pack``."""
    payloads = pack_all([(name, key) for key in keys])
    return PackedCommands(payloads, plain_key_slots(keys) or list(map(key_slot, encode_all(keys))))


def merge_in_order(part_indexes: list[int], replies: Sequence[Any]) -> list[Any]:
    """Merge the list replies to the parts of a multi-key command into one list, in the order of its keys.

    Raises ``TypeError`` or ``ValueError`` unless each reply has one element per key of its part.
    """
    values, cursors = [], [0] * len(replies)
    with suppress(LookupError):  # a reply with too few elements is reported below
        for index in part_indexes:
            values.append(replies[index][cursors[index]])
            cursors[index] += 1
    if len(values) != len(part_indexes) or cursors != list(map(len, replies)):
        raise ValueError("the number of values differs from the number of keys")
    return values
