"""Parsing of a source's replication stream, split into arbitrary chunks."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.node.replication.handshake import SyncStart
from pycluster.transfer.errors import SourceError
from pycluster.transfer.translation.stream import KeyRecord, SourceStream, StreamCommand, encoded_size

ID = "a" * 40
EOF_MARK = b"m" * 40
# No checksum (zero), one key "k" with the string "v" that expires at 513, in database 0.
SNAPSHOT = b"REDIS0011\xfe\x00\xfc\x01\x02" + bytes(6) + b"\x00\x01k\x01v\xff" + bytes(8)
SET = b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$4\r\n\r\n\r\n\r\n"
PING = b"*1\r\n$4\r\nPING\r\n"


def start(*, full: bool) -> SyncStart:
    return SyncStart(full=full, replication_id=ID, offset=100, received=b"")


def feed(stream: SourceStream, data: bytes, cuts: list[int] | None = None) -> list[KeyRecord | StreamCommand]:
    items: list[KeyRecord | StreamCommand] = []
    for size in [*(cuts or []), len(data)]:
        piece, data = data[:size], data[size:]
        items += stream.feed(piece)
    return items


@given(cuts=st.lists(st.integers(1, 60), max_size=30), marked=st.booleans())
def test_parsing_is_independent_of_chunk_boundaries(cuts: list[int], marked: bool) -> None:
    stream = SourceStream(start(full=True))
    framed = (
        b"$EOF:" + EOF_MARK + b"\r\n" + SNAPSHOT + EOF_MARK
        if marked
        else b"$%d\r\n%s" % (len(SNAPSHOT), SNAPSHOT)
    )
    record, *commands = feed(stream, b"\n\n" + framed + SET + PING, cuts)
    assert isinstance(record, KeyRecord)
    assert (record.db, record.key, record.expiry_ms) == (0, b"k", 513)
    assert record.payload[:].startswith(b"\x00\x01v\x0b\x00")
    assert commands == [
        StreamCommand([b"SET", b"k", b"\r\n\r\n"], 100 + len(SET)),
        StreamCommand([b"PING"], 100 + len(SET) + len(PING)),
    ]
    assert stream.snapshot_done
    assert stream.offset == 100 + len(SET) + len(PING)


def test_partial_command_does_not_advance_offset() -> None:
    stream = SourceStream(start(full=False))
    assert feed(stream, SET[:10]) == []
    assert stream.offset == 100


@given(args=st.lists(st.binary(max_size=120), min_size=1, max_size=120))
def test_encoded_bytes_matches_resp_length(args: list[bytes]) -> None:
    encoded = b"*%d\r\n" % len(args) + b"".join(b"$%d\r\n%s\r\n" % (len(arg), arg) for arg in args)
    assert encoded_size(args) == len(encoded)


@pytest.mark.parametrize(
    ("data", "text"),
    [
        (b"+OK\r\n", "invalid snapshot header"),
        (b"$x\r\n", "invalid snapshot header"),
        (b"x" * 2_000, "invalid snapshot header"),
        (b"$9\r\nREDIS9999", "cannot parse the source's snapshot"),
        (b"$12\r\n" + SNAPSHOT, "announced length"),
        (b"$EOF:" + EOF_MARK + b"\r\n" + SNAPSHOT[:-9] + EOF_MARK, "does not end"),
        (b"$99\r\n" + SNAPSHOT, "announced length"),
        (b"$EOF:" + EOF_MARK + b"\r\n" + SNAPSHOT + b"n" * 40, "does not end"),
        (b"$%d\r\n%s" % (len(SNAPSHOT), SNAPSHOT) + b":1\r\n", "expected a command"),
        (
            b"$%d\r\n%s" % (len(SNAPSHOT), SNAPSHOT) + b"nonsense\r\n",
            "cannot parse the source's replication stream",
        ),
    ],
)
def test_malformed_stream_raises_source_error(data: bytes, text: str) -> None:
    with pytest.raises(SourceError, match=text):
        feed(SourceStream(start(full=True)), data)
