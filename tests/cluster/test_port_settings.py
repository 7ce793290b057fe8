"""Settings and users that clients change at a plain port last."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

import pytest
import redis
from differential.server import oracle_binary
from support.command_line import CommandLine
from support.real_server import server
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=2, replicas=1, plain_port=0, settings={"appendonly": "yes"}) as running:
        yield running


@pytest.fixture
def plain(cluster: LocalCluster) -> Iterator[Any]:
    # A change is confirmed only after several fsyncs, which can exceed redis-py's default timeout.
    with redis.Redis.from_url(
        cluster.plain_url, decode_responses=True, socket_timeout=WAIT_TIMEOUT_S
    ) as client:
        yield client


def node_ports(plain: Any) -> tuple[int, int]:
    """Return the ports of the primary and its replica, once the replica is in sync."""
    wait_until(
        lambda: [each["flags"] for each in plain.sentinel_slaves("mymaster")] == ["slave"],
        "an in-sync replica",
    )
    wait_until(lambda: plain.info("replication").get("slave0", {}).get("state") == "online", "a replica")
    return plain.info("server")["tcp_port"], plain.info("replication")["slave0"]["port"]


def setting(port: int, name: str) -> str | None:
    """Return the value of a setting on one node, or None while the node is down."""
    with suppress(redis.ConnectionError), redis.Redis(port=port, decode_responses=True) as node:
        return str(node.config_get(name)[name])
    return None


def test_command_line_replaces_a_value_set_at_the_port(cluster: LocalCluster, plain: Any) -> None:
    name, cli = "maxmemory-samples", CommandLine(cluster.directory)
    ports = node_ports(plain)
    for command, expected in (
        (("config", "unset", name), "5"),
        (("up", "--detach", f"--{name}", "6"), "6"),
        (("config", "set", name, "7"), "7"),
    ):
        plain.config_set(name, 9)
        assert [setting(port, name) for port in ports] == ["9", "9"]
        cli.succeed(*command)
        assert [setting(port, name) for port in ports] == [expected, expected]


def test_change_applies_only_to_the_nodes_of_the_port(cluster: LocalCluster, plain: Any) -> None:
    primary, replica = node_ports(plain)
    with redis.Redis(port=primary) as node:
        node.config_set("lfu-log-factor", 3)
    plain.config_set("primaryauth", "secret")
    plain.config_set("hz", 12, "slave-priority", 5)
    names = ("lfu-log-factor", "primaryauth", "hz", "replica-priority")
    assert [setting(replica, name) for name in names] == ["10", "", "12", "5"]
    assert {setting(node.port, "hz") for node in cluster.status().nodes if not node.plain_port} == {"10"}
    plain.config_set("primaryauth", "")


def test_repeated_change_replaces_a_value_set_at_the_node(plain: Any) -> None:
    primary, _replica = node_ports(plain)
    plain.config_set("lfu-decay-time", 2)
    with redis.Redis(port=primary) as node:
        node.config_set("lfu-decay-time", 3)
    plain.config_set("lfu-decay-time", 2)
    assert setting(primary, "lfu-decay-time") == "2"


def test_config_rewrite_saves_no_overrides(cluster: LocalCluster, plain: Any) -> None:
    primary, _replica = node_ports(plain)
    with redis.Redis(port=primary) as node:
        node.config_set("slowlog-max-len", 77)
    before = {path: path.read_bytes() for path in cluster.directory.rglob("node.conf")}
    assert plain.config_rewrite()
    assert {path: path.read_bytes() for path in cluster.directory.rglob("node.conf")} == before


def test_transaction_sees_its_own_change(plain: Any) -> None:
    _primary, replica = node_ports(plain)
    transaction = plain.pipeline().config_set("acllog-max-len", 9).config_get("acllog-max-len")
    assert transaction.execute() == [True, {"acllog-max-len": "9"}]
    assert setting(replica, "acllog-max-len") == "9"


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("CONFIG SET timeout 5 ack-replicas 2", "up --ack-replicas VALUE"),
        ("CONFIG SET timeout 5 availability-zone a", "up --availability-zone VALUE"),
        ("CONFIG SET timeout 5 hz many", "possibly related to argument 'hz'"),
        ("CONFIG SET timeout 5 maxclients 4000000000", "not able to handle the specified number of clients"),
        ("ACL SETUSER eve on nonsense", "Error in ACL SETUSER modifier 'nonsense'"),
    ],
)
def test_refused_change_has_no_effect(plain: Any, line: str, error: str) -> None:
    with pytest.raises(redis.ResponseError, match=error):
        plain.execute_command(*line.split())
    assert (plain.config_get("timeout"), plain.acl_getuser("eve")) == ({"timeout": "0"}, None)


@pytest.mark.parametrize("in_transaction", [False, True])
@pytest.mark.parametrize(
    ("commands", "error"),
    [
        ([b"CONFIG SET consistency acknowledged"], "up --consistency VALUE"),
        ([b"CONFIG SET ack-replicas 2", b"CONFIG SET ack-replicas 3"], "up --ack-replicas VALUE"),
        ([b"CONFIG SET timeout 5 cluster-migration-barrier 2"], "up --cluster-migration-barrier VALUE"),
        ([b"CONFIG SET eviction-protect \xff*"], "UTF-8"),
        ([b"ACL SETUSER caf\xe9 on"], "UTF-8"),
        ([b"ACL SETUSER default resetchannels &\xff*"], "UTF-8"),
        ([b"ACL SETUSER eve ~\xff*", b"ACL SETUSER eve on"], "UTF-8"),
    ],
)
def test_failed_commit_leaves_the_node_unchanged(
    plain: Any, commands: list[bytes], error: str, *, in_transaction: bool
) -> None:
    before = plain.config_get("*"), plain.acl_list()
    pipeline = plain.pipeline(transaction=in_transaction)
    for command in commands if in_transaction else commands[:1]:
        pipeline.execute_command(*command.split())
    for reply in pipeline.execute(raise_on_error=False):
        assert isinstance(reply, redis.ResponseError)
        assert error in str(reply)
    assert (plain.config_get("*"), plain.acl_list()) == before


def fill_node(stack: ExitStack, port: int, clients: int) -> None:
    """Open and hold this many connections to a node."""
    for _ in range(clients):
        stack.enter_context(redis.Redis(port=port, single_connection_client=True)).ping()


def test_node_at_maxclients_applies_changes(cluster: LocalCluster, plain: Any) -> None:
    primary, replica = node_ports(plain)
    plain.execute_command("ACL", "SETUSER", "bob", "on", "nopass", "+@all")
    with ExitStack() as stack:
        fill_node(stack, primary, 12)
        bob = stack.enter_context(redis.Redis(port=primary, single_connection_client=True))
        bob.auth("any", username="bob")
        bob_id = bob.client_id()
        plain.config_set("maxclients", 12)
        assert plain.acl_deluser("bob") == 1
        assert "bob" not in plain.acl_users()
        assert plain.client_list(client_id=[str(bob_id)]) == []
        plain.config_set("maxclients", 100)
        assert [setting(port, "maxclients") for port in (primary, replica)] == ["100", "100"]
    CommandLine(cluster.directory).succeed("config", "unset", "maxclients")


def test_replica_at_maxclients_applies_changes(cluster: LocalCluster, plain: Any) -> None:
    _primary, replica = node_ports(plain)
    with redis.Redis(port=replica, single_connection_client=True, decode_responses=True) as node:
        limit = node.config_get("maxclients")["maxclients"]
        node.config_set("maxclients", 1)
        try:
            plain.config_set("slowlog-max-len", 6)
            assert node.config_get("slowlog-max-len", "maxclients") == {
                "slowlog-max-len": "6",
                "maxclients": "1",
            }
        finally:
            node.config_set("maxclients", limit)


@pytest.mark.extended(
    "test_busy_node_receives_user_changes_once_it_responds covers a node that misses a change"
)
def test_change_that_a_replica_has_missed_is_not_confirmed(cluster: LocalCluster, plain: Any) -> None:
    _primary, replica = node_ports(plain)
    plain.execute_command("ACL", "SETUSER", "missed")

    def kill_script() -> bool:
        with suppress(redis.ResponseError):
            return bool(node.script_kill())
        return False

    def is_busy() -> bool:
        try:
            return not node.ping()
        except redis.ResponseError as exc:
            return "busy" in str(exc).lower()

    with redis.Redis(port=replica) as node, socket.create_connection(("127.0.0.1", replica)) as script:
        node.config_set("busy-reply-threshold", 100)
        script.sendall(b'EVAL_RO "while true do end" 0\r\n')
        try:
            wait_until(is_busy, "the BUSY reply")
            # The second deletion finds no user at the primary, but the replica still accepts that user.
            for command in ("CONFIG SET slowlog-max-len 7", "ACL DELUSER missed", "ACL DELUSER missed"):
                with pytest.raises(redis.ResponseError, match=f"committed, but not in effect.*{replica}"):
                    plain.execute_command(*command.split())
        finally:
            wait_until(kill_script, "the end of the script")
        assert plain.acl_deluser("missed") == 0
        assert b"missed" not in node.execute_command("ACL", "USERS")
    plain.config_set("slowlog-max-len", 7)
    assert setting(replica, "slowlog-max-len") == "7"


def test_settings_and_users_survive_failovers_and_restarts(cluster: LocalCluster, plain: Any) -> None:
    settings = {"notify-keyspace-events": "gxE", "save": "77 1", "appendonly": "no"}
    primary, replica = node_ports(plain)
    CommandLine(cluster.directory).succeed("acl", "set", "deleted", "on", "nopass")
    plain.config_set(*(arg for pair in settings.items() for arg in pair), "consistency", "eventual")
    plain.execute_command("ACL", "SETUSER", "ada", "on", ">ada-password", "~ada:*")
    plain.execute_command("ACL", "SETUSER", "ada", "+get")
    assert [plain.acl_deluser("deleted", "nobody") for _ in range(2)] == [1, 0]
    users = plain.acl_list()
    assert [line.split()[1] for line in users] == ["ada", "default"]
    cluster.restart(primary)
    assert node_ports(plain) == (replica, primary)
    for port in (primary, replica):
        with redis.Redis(port=port, decode_responses=True) as node:
            assert (node.config_get(*settings), node.acl_list()) == (settings, users)


def test_requirepass_protects_all_nodes_and_is_not_logged(cluster: LocalCluster, plain: Any) -> None:
    ports, password = node_ports(plain), "a new password"
    plain.config_set("requirepass", password)
    try:
        for port in ports:
            with redis.Redis(port=port) as node, pytest.raises(redis.AuthenticationError):
                node.ping()
            with redis.Redis(port=port, password=password) as node:
                assert node.ping()
    finally:
        plain.config_set("requirepass", "")
    logs = [path.read_text() for path in cluster.directory.rglob("*.log")]
    assert logs
    assert not any(password in text for text in logs)


def test_valkey_replica_is_unaffected(plain: Any, tmp_path: Path) -> None:
    primary, _replica = node_ports(plain)
    with server(str(oracle_binary()), tmp_path, "--replicaof", "127.0.0.1", str(primary)) as valkey:
        wait_until(lambda: valkey.info("replication")["master_link_status"] == "up", "the link")
        plain.config_set("hz", 13)
        plain.set("after", 1)
        wait_until(lambda: valkey.get("after") == b"1", "the write after CONFIG SET")
        assert valkey.config_get("hz") == {"hz": "10"}
        assert valkey.info("stats")["unexpected_error_replies"] == 0


def test_unset_works_on_a_stopped_cluster(tmp_path: Path) -> None:
    cli = CommandLine(tmp_path / "cluster")
    with LocalCluster(nodes=1, replicas=0, plain_port=0, directory=cli.path) as running:
        url = running.plain_url
        with redis.Redis.from_url(url) as client:
            client.config_set("hz", 21, "timeout", 900)
    cli.succeed("config", "unset", "hz")
    cli.succeed("up", "--detach")
    try:
        with redis.Redis.from_url(url, decode_responses=True) as client:
            client.config_set("timeout", 901)
            assert client.config_get("hz", "timeout") == {"hz": "10", "timeout": "901"}
    finally:
        cli.succeed("down")
