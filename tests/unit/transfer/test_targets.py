"""Selection of a backup's data sets, and errors when the target cluster lacks their ports."""

import pytest

from pycluster.supervisor.errors import InputError
from pycluster.transfer.backup.manifest import DataSet, Part
from pycluster.transfer.backup.targets import missing_target_message, select_data_sets

JOBS = DataSet(plain_port=6379, parts=(Part(file="port-6379.rdb", keys=2),))
CACHE = DataSet(plain_port=11211, parts=(Part(file="port-11211.rdb", keys=1),), is_memcached=True)


def test_all_ports_that_are_missing_are_named_with_the_command_that_adds_them() -> None:
    assert missing_target_message([JOBS, CACHE], "pycluster up") == (
        "the backup has data of ports 6379 and 11211, which this cluster lacks: "
        "`pycluster up --plain-port 6379 --memcached-port 11211` adds them, "
        "--only PORT --plain-port PORT restores one to another port, and --only slots the rest"
    )
    assert missing_target_message([CACHE], "pycluster up") == (
        "the backup has data of port 11211, which this cluster lacks: "
        "`pycluster up --memcached-port 11211` adds it, "
        "--only 11211 --plain-port PORT restores it to another port, and --only slots the rest"
    )


def test_data_without_keys_and_functions_needs_no_place() -> None:
    assert [each.is_empty for each in (JOBS, DataSet(plain_port=6379, parts=(Part(file="a"),)))] == [
        False,
        True,
    ]


def test_parts_that_are_named_add_up() -> None:
    slots = DataSet(parts=())
    data = [slots, JOBS, CACHE]
    assert select_data_sets(data, ()) == data
    assert select_data_sets(data, ("6379", "slots", "6379")) == [slots, JOBS]
    with pytest.raises(InputError, match="the backup has no 1:"):
        select_data_sets(data, ("1", "slots"))
