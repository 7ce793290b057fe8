"""Splits large values across several keys, because a multi-megabyte value would stall its node's other
clients.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Callable, Sequence
from typing import Final

import attrs

from pycluster.client.patterns.errors import SerializationError, UnreadableValueError
from pycluster.client.patterns.values.envelope import FLAG_MULTIPART, HEADER_BYTES, Entry

PART_BYTES: Final = 1024 * 1024
"""The size of each part. Values up to this size are not split."""

PARTS_MAX: Final = 512
"""Maximum number of parts per value. Anything larger is unsuitable for a cache."""

_SEARCH_PART_KEY_SUFFIX: Final = re.compile(rb":part:[0-9a-f]{16}:[0-9]+$").search
_PARTS_REFERENCE_STRUCT: Final = struct.Struct(">16sH")


@attrs.frozen
class Parts:
    """A value that has been split into parts.

    Attributes:
        head: Stored under the value's own key. It identifies the value's parts.
        rest: The parts, by key. They must be stored before the head.
    """

    head: bytes
    rest: dict[str, bytes]


def split_envelope(
    key: str, envelope: bytes, metadata_size: int, new_token: Callable[[], str]
) -> Parts | None:
    """Split an envelope into parts. Return None if it is small enough for one key.

    Args:
        key: The value's key.
        envelope: The result of :func:`~pycluster.client.patterns.values.envelope.seal`.
        metadata_size: The number of bytes between the header and the value.
        new_token: Returns a unique 16-character token, so that the parts of two values are never mixed.
    """
    if len(envelope) <= PART_BYTES:
        return None
    start = HEADER_BYTES + metadata_size
    count = -(-(len(envelope) - start) // PART_BYTES)
    if count > PARTS_MAX:
        size = len(envelope) // PART_BYTES
        raise SerializationError(envelope, f"its size of {size} MiB exceeds the limit of {PARTS_MAX} MiB")
    token = new_token().encode("ascii")
    header = bytearray(envelope[:start])
    header[2] |= FLAG_MULTIPART
    body = memoryview(envelope)[start:]
    chunks = (bytes(body[at : at + PART_BYTES]) for at in range(0, len(body), PART_BYTES))
    return Parts(
        bytes(header) + _PARTS_REFERENCE_STRUCT.pack(token, count),
        dict(zip(_build_part_keys(key, token, count), chunks, strict=True)),
    )


def part_keys(key: str, entry: Entry) -> list[str]:
    """Return the keys of a value's parts, or an empty list if it is not split."""
    if not entry.flags & FLAG_MULTIPART:
        return []
    try:
        token, count = _PARTS_REFERENCE_STRUCT.unpack(entry.body)
    except struct.error as exc:
        raise UnreadableValueError("its list of parts is corrupt") from exc
    return _build_part_keys(key, token, count)


def join_parts(entry: Entry, chunks: Sequence[bytes | None]) -> Entry | None:
    """Reassemble a value. Return None if a part is missing, for example after an eviction."""
    if None in chunks:
        return None
    header = bytearray(entry.raw[: entry.body_offset])
    header[2] &= ~FLAG_MULTIPART
    raw = b"".join((header, *chunks))  # type: ignore[arg-type]  # None is not among them
    return Entry(
        raw, entry.flags & ~FLAG_MULTIPART, entry.code, entry.fresh_until_ms, entry.cost_us, entry.tags
    )


def is_part_key(name: bytes | str) -> bool:
    """Return whether a key holds a part of a value rather than a value."""
    return (
        _SEARCH_PART_KEY_SUFFIX(name if isinstance(name, bytes) else name.encode("utf-8", "surrogateescape"))
        is not None
    )


def _build_part_keys(key: str, token: bytes, count: int) -> list[str]:
    return [f"{key}:part:{token.decode('ascii')}:{index}" for index in range(count)]
