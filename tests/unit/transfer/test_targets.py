"""Selection of a backup's data sets, and errors when the target cluster lacks their ports."""

import pytest

from pycluster.supervisor.errors import InputError
from pycluster.transfer.backup.manifest import DataSet, Part
from pycluster.transfer.backup.targets import missing_target_message, select_data_sets

JOBS = DataSet(plain_port=6379, parts=(Part(file="port-6379.rdb", keys=2),))
CACHE = DataSet(plain_port=11211, parts=(Part(file="port-11211.rdb", keys=1),), is_memcached=True)


def test_missing_ports_are_listed_with_command_to_add_them() -> None:
    assert missing_target_message([JOBS, CACHE], "pycluster up") == (
        "the backup has data for ports 6379 and 11211, which this cluster does not have: run "
        "`pycluster up --redis-port 6379 --memcached-port 11211` to add them, use --only PORT "
        "--redis-port PORT to restore one to another port, or use --only slots to restore the rest. "
        "--settings opens missing ports too"
    )
    assert missing_target_message([CACHE], "pycluster up") == (
        "the backup has data for port 11211, which this cluster does not have: run `pycluster up "
        "--memcached-port 11211` to add it, use --only 11211 --redis-port PORT to restore it to "
        "another port, or use --only slots to restore the rest. "
        "--settings opens missing ports too"
    )


def test_data_set_without_keys_or_functions_is_empty() -> None:
    assert [each.is_empty for each in (JOBS, DataSet(plain_port=6379, parts=(Part(file="a"),)))] == [
        False,
        True,
    ]


def test_only_option_accumulates_when_repeated() -> None:
    slots = DataSet(parts=())
    data = [slots, JOBS, CACHE]
    assert select_data_sets(data, ()) == data
    assert select_data_sets(data, ("6379", "slots", "6379")) == [slots, JOBS]
    with pytest.raises(InputError, match="the backup has no data set 1:"):
        select_data_sets(data, ("1", "slots"))
