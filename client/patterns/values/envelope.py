"""The storage format of a cache key: either a value with its metadata, or a load lock.

::

    byte  0       0xFC, which never starts valid UTF-8
          1       format version, 1
          2       flags: COMPRESSED, MULTIPART, ERROR, JOURNALED, TYPE_CONVERTED, UNWRITTEN, UNCONFIRMED,
                  FINGERPRINT
          3       the serializer's code, or ``l`` for a load lock
          4-11    the time until which the value is fresh, in Unix ms
          12-15   the duration of the load, in microseconds, or 0 if no loader stored the value
          16-17   the length of the tag list, including the fingerprint's line
          18-     the tag list: one line per tag, with its version at load start and its name
          then    a line with the result's code digest and fingerprint, if FINGERPRINT is set
          then    the 16-byte journal entry ID, if JOURNALED is set
          then    the value

The fingerprint's line has the form of a tag that never exists. A client that does not know the flag therefore
treats the value as invalidated. The code digest takes the place of that tag's version, which release 0.10.0
does not read.

The server removes a value when its key expires. Clock skew can therefore lengthen or shorten a value's
freshness, but the value never outlives its TTL.
"""

import functools
import struct
from typing import Final

import attrs

from pycluster.client.patterns.errors import SerializationError, UnreadableValueError
from pycluster.client.patterns.steps.versions import INVALID_VERSION, VERSION_LENGTH
from pycluster.client.patterns.values import compression

MAGIC: Final = 0xFC
VERSION: Final = 1

FLAG_COMPRESSED: Final = 1
FLAG_MULTIPART: Final = 2
FLAG_ERROR: Final = 4
FLAG_JOURNALED: Final = 8
FLAG_TYPE_CONVERTED: Final = 16
"""With a fingerprint, the value has the state format. Without one, it is the plain form of a typed result
that release 0.9.0 or earlier stored.
"""
FLAG_UNWRITTEN: Final = 32
"""A write-behind value that the database does not have yet. A reload would return an older value."""
FLAG_UNCONFIRMED: Final = 64
"""An unwritten value whose change may have left the journal before the value was stored."""
FLAG_FINGERPRINT: Final = 128
"""The value is valid only for a loader with the same classes and version."""

PROTECTED_PREFIX: Final = bytes((MAGIC, VERSION, FLAG_JOURNALED | FLAG_UNWRITTEN))
"""A pycluster node does not evict a string with this start (``crates/store/src/evict/coordination.rs``)."""

_HEADER: Final = struct.Struct(">BBBBQLH")
_FRESH_UNTIL_STRUCT: Final = struct.Struct(">Q")
_ENTRY_ID_STRUCT: Final = struct.Struct(">QQ")
_LOAD_LOCK_CODE: Final = ord("l")
_LOAD_LOCK_PREFIX: Final = bytes((MAGIC, VERSION, 0, _LOAD_LOCK_CODE))
_LOAD_TIME_US_MAX: Final = 2**32 - 1
_FINGERPRINT_OFFSET: Final = VERSION_LENGTH + 1
_FINGERPRINT_BYTES: Final = 16

NO_CODE_DIGEST: Final = INVALID_VERSION
"""The code digest of a value or a reader that has none."""
HEADER_BYTES: Final = _HEADER.size
FINGERPRINT_LINE_BYTES: Final = _FINGERPRINT_OFFSET + _FINGERPRINT_BYTES + 1
ENVELOPE_BYTES_MAX: Final = 512 * 2**20
"""The longest string that a server accepts by default."""
FOREVER_MS: Final = 2**63
"""The ``fresh_until_ms`` of a value that has no loader, and is therefore never refreshed."""


