"""The on-disk format of `bus.state`: a header, followed by two areas that are written alternately.

The valid area with the higher sequence number is current, so a torn write leaves the previous state intact.
The file is preallocated, so a save needs no new disk space.

=====  =====================================================
bytes  header, 4096 bytes
=====  =====================================================
8      ``PYCLBUS`` and a line feed
4      format version, big endian
4      size of each area in bytes, big endian
16     BLAKE2b of the preceding bytes
=====  =====================================================

=====  =====================================================
bytes  area
=====  =====================================================
8      sequence number, big endian; higher is newer
4      length of the body, big endian
16     BLAKE2b of the preceding bytes and the body
rest   the body: the fields of :class:`PersistentState` in CBOR
=====  =====================================================

Format versions 2 to 4 have this layout, so a file keeps its header until it has to grow.
"""

import functools
import hashlib

import attrs
import cbor2

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.wire import MessageError, from_plain, to_plain
from pycluster.runtime.frames import FrameError, decode_body

MAGIC = b"PYCLBUS\n"
FORMAT_VERSION = 4
FORMAT_VERSION_MIN = 2
HEADER_BYTES = 4_096
AREA_BYTES_MIN = 64 * 1_024
_DIGEST_BYTES = 16
_PREFIX_BYTES = len(MAGIC) + 4 + 4
_AREA_HEADER_BYTES = 8 + 4 + _DIGEST_BYTES


class StateFileError(Exception):
    """The data is not a state file of a known format version, or is truncated or corrupt."""


@attrs.frozen(kw_only=True)
class ParsedStateFile:
    """The contents of a state file, with the layout information needed for the next save."""

    state: PersistentState
    seq: int
    area_bytes: int


def area_bytes_for(body: bytes) -> int:
    """Return an area size that leaves room for `body` to at least double."""
    size = AREA_BYTES_MIN
    while size < 2 * (len(body) + _AREA_HEADER_BYTES):
        size *= 2
    return size


def encode_header(area_bytes: int) -> bytes:
    """Encode the header of a file with areas of this size."""
    prefix = MAGIC + FORMAT_VERSION.to_bytes(4, "big") + area_bytes.to_bytes(4, "big")
    return (prefix + checksum(prefix)).ljust(HEADER_BYTES, b"\0")


def encode_body(state: PersistentState) -> bytes:
    """Encode the persistent state as CBOR."""
    return cbor2.dumps(to_plain(state))


def encode_area(seq: int, body: bytes) -> bytes:
    """Encode an area: sequence number, length, checksum and body."""
    prefix = seq.to_bytes(8, "big") + len(body).to_bytes(4, "big")
    return prefix + checksum(prefix + body) + body


def area_offset(seq: int, area_bytes: int) -> int:
    """Return the file offset of the area that this sequence number is written to."""
    return HEADER_BYTES + seq % 2 * area_bytes


def parse(data: bytes) -> ParsedStateFile:
    """Parse the contents of a state file.

    Raises:
        StateFileError: the data is invalid; the message gives the reason.
    """
    if len(data) < _PREFIX_BYTES + _DIGEST_BYTES:
        raise StateFileError(f"the state file is truncated: it has only {len(data)} bytes")
    if data[: len(MAGIC)] != MAGIC:
        raise StateFileError("not a state file: the magic number is wrong")
    version = int.from_bytes(data[len(MAGIC) : len(MAGIC) + 4], "big")
    if not FORMAT_VERSION_MIN <= version <= FORMAT_VERSION:
        raise StateFileError(
            f"unknown format version {version}: this release supports versions up to {FORMAT_VERSION}"
        )
    prefix, digest = data[:_PREFIX_BYTES], data[_PREFIX_BYTES : _PREFIX_BYTES + _DIGEST_BYTES]
    if digest != checksum(prefix):
        raise StateFileError("header checksum mismatch: the file is corrupt")
    area_bytes = int.from_bytes(prefix[len(MAGIC) + 4 :], "big")
    if len(data) != HEADER_BYTES + 2 * area_bytes:
        raise StateFileError(f"the file has {len(data)} bytes instead of {HEADER_BYTES + 2 * area_bytes}")
    areas = (data[HEADER_BYTES : HEADER_BYTES + area_bytes], data[HEADER_BYTES + area_bytes :])
    valid = [found for each in areas if (found := _parse_area(each)) is not None]
    if not valid:
        raise StateFileError("both copies of the state in the file are corrupt")
    seq, body = max(valid)
    return ParsedStateFile(state=_decode_state(body), seq=seq, area_bytes=area_bytes)


@functools.lru_cache(maxsize=1)
def _decode_state(body: bytes) -> PersistentState:
    # The supervisor reads each version several times, and the cost of decoding grows with the users.
    return decode_record(PersistentState, body)


def _parse_area(data: bytes) -> tuple[int, bytes] | None:
    prefix, digest = data[:12], data[12:_AREA_HEADER_BYTES]
    body = data[_AREA_HEADER_BYTES : _AREA_HEADER_BYTES + int.from_bytes(prefix[8:], "big")]
    if digest != checksum(prefix + body):
        return None
    return int.from_bytes(prefix[:8], "big"), body


def decode_record[T](kind: type[T], body: bytes) -> T:
    """Decode a CBOR body. Raises `StateFileError`."""
    try:
        return from_plain(kind, decode_body(body), "state")
    except (FrameError, MessageError) as exc:
        raise StateFileError(str(exc)) from exc


def checksum(data: bytes) -> bytes:
    """Return the BLAKE2b checksum of a header or an area."""
    return hashlib.blake2b(data, digest_size=_DIGEST_BYTES).digest()
