"""Decodes the values of a snapshot into a form that depends on neither their encoding nor their hash order.

The engine's own loader is not used, so that a fault in it cannot hide a difference.
"""

import enum
import struct
from collections.abc import Callable, Iterator, Mapping
from functools import partial

from pycluster.chaos.replicas.rdb_reader import RdbReader, SnapshotFormatError

_NO_EXPIRY = -1
_PLAIN_LIST_NODE = 1
_ENTRY_DELETED, _ENTRY_HAS_SAME_FIELDS = 1, 2
_STREAM_ID = struct.Struct(">QQ")


class _ModuleField(enum.IntEnum):
    UNSIGNED = 2
    FLOAT = 3
    DOUBLE = 4
    STRING = 5


def read_value(reader: RdbReader, type_code: int) -> tuple[str, object]:
    """Read a value, and return the name of its type and its contents. Raises `SnapshotFormatError`."""
    if type_code not in _TYPES:
        raise SnapshotFormatError(f"the snapshot has the unsupported type {type_code}")
    name, read = _TYPES[type_code]
    return name, read(reader)


def _list(reader: RdbReader) -> object:
    elements = []
    for _ in range(reader.length()):
        elements += [reader.string()] if reader.length() == _PLAIN_LIST_NODE else reader.listpack()
    return elements


def _hash(reader: RdbReader, *, has_expiries: bool) -> object:
    return sorted(
        (reader.string(), reader.string(), reader.integer(8) if has_expiries else _NO_EXPIRY)
        for _ in range(reader.length())
    )


def _sorted_set(reader: RdbReader) -> object:
    # Adding 0.0 drops the sign of a negative zero, as the listpack encoding does.
    return sorted(
        (reader.string(), struct.unpack("<d", reader.raw(8))[0] + 0.0) for _ in range(reader.length())
    )


def _pairs(reader: RdbReader) -> Iterator[tuple[bytes, bytes]]:
    elements = reader.listpack()
    return zip(elements[::2], elements[1::2], strict=True)


def _module_value(reader: RdbReader) -> object:
    """Read the type ID and the fields of a JSON document, a sketch or a vector set."""
    fields: list[object] = [reader.length()]
    while opcode := reader.length():
        match opcode:
            case _ModuleField.UNSIGNED:
                fields.append(reader.length())
            case _ModuleField.FLOAT:
                fields += struct.unpack("<f", reader.raw(4))
            case _ModuleField.DOUBLE:
                fields += struct.unpack("<d", reader.raw(8))
            case _ModuleField.STRING:
                fields.append(reader.string())
            case _:
                raise SnapshotFormatError(f"the snapshot has the unsupported module opcode {opcode}")
    return fields


def _stream(reader: RdbReader, *, consumer_times: int) -> object:
    return {
        "entries": [entry for _ in range(reader.length()) for entry in _stream_node(reader)],
        "length": reader.length(),
        **{name: (reader.length(), reader.length()) for name in ("last ID", "first ID", "max deleted ID")},
        "entries added": reader.length(),
        "groups": [_consumer_group(reader, consumer_times) for _ in range(reader.length())],
    }


def _stream_node(reader: RdbReader) -> Iterator[object]:
    base_ms, base_sequence = _STREAM_ID.unpack(reader.string())
    take = iter(reader.listpack()).__next__
    count = int(take()) + int(take())
    names = [take() for _ in range(int(take()))]
    take()  # The terminator of the field names.
    for _ in range(count):
        flags = int(take())
        entry_id = (base_ms + int(take())) % 2**64, (base_sequence + int(take())) % 2**64
        if flags & _ENTRY_HAS_SAME_FIELDS:
            fields = [(name, take()) for name in names]
        else:
            fields = [(take(), take()) for _ in range(int(take()))]
        take()  # The entry's element count.
        if not flags & _ENTRY_DELETED:
            yield entry_id, fields


def _consumer_group(reader: RdbReader, consumer_times: int) -> object:
    def entry_id() -> object:
        return _STREAM_ID.unpack(reader.raw(_STREAM_ID.size))

    def consumer() -> object:
        name = reader.string()
        # As in Redis, a consumer's seen time and active time are not replicated.
        reader.raw(8 * consumer_times)
        return name, [entry_id() for _ in range(reader.length())]

    return {
        "name": reader.string(),
        "last delivered ID": (reader.length(), reader.length()),
        "entries read": reader.length(),
        "pending": [(entry_id(), reader.integer(8), reader.length()) for _ in range(reader.length())],
        "consumers": [consumer() for _ in range(reader.length())],
    }


_TYPES: Mapping[int, tuple[str, Callable[[RdbReader], object]]] = {
    0: ("string", RdbReader.string),
    2: ("set", lambda reader: sorted(reader.string() for _ in range(reader.length()))),
    4: ("hash", partial(_hash, has_expiries=False)),
    5: ("zset", _sorted_set),
    7: ("module", _module_value),
    11: ("set", lambda reader: sorted(reader.intset())),
    16: ("hash", lambda reader: sorted((name, value, _NO_EXPIRY) for name, value in _pairs(reader))),
    17: ("zset", lambda reader: sorted((member, float(score) + 0.0) for member, score in _pairs(reader))),
    18: ("list", _list),
    19: ("stream", partial(_stream, consumer_times=1)),
    20: ("set", lambda reader: sorted(reader.listpack())),
    21: ("stream", partial(_stream, consumer_times=2)),
    22: ("hash", partial(_hash, has_expiries=True)),
}
"""The types that a node sends to a replica, by their codes in `crates/store/src/rdb/opcode.rs`."""
