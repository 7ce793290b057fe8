"""How the bus parses the frames on the nodes' pub/sub links."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.cluster.pubsub.frames import BatchReader, LinkError, encode_hello

A, B = b"a" * 40, b"b" * 40
HELLO = encode_hello("c" * 40)


def batch(node_ids: bytes, messages: bytes) -> bytes:
    """Encode a batch frame as the engine does."""
    return struct.pack("<BII", 4, len(node_ids), len(messages)) + node_ids + messages


@given(cuts=st.lists(st.integers(1, 60), max_size=20))
def test_batches_are_parsed_regardless_of_how_the_stream_is_split(cuts: list[int]) -> None:
    data = HELLO + b"".join(batch(A + b" " + B, b"%d" % number * 9) for number in range(3)) + batch(B, b"")
    reader, found = BatchReader(), []
    for cut in cuts:
        found += reader.feed(data[:cut])
        data = data[cut:]
    found += reader.feed(data)
    assert reader.sender == "c" * 40
    assert b"".join(messages for _, messages in found) == b"0" * 9 + b"1" * 9 + b"2" * 9
    assert found[-1] == (B, b"")


def test_consecutive_batches_for_the_same_nodes_are_merged() -> None:
    data = HELLO + batch(A, b"1") + batch(A, b"2") + batch(B, b"3") + batch(A, b"4")
    assert BatchReader().feed(data) == [(A, b"12"), (B, b"3"), (A, b"4")]


@pytest.mark.parametrize(
    "data",
    [
        b"GET / HTTP/1.1\r\n\r\n",
        batch(A, b"x"),
        HELLO + HELLO,
        HELLO.replace(b"link 1", b"link 9"),
        HELLO + struct.pack("<BII", 4, 1 << 30, 0),
        HELLO + struct.pack("<BII", 4, 1, 1 << 30),
    ],
    ids=["nonsense", "nameless", "twice", "other protocol", "long names", "long batch"],
)
def test_invalid_frame_raises_link_error(data: bytes) -> None:
    with pytest.raises(LinkError):
        BatchReader().feed(data)