@attrs.define(eq=False)
class Entry:
    """A stored value that has not been decoded yet.

    Attributes:
        raw: The complete envelope, as stored.
        flags: The header's flag bits.
        code: The serializer's code.
        fresh_until_ms: The Unix time at which the value becomes stale.
        cost_us: The duration of the load.
        tags: The encoded tag list. See :mod:`~pycluster.client.patterns.cache.tags`.
    """

    raw: bytes
    flags: int
    code: int
    fresh_until_ms: int
    cost_us: int
    tags: bytes

    @property
    def body_offset(self) -> int:
        """The offset of the value in ``raw``."""
        offset = HEADER_BYTES + len(self.tags) + (_ENTRY_ID_STRUCT.size if self.flags & FLAG_JOURNALED else 0)
        return offset + FINGERPRINT_LINE_BYTES if self.flags & FLAG_FINGERPRINT else offset

    @property
    def fingerprint(self) -> bytes:
        """The result's fingerprint, or b"" if it has none."""
        start = HEADER_BYTES + len(self.tags) + _FINGERPRINT_OFFSET
        return self.raw[start : start + _FINGERPRINT_BYTES] if self.flags & FLAG_FINGERPRINT else b""

    @property
    def code_digest(self) -> bytes:
        """The digest of the function that returned the result, or :data:`NO_CODE_DIGEST`."""
        start = HEADER_BYTES + len(self.tags)
        return self.raw[start : start + VERSION_LENGTH] if self.flags & FLAG_FINGERPRINT else NO_CODE_DIGEST

    @property
    def body(self) -> bytes:
        """The value as stored: possibly compressed, or a reference to its parts."""
        return self.raw[self.body_offset :]

    @property
    def entry_id(self) -> tuple[int, int] | None:
        """The ID of the value's journal entry, if any. See
        :mod:`~pycluster.client.patterns.writing.journal`.
        """
        if not self.flags & FLAG_JOURNALED:
            return None
        time_ms, number = _ENTRY_ID_STRUCT.unpack_from(self.raw, self.body_offset - _ENTRY_ID_STRUCT.size)
        return time_ms, number

    @property
    def has_unique_id(self) -> bool:
        """Whether the value's ID is from :func:`with_unique_id`, and not that of a journal entry."""
        return (entry_id := self.entry_id) is not None and entry_id[0] == 0

    def payload(self) -> bytes:
        """Return the serialized value, decompressed if necessary. Raises UnreadableValueError."""
        if not self.flags & (FLAG_COMPRESSED | FLAG_JOURNALED):  # the usual case, without two property calls
            return self.raw[HEADER_BYTES + (self.raw[HEADER_BYTES - 2] << 8 | self.raw[HEADER_BYTES - 1]) :]
        return compression.decompress(self.body) if self.flags & FLAG_COMPRESSED else self.body


@attrs.frozen
class LoadLock:
    """The lock of a caller that is loading the value.

    Attributes:
        token: Identifies the load. Waiters block on a key derived from it.
    """

    token: bytes

    @classmethod
    def from_bytes(cls, raw: bytes) -> LoadLock:
        """Parse a lock from its stored bytes."""
        return cls(raw[len(_LOAD_LOCK_PREFIX) :])

    @property
    def raw(self) -> bytes:
        """The lock as stored."""
        return _LOAD_LOCK_PREFIX + self.token


