"""How a node applies ACL user updates from the bus."""

import socket
from collections.abc import Iterator
from contextlib import suppress

import pytest

from pycluster.cluster.map.cluster_settings import ClusterSetting
from pycluster.cluster.messages.settings import UsersUpdate
from pycluster.node._engine import Engine
from pycluster.node.acl_file import replace_users
from pycluster.node.member.cluster_users import ClusterUsers


@pytest.fixture
def engine() -> Iterator[Engine]:
    opened = Engine(config={"user": "ada on nopass +get\nbob on nopass +set"})
    yield opened
    opened.close()


def _update(
    version: int, *, missed_change: bool = True, has_fenced_replica: bool = False, **rules: str
) -> UsersUpdate:
    users = (ClusterSetting(name=f"user {name}", value=each, version=version) for name, each in rules.items())
    return UsersUpdate(users=tuple(users), missed_change=missed_change, has_fenced_replica=has_fenced_replica)


def _users(engine: Engine) -> dict[str, str]:
    return {line.split(" ")[1]: line for line in engine.users_text().decode().splitlines()}


def test_node_applies_only_the_changes_that_it_missed(engine: Engine) -> None:
    users, before = ClusterUsers(engine, {"user ada": 5}, 5), _users(engine)
    users.handle(_update(5, ada="off"))
    users.handle(_update(6, missed_change=False, ada="off"))
    # A restarted bus resends the same version.
    users.handle(_update(6, ada="off"))
    assert _users(engine) == before
    users.handle(_update(7, ada="", eve='on nopass "~it\'s" (~a* +get)'))
    after = _users(engine)
    assert (set(after), after["bob"]) == ({"bob", "default", "eve"}, before["bob"])
    assert "~it's" in after["eve"]


@pytest.mark.parametrize(("seen_version", "survivors"), [(8, {"ada"}), (9, {"ada", "bob"})])
def test_node_deletes_its_own_users_only_if_it_missed_a_dropped_tombstone(
    engine: Engine, seen_version: int, survivors: set[str]
) -> None:
    users = ClusterUsers(engine, {}, 2)
    users.handle(_update(seen_version, zoe=""))
    complete = UsersUpdate(users=(), missed_change=True, horizon=9, local_users=("user ada",))
    users.handle(complete)
    assert _users(engine).keys() == {"default", *survivors}
    # A restarted bus sends the same horizon again, which does not affect a newer user.
    replace_users(engine, {"eve": "on nopass"})
    users.handle(complete)
    assert _users(engine).keys() == {"default", "eve", *survivors}


def _exchange(engine: Engine, client: socket.socket, line: bytes = b"") -> bytes:
    """Send `line` and return the next bytes received, or empty bytes if the connection is closed."""
    client.sendall(line)
    client.setblocking(False)
    while True:
        engine.turn(budget_us=0)
        with suppress(BlockingIOError):
            return client.recv(1_000)


def test_missed_default_user_change_closes_its_connections(engine: Engine) -> None:
    address = ("127.0.0.1", engine.listen("127.0.0.1", 0))
    with socket.create_connection(address) as default_user, socket.create_connection(address) as ada:
        assert _exchange(engine, default_user, b"PING\r\n") == b"+PONG\r\n"
        assert _exchange(engine, ada, b"AUTH ada any\r\n") == b"+OK\r\n"
        ClusterUsers(engine, {}, 0).handle(_update(1, default="on >new +ping"))
        assert _exchange(engine, default_user) == b""
        assert _exchange(engine, ada, b"AUTH default new\r\n") == b"+OK\r\n"
    assert _users(engine)["default"].endswith("+ping")


def test_user_change_disconnects_replicas_if_one_is_on_a_fenced_host(engine: Engine) -> None:
    with socket.create_connection(("127.0.0.1", engine.listen("127.0.0.1", 0))) as replica:
        assert _exchange(engine, replica, b"PSYNC ? -1\r\n")
        ClusterUsers(engine, {}, 0).handle(
            _update(1, missed_change=False, has_fenced_replica=True, ada="off")
        )
        while _exchange(engine, replica):
            pass
    assert engine.replication()["replicas"] == []
