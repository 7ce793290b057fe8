"""The replicated data in a snapshot, and the differences between the data of two nodes.

It comprises keys, values, expiry times, field TTLs, consumer groups, memcached metadata, functions and index
definitions. It omits the state that each node maintains itself: access statistics, consumers' idle times,
index contents and the records of idempotency tokens.
"""

import enum
from itertools import zip_longest
from typing import IO

from pycluster.chaos.replicas.rdb_reader import RdbReader
from pycluster.chaos.replicas.values import read_value
from pycluster.node._engine import search_catalog_commands

type Contents = dict[str, str]
"""A text for each key, for each function library and for the index definitions. Equal data has equal text."""

_HEADER_BYTES = 9
_STRING_BYTES_MAX, _TEXT_LENGTH_MAX = 200, 8_000
"""Longer strings and collections are replaced by their digests."""
_EXCERPT_LENGTH = 60


class _Opcode(enum.IntEnum):
    FUNCTION = 0xF5
    IDLE = 0xF8
    FREQUENCY = 0xF9
    AUX = 0xFA
    RESIZE_DB = 0xFB
    EXPIRY_MS = 0xFC
    SELECT_DB = 0xFE
    EOF = 0xFF


def read_contents(snapshot: IO[bytes]) -> Contents:
    """Read all databases, including expired keys and fields that have not been deleted yet.

    Access statistics and the records of idempotency tokens are omitted, because each node maintains its own.
    Raises `SnapshotFormatError`.
    """
    reader, database, name, attributes = RdbReader(snapshot), 0, "", ""
    contents: Contents = {}
    reader.raw(_HEADER_BYTES)
    while (opcode := reader.raw(1)[0]) != _Opcode.EOF:
        match opcode:
            case _Opcode.SELECT_DB:
                database = reader.length()
            case _Opcode.RESIZE_DB:
                reader.length()
                reader.length()
            case _Opcode.IDLE:
                reader.length()
            case _Opcode.FREQUENCY:
                reader.raw(1)
            case _Opcode.EXPIRY_MS:
                attributes += f", expires at {reader.integer(8)}"
            case _Opcode.FUNCTION:
                code = reader.string()
                contents[f"library {code.splitlines()[0]!r}"] = _text(code)
            case _Opcode.AUX:
                field, data = reader.string(), reader.string()
                if field == b"pycluster-item":
                    attributes += f", memcached metadata {data!r}"
                elif field == b"pycluster-stream":
                    # The producers' settings end with the number of duplicates that this node has rejected.
                    contents[name] += f", {_text(data[:-8] if data.startswith(b'm') else data)}"
                elif field == b"pycluster-search" and (commands := search_catalog_commands(data)):
                    contents["the search catalog"] = _text(commands)
            case _:
                name = f"key {reader.string()!r} of database {database}"
                kind, value = read_value(reader, opcode)
                contents[name], attributes = f"{kind} {_text(value)}{attributes}", ""
    return contents


def describe_differences(primary: Contents, replica: Contents) -> list[str]:
    """Return one line for each item that differs, with the text around its first difference."""
    lines = []
    for name in sorted({name for name, _ in primary.items() ^ replica.items()}):
        texts = [each.get(name, "missing") for each in (primary, replica)]
        equal_length = next((at for at, pair in enumerate(zip_longest(*texts)) if pair[0] != pair[1]), 0)
        start = max(equal_length - _EXCERPT_LENGTH, 0)
        expected, found = (text[start : start + 2 * _EXCERPT_LENGTH] for text in texts)
        lines.append(f"{name} is <{expected}> on the primary, but <{found}> on the replica")
    return lines


def _text(value: object) -> str:
    if isinstance(value, bytes) and len(value) > _STRING_BYTES_MAX:
        # Texts are compared only within one process, and its 64-bit SipHash is much faster than SHA-256.
        return f"of {len(value)} bytes with hash {hash(value):x}"
    text = repr(value)
    return text if len(text) <= _TEXT_LENGTH_MAX else _text(text.encode())