def pack_envelope(
    payload: bytes,
    *,
    code: int,
    flags: int = 0,
    fresh_until_ms: int,
    cost_us: int = 0,
    tags: bytes = b"",
    fingerprint: bytes = b"",
    code_digest: bytes = NO_CODE_DIGEST,
    entry_id: tuple[int, int] | None = None,
    compress_above: int | None = None,
) -> bytes:
    """Wrap a serialized value in an envelope, compressing it if it exceeds ``compress_above`` bytes."""
    if compress_above is not None and len(payload) > compress_above:
        # A value that would not fit otherwise is compressed even if a sample shows no saving.
        compressed = compression.compress(payload, may_sample=len(payload) < ENVELOPE_BYTES_MAX // 2)
        if compressed is not None:
            payload, flags = compressed, flags | FLAG_COMPRESSED
    if fingerprint:
        tags, flags = tags + fingerprint_line(code_digest, fingerprint), flags | FLAG_FINGERPRINT
    entry_id_bytes = b""
    if entry_id is not None:
        entry_id_bytes, flags = _ENTRY_ID_STRUCT.pack(*entry_id), flags | FLAG_JOURNALED
    header = _HEADER.pack(
        MAGIC, VERSION, flags, code, fresh_until_ms, min(cost_us, _LOAD_TIME_US_MAX), len(tags)
    )
    if (size := HEADER_BYTES + len(tags) + len(entry_id_bytes) + len(payload)) > ENVELOPE_BYTES_MAX:
        raise SerializationError(
            payload, f"its size of {size >> 20} MiB exceeds the limit of {ENVELOPE_BYTES_MAX >> 20} MiB"
        )
    return b"".join((header, tags, entry_id_bytes, payload))


def fingerprint_line(code_digest: bytes, fingerprint: bytes) -> bytes:
    """Return the line that follows the tag list if ``FLAG_FINGERPRINT`` is set."""
    return b"%b=%b\n" % (code_digest, fingerprint)


@functools.cache
def plain_header(code: int) -> bytes:
    """Return the header of a value that has no flags and no tags, and is fresh forever."""
    return pack_envelope(b"", code=code, fresh_until_ms=FOREVER_MS)


def parse_envelope(raw: bytes) -> Entry | LoadLock:
    """Parse the bytes stored under a key.

    Raises:
        UnreadableValueError: the data was written by another program or by a later version.
    """
    if raw[:4] == _LOAD_LOCK_PREFIX:
        return LoadLock(raw[4:])
    try:
        magic, version, flags, code, fresh_until_ms, cost_us, tags_size = _HEADER.unpack_from(raw)
    except struct.error:
        magic = version = None
    if magic != MAGIC:
        raise UnreadableValueError("it was not written by a pycluster cache")
    if version != VERSION:
        raise UnreadableValueError(
            f"it has format version {version}, but this client supports version {VERSION}"
        )
    tags = stored_tags(raw) if tags_size else b""
    return Entry(raw, flags, code, fresh_until_ms, cost_us, tags)


def parse_if_tagged(raw: bytes, tags: bytes | None) -> Entry | None:
    """Return the entry if ``raw`` is a readable value with exactly this tag list, and None otherwise."""
    if tags is None or len(raw) < HEADER_BYTES:
        return None
    magic, version, flags, code, fresh_until_ms, cost_us, tags_size = _HEADER.unpack_from(raw)
    if flags & FLAG_FINGERPRINT:
        tags_size -= FINGERPRINT_LINE_BYTES
    if (
        magic != MAGIC
        or version != VERSION
        or tags_size != len(tags)
        or (code == _LOAD_LOCK_CODE and not flags)
    ):
        return None
    if tags and not raw.startswith(tags, HEADER_BYTES):
        return None
    return Entry(raw, flags, code, fresh_until_ms, cost_us, tags)


def parse_if_value(raw: bytes) -> Entry | None:
    """Return the entry if ``raw`` is a readable value, and None otherwise."""
    return parse_if_tagged(raw, stored_tags(raw))


def equal_except_freshness(raw: bytes, other: bytes) -> bool:
    """Return whether two envelopes are equal except for ``fresh_until_ms``."""
    return raw[:4] == other[:4] and raw[12:] == other[12:]


def is_multipart(start: bytes) -> bool:
    """Return whether an envelope's first three bytes indicate a value that is split into parts."""
    return len(start) > 2 and start[0] == MAGIC and bool(start[2] & FLAG_MULTIPART)


def has_fingerprint(start: bytes) -> bool:
    """Return whether an envelope's first three bytes indicate a result with a fingerprint."""
    return len(start) > 2 and start[0] == MAGIC and bool(start[2] & FLAG_FINGERPRINT)


def fresh_until_of(start: bytes) -> int | None:
    """Return ``fresh_until_ms`` from the first bytes of a string, or None if it is not an envelope."""
    if len(start) < HEADER_BYTES or start[0] != MAGIC:
        return None
    return int(_FRESH_UNTIL_STRUCT.unpack_from(start, 4)[0])


def with_unique_id(raw: bytes, number: int) -> bytes:
    """Return the envelope with the ID ``(0, number)``, which precedes the ID of every real journal entry.

    An envelope keeps its ID if that has this form already, or if its change is not written yet.
    """
    entry = parse_envelope(raw)
    if not isinstance(entry, Entry) or entry.flags & FLAG_UNWRITTEN or entry.has_unique_id:
        return raw
    return replace_id(entry, (0, number))


def replace_id(entry: Entry, entry_id: tuple[int, int]) -> bytes:
    """Return the envelope with this journal entry ID."""
    raw, offset = entry.raw, entry.body_offset
    start = offset - _ENTRY_ID_STRUCT.size if entry.flags & FLAG_JOURNALED else offset
    flags = bytes([entry.flags | FLAG_JOURNALED])
    return b"".join((raw[:2], flags, raw[3:start], _ENTRY_ID_STRUCT.pack(*entry_id), raw[offset:]))


def stored_tags(raw: bytes) -> bytes:
    """Return the tag list of an envelope, or b"" if ``raw`` is not one."""
    if len(raw) < HEADER_BYTES or raw[0] != MAGIC or raw[:4] == _LOAD_LOCK_PREFIX:
        return b""
    return raw[HEADER_BYTES : HEADER_BYTES + tag_list_bytes(raw)]


def tag_list_bytes(start: bytes) -> int:
    """Return the length of an envelope's tag list, given at least its header."""
    size = int.from_bytes(start[HEADER_BYTES - 2 : HEADER_BYTES])
    return size - FINGERPRINT_LINE_BYTES if start[2] & FLAG_FINGERPRINT else size


def replace_tags(entry: Entry, tags: bytes) -> Entry:
    """Return the entry with another tag list."""
    rest = memoryview(entry.raw)[HEADER_BYTES + len(entry.tags) :]
    size = len(tags) + (FINGERPRINT_LINE_BYTES if entry.flags & FLAG_FINGERPRINT else 0)
    raw = b"".join((entry.raw[: HEADER_BYTES - 2], size.to_bytes(2), tags, rest))
    return attrs.evolve(entry, raw=raw, tags=tags)


def with_fresh_until(raw: bytes, until_ms: int) -> bytes:
    """Return a copy of the envelope with a new ``fresh_until_ms``."""
    return raw[:4] + _FRESH_UNTIL_STRUCT.pack(until_ms) + raw[12:]
