"""The format of cached values: a value with a few facts about it, or the load lock of a caller who loads it.

::

    byte  0       0xFC, which no text begins with
          1       version of this format, 1
          2       flags: compressed, in parts, an error, of a journal, made plain
          3       the serializer's code, or ``l``: a load lock
          4-11    until when the value is fresh, in ms since 1970
          12-15   how long loading took, in us
          16-17   length of the list of tags
          18-     the list: a line for each tag, of its version when loading began, and its name
          then    16 bytes with the id of its journal entry, if the flags say so
          then    the value

The server removes a value when its key expires. So if clocks differ, a value may be fresh for longer or
shorter, but is never kept beyond its end.
"""

from __future__ import annotations

import struct
from typing import Final

import attrs

from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.values import compression

MAGIC: Final = 0xFC
VERSION: Final = 1

COMPRESSED: Final = 1
IN_PARTS: Final = 2
ERROR: Final = 4
JOURNALED: Final = 8
SHAPED: Final = 16
"""The value was converted to plain types; see :mod:`~pycluster.client.patterns.values.shapes`."""

_HEADER: Final = struct.Struct(">BBBBQLH")
_FRESH_UNTIL: Final = struct.Struct(">Q")
_ENTRY_ID: Final = struct.Struct(">QQ")
_LOAD_LOCK: Final = bytes((MAGIC, VERSION, 0, ord("l")))
_COST_US_MAX: Final = 2**32 - 1

HEADER_BYTES: Final = _HEADER.size


@attrs.define(eq=False)
class Entry:
    """A stored value, not decoded yet.

    Attributes:
        raw: All of its bytes, as stored.
        flags: What was done to the value.
        code: The serializer's.
        fresh_until_ms: When it should be loaded again.
        cost_us: How long loading took.
        tags: The list of its tags, see :mod:`~pycluster.client.patterns.cache.tags`.
    """

    raw: bytes
    flags: int
    code: int
    fresh_until_ms: int
    cost_us: int
    tags: bytes

    @property
    def body_at(self) -> int:
        """The position of the value."""
        return HEADER_BYTES + len(self.tags) + (_ENTRY_ID.size if self.flags & JOURNALED else 0)

    @property
    def body(self) -> bytes:
        """The value as it was stored, still compressed or as a list of parts."""
        return self.raw[self.body_at :]

    @property
    def entry_id(self) -> tuple[int, int] | None:
        """The id of the journal entry that it came with, if any; see
        :mod:`~pycluster.client.patterns.writing.journal`."""
        if not self.flags & JOURNALED:
            return None
        time_ms, number = _ENTRY_ID.unpack_from(self.raw, HEADER_BYTES + len(self.tags))
        return time_ms, number

    def payload(self) -> bytes:
        """The serialized value; raises UnreadableValueError."""
        return compression.decompress(self.body) if self.flags & COMPRESSED else self.body


@attrs.frozen
class LoadLock:
    """The load lock of a caller who is loading the value.

    Attributes:
        token: Identifies the load; callers who wait for it wait at a key with this name.
    """

    token: bytes

    @classmethod
    def of(cls, raw: bytes) -> LoadLock:
        """The lock that is stored as these bytes."""
        return cls(raw[len(_LOAD_LOCK) :])

    @property
    def raw(self) -> bytes:
        """The bytes as stored."""
        return _LOAD_LOCK + self.token


def seal(
    payload: bytes,
    *,
    code: int,
    flags: int = 0,
    fresh_until_ms: int,
    cost_us: int = 0,
    tags: bytes = b"",
    entry_id: tuple[int, int] | None = None,
    compress_above: int | None = None,
) -> bytes:
    """Put a serialized value into an envelope, compressed if it is larger than ``compress_above`` bytes."""
    if compress_above is not None and len(payload) > compress_above:
        smaller = compression.compress(payload)
        if smaller is not None:
            payload, flags = smaller, flags | COMPRESSED
    entry_id_bytes = b""
    if entry_id is not None:
        entry_id_bytes, flags = _ENTRY_ID.pack(*entry_id), flags | JOURNALED
    header = _HEADER.pack(MAGIC, VERSION, flags, code, fresh_until_ms, min(cost_us, _COST_US_MAX), len(tags))
    return b"".join((header, tags, entry_id_bytes, payload))


def open_envelope(raw: bytes) -> Entry | LoadLock:
    """Read the bytes under a key.

    Raises:
        UnreadableValueError: it was written by something else, or by a later version.
    """
    if raw[:4] == _LOAD_LOCK:
        return LoadLock(raw[4:])
    try:
        magic, version, flags, code, fresh_until_ms, cost_us, tags_size = _HEADER.unpack_from(raw)
    except struct.error:
        magic = version = None
    if magic != MAGIC:
        raise UnreadableValueError("it was not written by these patterns")
    if version != VERSION:
        raise UnreadableValueError(f"its format is version {version}, this program knows {VERSION}")
    tags = raw[HEADER_BYTES : HEADER_BYTES + tags_size] if tags_size else b""
    return Entry(raw, flags, code, fresh_until_ms, cost_us, tags)


def same_but_fresh(raw: bytes, other: bytes) -> bool:
    """Whether two envelopes differ only in ``fresh_until_ms``."""
    return raw[:4] == other[:4] and raw[12:] == other[12:]


def in_parts(start: bytes) -> bool:
    """Whether an envelope that begins with these three bytes has its value in other keys."""
    return len(start) > 2 and start[0] == MAGIC and bool(start[2] & IN_PARTS)


def fresh_for_longer(raw: bytes, until_ms: int) -> bytes:
    """The same envelope with another ``fresh_until_ms``."""
    return raw[:4] + _FRESH_UNTIL.pack(until_ms) + raw[12:]
