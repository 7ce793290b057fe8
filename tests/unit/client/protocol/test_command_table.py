from typing import Any

import pytest

from pycluster.client.errors import UnexpectedReplyError
from pycluster.client.protocol.command_table import (
    BUILT_IN_SPECS,
    CACHED_SPECS_MAX,
    Access,
    CommandSpec,
    CommandTable,
    command_name,
)
from pycluster.client.protocol.resp import Argument


def first_key(*args: Argument) -> Argument | None:
    spec = CommandTable().find(args)
    assert spec is not None
    return spec.first_key(args)


def access(*args: Argument) -> Access:
    spec = CommandTable().find(args)
    assert spec is not None
    return spec.access


@pytest.mark.parametrize(
    ("args", "key"),
    [
        (("GET", "k"), "k"),
        (("get", "k"), "k"),
        ((b"Get", b"k"), b"k"),
        (("MSET", "a", 1, "b", 2), "a"),
        (("BITOP", "AND", "dest", "a", "b"), "dest"),
        (("OBJECT", "encoding", "k"), "k"),
        (("MEMORY", "USAGE", "k"), "k"),
        (("JSON.DEBUG", "MEMORY", "k"), "k"),
        (("XGROUP", "CREATE", "s", "g", "$"), "s"),
        (("EVAL", "return 1", 2, "a", "b", "arg"), "a"),
        (("EVAL", "return 1", 0, "arg"), None),
        (("EVAL", "return 1", "0"), None),
        (("ZUNION", "2", "a", "b"), "a"),
        (("BLMPOP", 1, 2, "a", "b", "LEFT"), "a"),
        (("XREAD", "COUNT", 2, "STREAMS", "s1", "s2", 0, 0), "s1"),
        (("XREADGROUP", "GROUP", "g", "c", "streams", "s", ">"), "s"),
        (("XREADGROUP", "GROUP", "streams", "c", "STREAMS", "s", ">"), "s"),
        (("XREADGROUP", "COUNT", 1, "NOACK", "GROUP", b"STREAMS", "streams", "STREAMS", "s", ">"), "s"),
        (("XREADGROUP", "GROUP", "g", "c", "NONSENSE", "STREAMS", "s", ">"), None),
        (("PING",), None),
        (("CONFIG", "GET", "maxmemory"), None),
        (("CLUSTER", "KEYSLOT", "k"), None),
        (("GET",), None),
        (("EVAL", "return 1", 2), None),
        (("XREAD", "STREAMS"), None),
    ],
)
def test_the_first_key_is_found(args: tuple[Argument, ...], key: Argument | None) -> None:
    assert first_key(*args) == key


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (("GET", "k"), Access.READ),
        (("SET", "k", "v"), Access.IDEMPOTENT),
        (("SET", "k", "v", "EX", 5), Access.IDEMPOTENT),
        (("SET", "k", "NX"), Access.IDEMPOTENT),  # the value, not the option
        (("SET", "k", "v", "nx"), Access.WRITE),
        (("SET", "k", "v", "EX", 5, b"GET"), Access.WRITE),
        (("SET", "k", "v", "IFEQ", "w"), Access.WRITE),
        (("SET", "k", "v", "IFNE", "w"), Access.WRITE),
        (("SET", "k", "v", "SOMETHINGNEW"), Access.WRITE),
        (("SET", "k", "v", "XX", "KEEPTTL"), Access.IDEMPOTENT),
        (("MSET", "a", 1, "nx", 2), Access.IDEMPOTENT),  # a key, not an option
        (("INCR", "k"), Access.WRITE),
        (("DEL", "k"), Access.WRITE),
        (("EVAL", "", 0), Access.WRITE),
        (("EVAL_RO", "", 0), Access.READ),
        (("CLIENT", "INFO"), Access.READ),
        (("config", "get", "maxmemory"), Access.READ),
        (("CLUSTER", "NODES"), Access.READ),
        (("CLIENT", "KILL", "TYPE", "normal"), Access.WRITE),
        (("CLUSTER", "FAILOVER"), Access.WRITE),
        (("ACL", "LOG", "RESET"), Access.WRITE),
    ],
)
def test_commands_are_classified_by_retry_safety(args: tuple[Argument, ...], expected: Access) -> None:
    assert access(*args) is expected


def test_commands_that_change_connection_state_are_marked_stateful() -> None:
    for args in (("MULTI",), ("SUBSCRIBE", "c"), ("CLIENT", "REPLY", "OFF"), ("SELECT", 1), ("WATCH", "k")):
        spec = CommandTable().find(args)
        assert spec is not None
        assert spec.stateful
    harmless = CommandTable().find(("CLIENT", "LIST"))
    assert harmless is not None
    assert not harmless.stateful


def test_unknown_command_is_learned_from_command_info() -> None:
    table = CommandTable()
    assert table.find(("FT.GET", "k")) is None
    entry = [b"ft.get", 2, [b"readonly", b"fast"], 1, 1, 1]
    assert table.add_from_command_info("FT.GET", [entry]) == CommandSpec(access=Access.READ, key_index=1)
    assert table.find(("ft.get", "k")) == CommandSpec(access=Access.READ, key_index=1)


def test_command_with_movable_keys_needs_getkeys() -> None:
    spec = CommandTable().add_from_command_info("X", [[b"x", -2, [b"write", b"movablekeys"], 0, 0, 0]])
    assert spec.needs_getkeys


def test_command_unknown_to_the_server_has_no_key() -> None:
    assert CommandTable().add_from_command_info("NOPE", [None]) == CommandSpec()


@pytest.mark.parametrize("reply", [None, [], [None, None], [[b"x"]], [[b"x", 1, [b"readonly"], b"one"]], 5])
def test_malformed_command_info_reply_is_an_error(reply: Any) -> None:
    with pytest.raises(UnexpectedReplyError, match="COMMAND INFO X"):
        CommandTable().add_from_command_info("X", reply)


def test_number_of_learned_commands_is_bounded() -> None:
    table = CommandTable()
    for number in range(CACHED_SPECS_MAX + 1):
        table.add_from_command_info(f"X{number}", [None])
    assert table.find((f"X{CACHED_SPECS_MAX - 1}",)) is not None
    assert table.find((f"X{CACHED_SPECS_MAX}",)) is None


def test_container_command_name_includes_the_subcommand() -> None:
    assert command_name(("object", b"Encoding", "k")) == "OBJECT|ENCODING"
    assert command_name(("get", "encoding")) == "GET"


def test_no_command_is_listed_in_two_groups() -> None:
    # A dict would silently hide a command that is listed twice with different specs.
    from pycluster.client.protocol import command_table as module

    groups = [
        *module._ACCESS_OVERRIDES.values(),
        *module._KEYS_AFTER_OPTIONS,
        "SET",
        module._STATEFUL_COMMANDS,
    ]
    names = [name for group in groups for name in group.split()]
    assert len(names) == len(set(names))
    assert set(names) < BUILT_IN_SPECS.keys()
