from typing import get_args

import pytest

from pycluster.bench.definitions.kinds.memory import Structure
from pycluster.bench.runners.structures import _member_bytes, _remove_commands, _write_commands
from pycluster.bench.servers import running_server, server_kind
from pycluster.bench.wire import Connection, encode

STRUCTURES: tuple[Structure, ...] = get_args(Structure.__value__)


@pytest.mark.parametrize("structure", STRUCTURES)
def test_writes_create_distinct_members_of_declared_count_and_size(structure: Structure) -> None:
    args = [arg for _, _, *rest in _write_commands(structure, "k", 1_234) for arg in rest]
    members = args[1::2] if structure == "sorted-set" else args[::2] if structure == "hash" else args
    assert len(set(members)) == len(members) == 1_234
    if structure == "hash":
        assert {len(field) + len(value) for field, value in zip(args[::2], args[1::2], strict=True)} == {
            _member_bytes(structure)
        }
    else:
        assert {len(member) for member in members} == {16}


@pytest.mark.parametrize("structure", ["hash", "set", "sorted-set"])
def test_removals_target_written_members(structure: Structure) -> None:
    written = {arg for command in _write_commands(structure, "k", 500) for arg in command[2:]}
    removed = [arg for command in _remove_commands(structure, "k", 200) for arg in command[2:]]
    assert len(set(removed)) == 200
    assert written.issuperset(removed)


def test_list_items_are_removed_by_count() -> None:
    assert sum(int(command[2]) for command in _remove_commands("list", "k", 200)) == 200


def test_batches_contain_every_command_once() -> None:
    with running_server(server_kind("valkey"), core=None) as server, Connection(server.port) as connection:
        connection.run_batches([encode(("INCR", "count"))] * 45, 20)
        assert connection.call(encode(("GET", "count"))) == b"45"


def test_a_command_is_encoded_as_an_array_of_bulk_strings() -> None:
    assert encode(("SET", "k", "vv")) == b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\nvv\r\n"
