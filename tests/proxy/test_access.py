"""Proxy ports apply the cluster's passwords, ACL users and TLS settings."""

import socket
import ssl
from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import pylibmc
import pymemcache
import pytest
import redis
from differential.conversations import run_conversation
from differential.server import Server, start_oracle
from differential.wire import CLOSED, Wire, encode
from proxy.clusters import HOST, ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from support.certificates import Authority
from support.threads import run_concurrently
from support.waiting import WAIT_TIMEOUT_S, wait_until

PASSWORD = "secret"
USERS = {
    "ada": ["on", ">ada-secret", "~ada:*", "&ada:*", "+@all", "-@dangerous"],
    "bob": ["on", ">bob-secret", "~bob:*", "&bob:*", "+@all", "-@dangerous"],
    "reader": ["on", ">reader-secret", "~*", "+get", "+mget"],
    "retired": ["off", ">retired-secret", "~*", "+@all"],
}

CONVERSATIONS = {
    "commands before authentication": [
        *(
            "a: GET k",
            "a: MGET a b",
            "a: PING",
            "a: ECHO x",
            "a: SELECT 1",
            "a: DBSIZE",
            "a: INFO",
            "a: MULTI",
        ),
        *("a: SUBSCRIBE x", "a: CLIENT ID", "a: HELLO 3", "a: SCAN 0", "a: NOSUCH", "a: RESET", "a: QUIT"),
    ],
    "wrong credentials": [
        *("a: AUTH wrong", "a: AUTH ada secret", "a: AUTH nobody x", "a: AUTH retired retired-secret"),
        *("a: HELLO 3 AUTH ada wrong", "a: AUTH a b c", "a: GET k", "a: AUTH secret", "a: GET k"),
    ],
    "failed authentication keeps the current user": [
        *("a: AUTH ada ada-secret", "a: AUTH bob wrong", "a: ACL WHOAMI", "a: GET ada:1", "a: GET bob:1"),
    ],
    "changing the user": [
        *("a: AUTH secret", "a: SET bob:1 v", "a: AUTH ada ada-secret", "a: GET bob:1"),
        *("a: AUTH bob bob-secret", "a: GET bob:1", "a: RESET", "a: GET bob:1", "a: QUIT"),
    ],
    "key permissions": [
        *("a: AUTH ada ada-secret", "a: MSET ada:1 1 ada:2 2", "a: MGET ada:1 ada:2", "a: MGET ada:1 bob:1"),
        *("a: BLPOP bob:1 0", "a: WATCH bob:1", "a: EVAL return_1 1 bob:1", "a: FLUSHALL", "a: KEYS *"),
    ],
    "channel permissions": [
        *("a: AUTH ada ada-secret", "a: PUBLISH bob:news x", "a: SUBSCRIBE bob:news", "a: PSUBSCRIBE *"),
        *(
            "a: SSUBSCRIBE bob:news",
            "a: SUBSCRIBE ada:news bob:news",
            "a: GET ada:9",
            "a: SUBSCRIBE ada:news",
        ),
    ],
    "command permissions": [
        *("a: AUTH reader reader-secret", "a: GET k", "a: SET k v", "a: DEL a b", "a: DBSIZE", "a: SCAN 0"),
        *(
            "a: INFO",
            "a: RANDOMKEY",
            "a: SCRIPT FLUSH",
            "a: SUBSCRIBE x",
            "a: SELECT 1",
            "a: QUIT",
        ),
    ],
}


@pytest.fixture(scope="module")
def cluster(authority: Authority) -> Iterator[ProxiedCluster]:
    """A cluster with a password, `USERS` and TLS. It also accepts plaintext from this host."""
    settings = {"requirepass": PASSWORD, "tls-auth-clients": "optional", "tls-auth-clients-user": "CN"}
    with proxied_cluster(nodes=2, settings={**settings, **authority.issue("server")}) as running:
        for name, rules in USERS.items():
            running.cli.succeed("acl", "set", name, *rules)
        yield running


