"""The comparison of a snapshot's keys with the key count of its source."""

import pytest

from pycluster.node._engine import RdbKeyCounter
from pycluster.transfer.backup.key_count import keys_min
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position

NO_CHECKSUM = b"\xff" + bytes(8)
STRING_KEY = b"\x00\x01k\x01v"
# A value of an unknown module: its 64-bit type ID, one unsigned integer and the end marker.
MODULE_KEY = b"\x07\x01m\x81" + bytes(range(1, 9)) + b"\x02\x05\x00"


def source_info(offset):
    counts = {"db0": "keys=90,expires=0", "db3": "keys=10,expires=2"}
    return {"master_replid": "a", "master_repl_offset": str(offset), **counts}


def count(snapshot):
    counter = RdbKeyCounter()
    for index in range(len(snapshot)):
        counter.feed(snapshot[index : index + 1])
    return counter.keys


def test_snapshot_of_an_idle_source_needs_every_key_of_all_databases():
    assert keys_min(Position("a", 500), source_info(500)) == 100


def test_writes_after_the_snapshot_lower_the_bound_by_the_keys_that_they_could_have_created():
    assert keys_min(Position("a", 500), source_info(570)) == 90


def test_key_count_of_another_history_is_rejected():
    with pytest.raises(SourceError, match="history changed"):
        keys_min(Position("b", 500), source_info(500))


def test_counter_includes_values_of_unknown_modules():
    assert count(b"REDIS0011" + STRING_KEY + MODULE_KEY + STRING_KEY + NO_CHECKSUM) == 3


@pytest.mark.parametrize("start", [b"REDIS9999", b"REDIS0011\x63"])
def test_unknown_version_or_type_gives_no_count(start):
    assert count(start + STRING_KEY + NO_CHECKSUM) is None


def test_counter_rejects_a_wrong_checksum():
    with pytest.raises(ValueError, match="wrong checksum"):
        count(b"REDIS0011" + STRING_KEY + b"\xff" + b"\x01" * 8)
