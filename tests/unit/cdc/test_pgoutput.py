"""Messages that arrive only in the short time between DDL and the heartbeat that detects it."""

import struct

import pytest

from pycluster.cdc.errors import FollowerError
from pycluster.cdc.pgoutput import ChangeDecoder
from pycluster.client.patterns.freshness.column_values import Kind
from pycluster.client.patterns.freshness.subscription import FollowedTable

OID = struct.pack("!I", 20_000)
TABLE = FollowedTable("public.t", {"price": Kind.NUMERIC})


def relation(**is_identity):
    columns = [bytes([flag]) + name.encode() + bytes(9) for name, flag in is_identity.items()]
    return b"R" + OID + b"public\0t\0d" + struct.pack("!H", len(columns)) + b"".join(columns)


def update(*values):
    fields = [b"u" if value is None else b"t" + struct.pack("!I", len(value)) + value for value in values]
    return b"U" + OID + b"N" + struct.pack("!H", len(fields)) + b"".join(fields)


def decode(*messages):
    bodies = [b"B" + bytes(20), *messages, b"C" + bytes(25)]
    return ChangeDecoder({20_000: [TABLE]}).decode(b"w" + bytes(24) + body for body in bodies)


def test_identified_row_does_not_invalidate_the_table():
    batch = decode(relation(note=False, price=True), update(None, b"1.50"))
    assert (batch.tags, batch.invalid_tables) == ({b"public.t:price:1.5"}, set())


@pytest.mark.parametrize(
    "messages",
    [
        pytest.param((relation(id=True, price=False), update(b"1", b"2")), id="no old value"),
        pytest.param((relation(cost=True), update(b"1")), id="renamed column"),
        pytest.param((relation(price=True), update(b"text")), id="other type"),
        pytest.param((relation(price=True), update(None)), id="omitted value"),
        pytest.param((relation(price=True), update(b"1", b"2")), id="other columns"),
    ],
)
def test_unidentified_row_invalidates_the_table(messages):
    assert decode(*messages).invalid_tables == {TABLE.name}


@pytest.mark.parametrize("message", [b"?", b"U", update(b"1"), relation(price=True)[:-10]])
def test_undecodable_message_ends_the_stream(message):
    with pytest.raises(FollowerError):
        decode(message)
