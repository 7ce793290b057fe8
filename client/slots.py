"""Computes the hash slots of keys."""

from binascii import crc_hqx
from collections.abc import Sequence
from functools import lru_cache
from itertools import repeat
from typing import Any, Final

SLOT_COUNT: Final = 16_384


def key_slot(key: bytes) -> int:
    """Map a key to its hash slot, hashing only the hash tag when the key has one.

    Args:
        key: The raw key, possibly empty.

    Returns:
        Slot index, ``0 <= slot < 16384``; equal for all keys that share a non-empty hash tag.

    Source: Redis cluster specification, "Key distribution model" and "Hash tags".
    """
    start = key.find(b"{")
    if start >= 0:
        end = key.find(b"}", start + 1)
        if end > start + 1:
            key = key[start + 1 : end]
    # crc_hqx with an initial value of 0 is CRC16-XMODEM. It is in the standard library, is implemented in C
    # and takes 0.1 us for a short key.
    return crc_hqx(key, 0) & (SLOT_COUNT - 1)


def plain_key_slots(keys: Sequence[Any]) -> list[int]:
    """Return the slots of the keys if all are ASCII strings without a hash tag, otherwise an empty list.

    This is much faster than :func:`key_slot` for each key.
    """
    if set(map(type, keys)) == {str} and (joined := "".join(keys)).isascii() and "{" not in joined:
        mask = SLOT_COUNT - 1
        return [crc & mask for crc in map(crc_hqx, map(str.encode, keys), repeat(0))]
    return []


@lru_cache(maxsize=1_024)
def hash_tag_for_slot(slot: int) -> int:
    """Return a number that hashes to ``slot``, for use as the hash tag of keys that must be in that slot."""
    return next(number for number in range(10**7) if key_slot(b"%d" % number) == slot)
