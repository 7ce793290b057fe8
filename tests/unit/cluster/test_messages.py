"""Messages round-trip through CBOR, and malformed messages are rejected."""

from typing import Any

import attrs
import cbor2
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.tiers import RUN_ALL
from unit.cluster.cluster_strategies import MESSAGE_CLASSES, any_message, instances
from unit.cluster.plans import planned_view

from pycluster.cluster.messages.local import MessageError, NodeExited, NodeHello, NodeWelcome, decode, encode
from pycluster.runtime.frames import decode_body

ID = "a" * 40
HELLO = encode(NodeHello(node_id=ID, run_id="b" * 40, pid=7, host="127.0.0.1", port=7000))


@pytest.mark.parametrize("kind", MESSAGE_CLASSES, ids=lambda kind: kind.__name__)
@settings(max_examples=20 if RUN_ALL else 6, deadline=None)
@given(data=st.data())
def test_every_message_round_trips(kind: type[Any], data: st.DataObject) -> None:
    message = data.draw(instances(kind))
    assert decode(decode_body(cbor2.dumps(encode(message)))) == message


def test_message_is_encoded_as_a_map_of_version_type_and_fields() -> None:
    assert encode(NodeExited(node_id=ID, run_id=ID, exit_status=-9)) == {
        "v": 1,
        "t": "NodeExited",
        "node_id": ID,
        "run_id": ID,
        "exit_status": -9,
    }


@pytest.mark.parametrize(
    ("change", "error"),
    [
        ({"v": 2}, "unsupported protocol version 2"),
        ({"v": True}, "protocol version True"),
        ({"t": "NodeFarewell"}, "unknown message 'NodeFarewell'"),
        ({"t": ["NodeHello"]}, "unknown message"),
        ({"node_id": ID.upper()}, "node_id must be 40 hexadecimal digits"),
        ({"node_id": None}, r"NodeHello\.node_id must be str, not NoneType"),
        ({"pid": "7"}, r"NodeHello\.pid must be int, not str"),
        ({"pid": True}, r"NodeHello\.pid must be int, not bool"),
        ({"pid": -1}, "pid"),
        ({"port": 65_536}, "port"),
        ({"host": "two words"}, "host is not a valid host name"),
        ({"pid": 2**63}, "64 bits"),
    ],
)
def test_invalid_message_is_rejected_with_an_error_that_names_the_field(
    change: dict[str, Any], error: str
) -> None:
    with pytest.raises(MessageError, match=error):
        decode({**HELLO, **change})


def test_unknown_fields_from_a_newer_version_are_ignored() -> None:
    assert decode({**HELLO, "colour": "red"}) == decode(HELLO)


@pytest.mark.parametrize("field", sorted(HELLO))
def test_message_with_a_missing_field_is_rejected(field: str) -> None:
    with pytest.raises(MessageError, match=r"is missing the field|version|unknown message"):
        decode({key: value for key, value in HELLO.items() if key != field})


def test_encoding_a_non_message_raises_type_error() -> None:
    with pytest.raises(TypeError, match="not a registered message type"):
        encode(attrs.make_class("Stray", ["field"])(field=1))


plain_values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=5) | st.binary(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner, max_size=3),
)


@settings(deadline=None)
@given(message=any_message(), data=st.data())
def test_arbitrary_field_value_decodes_or_raises_message_error(message: Any, data: st.DataObject) -> None:
    frame = encode(message)
    frame[data.draw(st.sampled_from(sorted(frame)))] = data.draw(plain_values)
    try:
        decoded = decode(frame)
    except MessageError:
        return
    received = {name: value for name, value in frame.items() if name in encode(message)} | {"v": 1}
    # A field added in a later release is omitted on encoding if it has its default value.
    assert encode(decoded).keys() <= received.keys()
    assert decode(encode(decoded)) == decoded


def test_error_in_a_nested_field_includes_its_path() -> None:
    frame = encode(NodeWelcome(view=planned_view()))
    frame["view"]["nodes"][3]["slots"] = [[1, 2], [5, "x"]]
    with pytest.raises(
        MessageError, match=r"^NodeWelcome\.view\.nodes\[3\]\.slots\[1\] must be a pair of slot numbers$"
    ):
        decode(frame)
