import enum
from typing import Any

import hiredis
import pytest

from pycluster.client.errors import ArgumentError, ResponseError
from pycluster.client.protocol import resp
from pycluster.client.protocol.resp import INCOMPLETE, ReplyParser, encode, pack, pack_all


def feed(parser: ReplyParser, data: bytes) -> None:
    parser.feed(data)


@pytest.mark.parametrize(
    ("value", "sent"),
    [
        (b"\x00\r\n", b"\x00\r\n"),
        ("é", "é".encode()),
        (bytearray(b"ab"), b"ab"),
        (memoryview(b"ab"), b"ab"),
        (-7, b"-7"),
        (2**70, b"1180591620717411303424"),
        (0.1, b"0.1"),
        (float("inf"), b"inf"),
        ("\udcff", b"\xff"),
    ],
)
def test_each_argument_type_has_the_expected_wire_encoding(value: Any, sent: bytes) -> None:
    assert pack(("X", value)) == b"*2\r\n$1\r\nX\r\n$%d\r\n%s\r\n" % (len(sent), sent)


class Level(enum.IntEnum):
    HIGH = 3


class NumpyFloat(float):
    """A float subclass with a custom repr, like `numpy.float64`."""

    def __repr__(self) -> str:
        return f"np.float64({float.__repr__(self)})"


@pytest.mark.parametrize(
    ("value", "sent"),
    [(Level.HIGH, b"3"), (NumpyFloat(1.5), b"1.5"), (memoryview(b"abcdef")[::2], b"ace")],
    ids=["enum", "numpy", "steps"],
)
def test_subclasses_and_strided_views_are_encoded_by_value(value: Any, sent: bytes) -> None:
    assert pack(("SET", "k", value)).endswith(b"$%d\r\n%s\r\n" % (len(sent), sent))
    assert encode(value) == sent


@pytest.mark.parametrize("value", [True, None, [], object()])
def test_unencodable_argument_is_rejected_with_its_position(value: Any) -> None:
    with pytest.raises(ArgumentError) as caught:
        pack(("SET", "k", value))
    assert caught.value.position == 2
    assert isinstance(caught.value, TypeError)


@pytest.mark.parametrize(
    ("data", "reply"),
    [
        (b"+OK\r\n", b"OK"),
        (b"$3\r\n\x00\r\n\r\n", b"\x00\r\n"),
        (b"$-1\r\n", None),
        (b"_\r\n", None),
        (b"*-1\r\n", None),
        (b":-42\r\n", -42),
        (b",1.5\r\n", 1.5),
        (b"#f\r\n", False),
        (b"%1\r\n+a\r\n:1\r\n", {b"a": 1}),
        (b"*2\r\n:1\r\n*1\r\n+x\r\n", [1, [b"x"]]),
        (b"=6\r\ntxt:ab\r\n", b"ab"),
    ],
)
def test_replies_of_both_protocols_become_python_values(data: bytes, reply: Any) -> None:
    parser = ReplyParser(decode=False)
    feed(parser, data)
    assert parser.next_reply() == reply
    assert parser.next_reply() is INCOMPLETE


def test_error_reply_is_returned_as_a_value_even_inside_an_array() -> None:
    parser = ReplyParser(decode=False)
    feed(parser, b"-ERR no\r\n*1\r\n-ERR inner\r\n")
    outer, (inner,) = parser.next_reply(), parser.next_reply()
    assert isinstance(outer, ResponseError)
    assert outer.message == "ERR no"
    assert isinstance(inner, ResponseError)


def test_decoding_is_optional_per_reply_and_tolerates_invalid_utf8() -> None:
    parser = ReplyParser(decode=True)
    feed(parser, "$2\r\né\r\n".encode() + b"$1\r\n\xff\r\n$1\r\n\xff\r\n")
    assert parser.next_reply() == "é"
    undecodable = parser.next_reply()
    assert undecodable == "\udcff"
    assert pack((undecodable,)) == b"*1\r\n$1\r\n\xff\r\n"
    assert parser.next_reply(True) == b"\xff"


def test_numbers_are_stringified_before_they_reach_hiredis(monkeypatch: pytest.MonkeyPatch) -> None:
    # hiredis dereferences a null pointer if a signal handler raises while it is formatting a number.
    passed: list[Any] = []
    monkeypatch.setattr(resp, "_pack", passed.extend)
    pack(("SET", "k", 1.5, b"PX", 60_000, NumpyFloat(2.5), Level.HIGH))
    assert passed == ["SET", "k", "1.5", b"PX", "60000", b"2.5", b"3"]


def test_a_push_is_distinguished_from_a_reply() -> None:
    parser = ReplyParser(decode=False)
    feed(parser, b">2\r\n+invalidate\r\n*1\r\n+k\r\n")
    assert type(parser.next_reply()) is hiredis.PushNotification


def test_non_resp_input_raises_protocol_error() -> None:
    parser = ReplyParser(decode=False)
    feed(parser, b"HTTP/1.1 400 Bad Request\r\n")
    with pytest.raises(hiredis.ProtocolError):
        parser.next_reply()


@pytest.mark.parametrize("value", ["é", b"\xff", "\udcff", 7, 0.5, memoryview(b"abcd")[::2]])
def test_pack_all_matches_packing_each_command(value):
    commands = [("GET", "a"), ("SET", b"b", value), ("PING",)]
    assert pack_all(commands) == [pack(command) for command in commands]


@pytest.mark.parametrize("value", [None, True, ["a"]])
def test_pack_all_rejects_an_invalid_argument(value):
    with pytest.raises(ArgumentError):
        pack_all([("GET", "a"), ("SET", "b", value)])
