"""Reads and frees the values above 1 MiB that releases up to 0.7.0 split across several keys.

The value's own key holds an envelope that ends with a reference to the parts. Values are no longer split,
because a server deletes, expires and evicts each key separately.
"""

import logging
import re
import struct
from collections.abc import Iterable, Sequence
from typing import Any, Final

from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.steps.steps import SendAll, Steps, write_request
from pycluster.client.patterns.values.envelope import FLAG_MULTIPART, Entry
from pycluster.client.protocol.command_table import IDEMPOTENT
from pycluster.client.protocol.request import Request

log = logging.getLogger(__name__)

_SEARCH_PART_KEY_SUFFIX: Final = re.compile(r":part:[0-9a-f]{16}:[0-9]+$").search
_PARTS_REFERENCE_STRUCT: Final = struct.Struct(">16sH")
_MATCH_REFERENCE: Final = re.compile(rb"[0-9a-f]{16}[\0-\2].", re.DOTALL).fullmatch
_REFERENCE_OFFSET: Final = -_PARTS_REFERENCE_STRUCT.size
_END_BYTES: Final = 32
"""Longer than a reference, and than a lock's token."""


def read_references(keys: Iterable[str]) -> list[Request[Any]]:
    """Build the reads to pipeline before the writes of ``keys``. Pass their replies to :func:`free_parts`."""
    return [
        # The last argument is `use_token`. A keyword argument would double the cost of a request.
        Request(("GETRANGE", key, -_END_BYTES, -1), key, IDEMPOTENT, None, True, (), 0, None, False)
        for key in keys
    ]


def free_parts(keys: Iterable[str], removed: Iterable[object]) -> Steps[None]:
    """Delete the parts of removed values, given each value or its last bytes.

    A value that only resembles a reference is harmless, because the keys of its parts do not exist.
    """
    parts: list[str] = []
    for key, raw in zip(keys, removed, strict=True):
        if type(raw) is bytes and (reference := _MATCH_REFERENCE(raw[_REFERENCE_OFFSET:])):
            parts += _build_part_keys(key, *_PARTS_REFERENCE_STRUCT.unpack(reference[0]))
    if parts:
        replies = yield SendAll(
            [write_request("UNLINK", one, repeatable=True) for one in parts], cleanup=True
        )
        if errors := [reply for reply in replies if isinstance(reply, Exception)]:
            log.warning("%d parts of removed values remain until they expire: %s", len(errors), errors[0])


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


def is_part_key(name: str) -> bool:
    """Return whether a key holds a part of a value rather than a value."""
    return _SEARCH_PART_KEY_SUFFIX(name) is not None


def _build_part_keys(key: str, token: bytes, count: int) -> list[str]:
    return [f"{key}:part:{token.decode('ascii')}:{index}" for index in range(count)]
