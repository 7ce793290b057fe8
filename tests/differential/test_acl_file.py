"""ACL files load the same users as in Valkey, and a file with an invalid line is rejected entirely."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from differential.server import Server, start_oracle, start_subject

USERS = """\
user default on nopass ~* &* +@all
user ada on >secret ~a* resetchannels &news -@all +get (%R~b* +@read)
user bob off
"""


@pytest.fixture(name="servers", scope="module")
def _servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[tuple[Server, Path]]]:
    started = []
    for start in (start_subject, start_oracle):
        folder = tmp_path_factory.mktemp("acl")
        file = folder / "users.acl"
        file.write_text(USERS)
        started.append((start(folder, aclfile=str(file)), file))
    yield started
    for server, _file in started:
        server.stop()


def _call(server: Server, *args: str) -> bytes:
    with server.connect() as wire:
        return wire.call(*(word.encode() for word in args)).raw


def _call_both(servers: list[tuple[Server, Path]], *args: str) -> bytes:
    ours, theirs = (_call(server, *args).replace(str(file).encode(), b"FILE") for server, file in servers)
    assert ours == theirs
    return ours


def test_users_are_loaded_at_startup_and_by_acl_load(servers: list[tuple[Server, Path]]) -> None:
    assert b"ada" in _call_both(servers, "ACL", "LIST")
    for _server, file in servers:
        file.write_text(USERS.replace("bob off", "eve on nopass +@all"))
    assert _call_both(servers, "ACL", "LOAD") == b"+OK\r\n"
    assert b"eve" in _call_both(servers, "ACL", "LIST")


def test_acl_load_with_invalid_line_reports_errors_and_changes_nothing(
    servers: list[tuple[Server, Path]],
) -> None:
    before = _call_both(servers, "ACL", "LIST")
    for invalid_line in ("usr x", "user x foo", "user x +foo -bar", "user bob", "user x #1", "user a\tb"):
        for _server, file in servers:
            file.write_text(f"{USERS}{invalid_line}\nuser y on nopass +@all\n")
        assert _call_both(servers, "ACL", "LOAD").startswith(b"-ERR ")
        assert _call_both(servers, "ACL", "LIST") == before
    for _server, file in servers:
        file.unlink()
    assert b"opening file 'FILE': No such file" in _call_both(servers, "ACL", "LOAD")


def test_acl_save_and_load_round_trip(servers: list[tuple[Server, Path]]) -> None:
    _call_both(
        servers, "ACL", "SETUSER", "zoe", "on", ">a b", "%RW~x", "db=1", "+@all", "-@dangerous", "(~y +set)"
    )
    users = _call_both(servers, "ACL", "LIST")
    assert _call_both(servers, "ACL", "SAVE") == b"+OK\r\n"
    (_, ours), (_, theirs) = servers
    assert ours.read_bytes() == theirs.read_bytes()
    assert [path.name for path in ours.parent.glob("users*")] == ["users.acl"]
    _call_both(servers, "ACL", "DELUSER", "zoe")
    assert _call_both(servers, "ACL", "LOAD") == b"+OK\r\n"
    assert _call_both(servers, "ACL", "LIST") == users


def test_acl_load_replies_before_disconnecting_a_removed_user(
    servers: list[tuple[Server, Path]],
) -> None:
    results = []
    for server, file in servers:
        file.write_text(USERS)
        with server.connect() as wire, server.connect() as other:
            wire.call(b"ACL", b"SETUSER", b"gone", b"on", b"nopass", b"+@all")
            other.call(b"ACL", b"WHOAMI")
            results.append([wire.call(*line.split()).raw for line in (b"AUTH gone x", b"ACL LOAD", b"PING")])
            results[-1].append(other.call(b"PING").raw)
    assert results[0] == results[1]
