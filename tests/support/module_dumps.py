"""RDB files with module data, built by hand because no server in the tests has modules."""

import string

_ALPHABET = string.ascii_uppercase + string.ascii_lowercase + string.digits + "-_"
SKIPPED_INDEXES = "skipped search index definitions of module type ft_index0"
REFUSED_VALUE = "key 'series' is a value of a module (type TSDB-TYPE)"


def dump_with_index() -> bytes:
    """A search index definition, and the string `k` with the value `v`."""
    return _dump(b"\xf7" + _type_id("ft_index0") + b"\x02\x01" + b"\x05\x03idx\x00" + b"\x00\x01k\x01v")


def dump_with_json() -> bytes:
    """The document `{"a":[1,true]}` twice: `text` as Redis Stack saves it, and `cbor` as Redis 8.8 does."""
    text = b"\x07\x04text" + _type_id("ReJSON-RL") + b'\x05\x0e{"a":[1,true]}\x00'
    cbor = b"\x07\x04cbor" + _type_id("ReJSON-RL", version=4) + b"\x05\x06\xa1\x61a\x82\x01\xf5\x00"
    return _dump(text + cbor)


def dump_with_time_series() -> bytes:
    """The key `series`, whose type is not supported."""
    return _dump(b"\x07\x06series" + _type_id("TSDB-TYPE") + b"\x02\x01\x00")


def dump_with_large_count() -> bytes:
    """The count-min sketch `hits` as Redis 8.12 saves it, with one 8-byte counter above 32 bits."""
    fields = b"\x02\x01\x02\x01\x02\x00\x02\x08" + b"\x05\x08" + (2**32).to_bytes(8, "little")
    return _dump(b"\x07\x04hits" + _type_id("CMSk-TYPE", version=1) + fields + b"\x00")


def dump_of_version(version: str) -> bytes:
    """A snapshot that records this Redis version. Its count-min sketch `small` has one counter of 8 bits."""
    fields = b"\x02\x01\x02\x01\x02\x00\x02\x01" + b"\x05\x01\x00"
    sketch = b"\x07\x05small" + _type_id("CMSk-TYPE", version=1) + fields + b"\x00"
    return _dump(b"\xfa\x09redis-ver" + bytes([len(version)]) + version.encode() + sketch)


def _dump(records: bytes) -> bytes:
    # A checksum of zero is not verified.
    return b"REDIS0011" + records + b"\xff" + bytes(8)


def _type_id(name: str, version: int = 3) -> bytes:
    number = 0
    for character in name:
        number = number << 6 | _ALPHABET.index(character)
    return b"\x81" + (number << 10 | version).to_bytes(8, "big")