@pytest.fixture(scope="module")
def protected_valkey(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    yield from run_protected_valkey(tmp_path_factory.mktemp("oracle"))


@pytest.fixture
def empty_protected_valkey(tmp_path: Path) -> Iterator[Server]:
    """The oracle for a new shard, which lacks the keys of earlier tests."""
    yield from run_protected_valkey(tmp_path)


def run_protected_valkey(directory: Path) -> Iterator[Server]:
    """Run a Valkey with the cluster's password and users."""
    with start_oracle(directory) as server:
        with connect(server.port) as client:
            for name, rules in USERS.items():
                client.execute_command("ACL", "SETUSER", name, *rules)
            client.config_set("requirepass", PASSWORD)
        yield server


def logged_in(port: int, user: str, **options: Any) -> Any:
    return connect(port, username=user, password=f"{user}-secret", **options)


def tls_options(authority: Authority, files: dict[str, str] | None = None) -> dict[str, Any]:
    """Return the redis-py options for TLS, with the client certificate in `files`."""
    identity = {"ssl_certfile": files["tls-cert-file"], "ssl_keyfile": files["tls-key-file"]} if files else {}
    return {"ssl": True, "ssl_ca_certs": str(authority.certificate), **identity}


@pytest.mark.parametrize("name", CONVERSATIONS)
def test_authentication_and_permissions_match_valkey(
    cluster: ProxiedCluster, protected_valkey: Server, name: str
) -> None:
    ours, theirs = (
        run_conversation(server, CONVERSATIONS[name])
        for server in (cluster.server(cluster.port), protected_valkey)
    )
    assert ours == theirs


def test_redis_port_applies_passwords_and_certificates(
    cluster: ProxiedCluster, empty_protected_valkey: Server, authority: Authority
) -> None:
    port = cluster.open_port("--redis-port")
    for lines in CONVERSATIONS.values():
        ours, theirs = (
            run_conversation(server, lines) for server in (cluster.server(port), empty_protected_valkey)
        )
        assert ours == theirs
    with connect(port, **tls_options(authority, authority.issue("ada"))) as client:
        assert client.acl_whoami() == "ada"
        with pytest.raises(redis.exceptions.NoPermissionError):
            client.get("bob:1")
    options = tls_options(authority, authority.issue("retired"))
    with connect(port, **options) as client, pytest.raises(redis.AuthenticationError):
        client.get("k")


def test_pipelined_commands_run_as_the_user_at_their_position(cluster: ProxiedCluster) -> None:
    lines = ["AUTH ada ada-secret", "SET ada:1 v", "SET bob:1 v", "AUTH bob bob-secret", "SET ada:1 v"]
    lines += ["SET bob:1 v", "RESET", "SET bob:1 v", "AUTH wrong", "SET bob:1 v"]
    with Wire(cluster.port) as wire:
        replies = [reply.text.split()[0] for reply in wire.exchange(commands(*lines))]
    assert replies == b"OK OK NOPERM OK NOPERM OK RESET NOAUTH WRONGPASS NOAUTH".split()


def test_concurrent_users_keep_their_own_permissions(cluster: ProxiedCluster) -> None:
    def run(user: str) -> None:
        owners = ["ada", "bob"] * 50
        with Wire(cluster.port) as wire:
            wire.exchange(commands(f"AUTH {user} {user}-secret"))
            for _ in range(10):
                replies = wire.exchange(commands(*(f"SET {each}:{n} v" for n, each in enumerate(owners))))
                codes = [reply.text.split()[0] for reply in replies]
                assert codes == [b"OK" if owner == user else b"NOPERM" for owner in owners]

    run_concurrently(*(partial(run, user) for user in ["ada", "bob"] * 3))


def test_transaction_with_a_forbidden_key_changes_nothing(cluster: ProxiedCluster) -> None:
    lines = ["AUTH ada ada-secret", "MULTI", "SET ada:{t} v", "SET bob:{t} v", "EXEC", "EXISTS ada:{t}"]
    with Wire(cluster.port) as wire:
        *transaction, exists = wire.exchange(commands(*lines))
    assert transaction[-1].is_error
    assert any(b"NOPERM" in reply.text for reply in transaction)
    assert exists.raw == b":0\r\n"


def test_changed_permissions_apply_to_open_connections(cluster: ProxiedCluster) -> None:
    cluster.cli.succeed("acl", "set", "carol", "on", ">carol-secret", "~*", "+@all")
    with logged_in(cluster.port, "carol", single_connection_client=True) as client:
        assert client.set("carol", 1)
        cluster.cli.succeed("acl", "set", "carol", "-set")
        with pytest.raises(redis.exceptions.NoPermissionError):
            client.set("carol", 2)
    cluster.cli.succeed("acl", "set", "carol", "resetpass", ">new")
    with Wire(cluster.port) as wire:
        assert wire.call(b"AUTH", b"carol", b"carol-secret").text.startswith(b"WRONGPASS")
        assert wire.call(b"AUTH", b"carol", b"new").text == b"OK"


def test_deleted_user_is_disconnected(cluster: ProxiedCluster) -> None:
    cluster.cli.succeed("acl", "set", "dave", "on", ">dave-secret", "~*", "&*", "+@all")
    with (
        Wire(cluster.port) as idle,
        Wire(cluster.port) as subscriber,
        Wire(cluster.port) as blocked,
        Wire(cluster.port) as other,
        closing(socket.create_connection((HOST, cluster.memcached_port), WAIT_TIMEOUT_S)) as cache,
    ):
        for wire in (idle, subscriber, blocked):
            assert wire.call(b"AUTH", b"dave", b"dave-secret").text == b"OK"
        assert other.call(b"AUTH", b"ada", b"ada-secret").text == b"OK"
        cache.sendall(b"set login 0 0 16\r\ndave dave-secret\r\n")
        assert cache.recv(100) == b"STORED\r\n"
        subscriber.call(b"SUBSCRIBE", b"news")
        blocked.send_raw(encode([b"BLPOP", b"jobs", b"0"]))
        with connect(cluster.port, password=PASSWORD) as admin:
            wait_until(lambda: admin.info("clients")["blocked_clients"] == 1, "the client to block")

        cluster.cli.succeed("acl", "delete", "dave")

        assert [wire.frames(1) for wire in (idle, subscriber, blocked)] == [[CLOSED]] * 3
        assert cache.recv(100) == b""
        assert other.call(b"SET", b"ada:1", b"v").text == b"OK"
    with Wire(cluster.port) as wire:
        assert wire.call(b"AUTH", b"dave", b"dave-secret").text.startswith(b"WRONGPASS")


def test_password_set_on_a_running_cluster_applies_to_new_clients() -> None:
    with proxied_cluster(nodes=2) as cluster, Wire(cluster.port) as earlier:
        # This client makes the proxy open node connections that needed no password.
        assert earlier.call(b"MSET", b"a", b"1", b"b", b"2").text == b"OK"
        cluster.cli.succeed("up", "--detach", "--requirepass", PASSWORD)
        replies = earlier.exchange(commands("GET a", "SUBSCRIBE news"))
        assert [reply.text.split()[0] for reply in replies] == [b"NOAUTH"] * 2
        with Wire(cluster.port) as wire:
            refused, _, accepted = wire.exchange(commands("GET a", f"AUTH {PASSWORD}", "GET a"))
            assert (refused.text.split()[0], accepted.text) == (b"NOAUTH", b"1")
        with (
            closing(pymemcache.Client((HOST, cluster.memcached_port))) as cache,
            pytest.raises(pymemcache.MemcacheClientError),
        ):
            cache.get("a")


def test_unauthenticated_client_cannot_send_a_large_request(cluster: ProxiedCluster) -> None:
    with Wire(cluster.port) as wire:
        wire.send_raw(b"*2\r\n$4\r\nAUTH\r\n$1000000\r\n")
        assert wire.read_to_end() == b"-ERR Protocol error: unauthenticated bulk length\r\n"


def test_memcached_text_login_applies_the_permissions_of_the_user(cluster: ProxiedCluster) -> None:
    for login in (None, "ada wrong"):
        with (
            closing(pymemcache.Client((HOST, cluster.memcached_port), default_noreply=False)) as cache,
            pytest.raises(pymemcache.MemcacheClientError),
        ):
            cache.set("login", login) if login else cache.get("ada:1")
    with closing(pymemcache.Client((HOST, cluster.memcached_port), default_noreply=False)) as cache:
        assert cache.set("login", "ada ada-secret")
        items = {f"ada:{number}": b"v" for number in range(10)}
        assert cache.set_many(items) == []
        assert cache.get_many(items) == items
        with pytest.raises(pymemcache.MemcacheClientError):
            cache.get_many(["ada:1", "bob:1"])
    with connect(cluster.port, password=PASSWORD) as admin:
        assert not admin.exists("login")


def test_memcached_login_with_noreply_gets_no_reply(cluster: ProxiedCluster) -> None:
    with closing(pymemcache.Client((HOST, cluster.memcached_port))) as cache:
        cache.set("login", "ada wrong", noreply=True)
        cache.set("login", "ada ada-secret", noreply=True)
        assert cache.get("ada:missing") is None


def test_memcached_binary_client_logs_in_with_sasl(cluster: ProxiedCluster) -> None:
    if not pylibmc.support_sasl:
        pytest.skip("pylibmc was built without SASL")
    client = partial(pylibmc.Client, [f"{HOST}:{cluster.memcached_port}"], binary=True, username="bob")
    assert client(password="bob-secret").set_multi({f"bob:{number}": b"v" for number in range(10)}) == []
    with pytest.raises(pylibmc.Error):
        client(password="bob-secret").set("ada:1", b"v")
    with pytest.raises(pylibmc.Error):
        client(password="wrong").set("bob:1", b"v")


def test_command_that_arrives_with_the_end_of_the_tls_handshake_is_answered(
    cluster: ProxiedCluster, authority: Authority
) -> None:
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    context = ssl.create_default_context(cafile=authority.certificate)
    context.check_hostname = False
    tls = context.wrap_bio(incoming, outgoing)
    with socket.create_connection((HOST, cluster.port), WAIT_TIMEOUT_S) as connection:

        def complete(step: Callable[[], Any]) -> Any:
            while True:
                try:
                    return step()
                except ssl.SSLWantReadError:
                    connection.sendall(outgoing.read())
                    incoming.write(connection.recv(65_536))

        # The client's last handshake message stays in `outgoing`, and is sent together with the command.
        complete(tls.do_handshake)
        tls.write(encode([b"AUTH", PASSWORD.encode()]))
        assert complete(tls.read) == b"+OK\r\n"


def test_tls_clients_transfer_large_values(cluster: ProxiedCluster, authority: Authority) -> None:
    items = {f"tls:{number}": bytes([number]) * 500_000 for number in range(10)}
    with connect(cluster.port, password=PASSWORD, **tls_options(authority)) as client:
        assert client.mset(items)
        assert client.mget(list(items)) == list(items.values())
    context = ssl.create_default_context(cafile=authority.certificate)
    with closing(pymemcache.Client((HOST, cluster.memcached_port), tls_context=context)) as cache:
        assert cache.set("login", f"default {PASSWORD}", noreply=False)
        assert cache.get_many(items) == items


def test_client_certificate_authenticates_its_user(cluster: ProxiedCluster, authority: Authority) -> None:
    with connect(cluster.port, **tls_options(authority, authority.issue("ada"))) as client:
        assert client.acl_whoami() == "ada"
        assert client.mset({f"ada:{number}": 1 for number in range(10)})
        with pytest.raises(redis.exceptions.NoPermissionError):
            client.get("bob:1")


@pytest.mark.parametrize("name", ["retired", "unknown", None])
def test_certificate_without_an_enabled_user_grants_nothing(
    cluster: ProxiedCluster, authority: Authority, name: str | None
) -> None:
    options = tls_options(authority, authority.issue(name) if name else None)
    with connect(cluster.port, **options) as client, pytest.raises(redis.AuthenticationError):
        client.get("k")


def test_certificate_of_another_authority_is_rejected(
    cluster: ProxiedCluster, authority: Authority, tmp_path: Path
) -> None:
    options = tls_options(authority, Authority.make(tmp_path / "other").issue("ada"))
    with connect(cluster.port, **options) as client, pytest.raises(redis.ConnectionError):
        client.get("ada:1")


def test_unix_socket_serves_all_shards_and_requires_the_password(cluster: ProxiedCluster) -> None:
    path = f"{cluster.cli.status()['unix_sockets']}/{cluster.port}.sock"
    keys = cluster.key_per_shard("unix")
    with connect(0, unix_socket_path=path, password=PASSWORD) as client:
        assert client.mset(dict.fromkeys(keys, 1))
        assert client.mget(keys) == [b"1"] * len(keys)
    with connect(0, unix_socket_path=path) as client, pytest.raises(redis.AuthenticationError):
        client.get(keys[0])
