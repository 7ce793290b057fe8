"""A Redis port behaves like one standalone server, also in the features that depend on the connection."""

import random
import shutil
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from differential import test_blocking, test_pubsub, test_tracking, test_transactions
from differential.conversations import check_conversation
from differential.pair import Pair
from differential.server import Server, start_oracle
from differential.wire import CLOSED, Wire, encode
from proxy.clusters import HOST, MEBIBYTE, ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands, proxy_pair
from proxy.redis_port import call, client_fields, make_busy, read_until, send
from support.processes import kill_process, suspended
from support.waiting import WAIT_TIMEOUT_S, wait_until

TIMEOUT_S = 1

OWN_CONVERSATIONS = {
    "errors while queueing": [
        *("a: MULTI", "a: SET k 1", "a: NOSUCH", "a: GET", "a: EXEC", "a: GET k"),
        *("a: MULTI", "a: WATCH k", "a: INCR k", "a: EXEC"),
    ],
    "select in a transaction and after watch": [
        *(
            "a: WATCH k",
            "a: SELECT 1",
            "a: MULTI",
            "a: SET k 1",
            "a: SELECT 2",
            "a: INCR k",
            "a: EXEC",
            "a: GET k",
        ),
        *("a: WATCH k", "a: SELECT 0", "b: SELECT 2", "b: INCR k", "a: MULTI", "a: PING", "a: EXEC"),
    ],
    "subscriptions in a transaction": [
        *("a: MULTI", "a: SUBSCRIBE x y", "a: PING", "a: EXEC", "a< 1", "b: PUBLISH y hello", "a< 1"),
    ],
    "databases": ["a: SET k 1", "a: SWAPDB 0 1", "a: GET k", "a: SELECT 1", "a: MOVE k 2", "a: DBSIZE"],
    "names that a link reserves": [
        *("a: linkready", "a: MULTI", "a: linkclient 1", "a: EXEC", "a: CLIENT SETNAME x", "a: RESET"),
        "a: CLIENT GETNAME",
    ],
    "kill": ["b: PING", "a: CLIENT KILL ID @b", "b: INCR k", "a: GET k", "a: CLIENT KILL ID @a SKIPME no"],
    "unblock": [
        "b~ BLPOP k 0",
        "a: CLIENT UNBLOCK @b",
        "b< 1",
        "b~ BLPOP k 0",
        "a: CLIENT UNBLOCK @b ERROR",
        "b< 1",
    ],
    "pause": ["a: CLIENT PAUSE 600000 WRITE", "b~ INCR k", "a: GET k", "a: CLIENT UNPAUSE", "b< 1"],
}
CONVERSATIONS = {
    **OWN_CONVERSATIONS,
    **{f"blocking: {name}": lines for name, lines in test_blocking.CONVERSATIONS.items()},
    **{f"pub/sub: {name}": lines for name, lines in test_pubsub.CONVERSATIONS.items()},
    **{f"transactions: {name}": lines for name, lines in test_transactions.CONVERSATIONS.items()},
    **{f"redirect: {name}": lines for name, lines in test_tracking.REDIRECTED.items()},
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    with proxied_cluster(nodes=1, workers=2, settings={"enable-debug-command": "yes"}) as running:
        yield running


@pytest.fixture(scope="module")
def shared_port(cluster: ProxiedCluster) -> int:
    return cluster.open_port("--redis-port", timeout_s=TIMEOUT_S)


@pytest.fixture
def port(shared_port: int) -> int:
    with Wire(shared_port) as wire:
        assert call(wire, "FLUSHALL") == b"+OK\r\n"
    return shared_port


@pytest.fixture
def pair(cluster: ProxiedCluster, port: int, valkey: Server) -> Pair:
    return proxy_pair(cluster, port, valkey)


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_conversation_matches_valkey(pair: Pair, name: str, resp: int) -> None:
    check_conversation(pair, CONVERSATIONS[name], resp=resp, ignored={"HELLO"})


@pytest.mark.parametrize("name", test_tracking.PUSHED)
def test_invalidations_match_valkey(pair: Pair, name: str) -> None:
    check_conversation(pair, test_tracking.PUSHED[name], resp=3)


@pytest.mark.parametrize(
    "lines",
    [
        "CLIENT REPLY OFF, INCR k, NOSUCH, CLIENT REPLY SKIP, INCR k, CLIENT REPLY ON, GET k",
        "CLIENT REPLY SKIP, INCR k, INCR k, CLIENT REPLY SKIP, CLIENT REPLY ON, CLIENT REPLY X",
        "CLIENT REPLY OFF, SUBSCRIBE a b, PING, UNSUBSCRIBE a, RESET, PING",
        "REPLCONF ACK 0, PING, HELLO 4, SELECT 99, SET k v, SELECT 1, GET k",
    ],
)
def test_inline_pipeline_matches_valkey(pair: Pair, lines: str) -> None:
    pair.reset()
    received = []
    for server in pair.servers:
        with server.connect() as wire:
            wire.send_raw(lines.replace(", ", "\r\n").encode() + b"\r\nQUIT\r\n")
            received.append(wire.read_to_end())
    assert received[0] == received[1]


def test_client_cannot_send_the_requests_of_a_link(port: int) -> None:
    with Wire(port) as wire:
        for line in ("LINKREADY", "LINKSCRIPT LOAD return", "SHARDSLOTS", "MEMCACHED text get k"):
            assert call(wire, line).startswith(b"-ERR unknown command")


def test_info_preserves_bytes_that_are_not_utf8(port: int) -> None:
    with Wire(port) as wire:
        wire.call(b"EVAL", b"return redis.error_reply(ARGV[1])", b"0", b"BAD\xff\xc3\xa9 text")
        assert b"errorstat_BAD\xff\xc3\xa9:" in wire.call(b"INFO", b"errorstats").text


def test_config_get_returns_the_number_of_the_redis_port(port: int) -> None:
    with connect(port) as client:
        assert client.config_get("port") == {"port": str(port)}


def test_client_cannot_send_its_own_tokens(port: int) -> None:
    with Wire(port) as wire:
        assert b"is not supported at a Redis port" in call(wire, "ONCE")
        replies = wire.exchange(commands("MULTI", "INCR k", "ONCE session 1 1 EXEC", "EXEC", "GET k"))
        assert replies[2].text.startswith(b"ERR unknown command 'ONCE'")
        assert (replies[3].text.split()[0], replies[4].raw) == (b"EXECABORT", b"$-1\r\n")


def test_dropped_token_session_does_not_abort_watch(port: int) -> None:
    with Wire(port) as wire:
        assert call(wire, "CONFIG SET maxmemory 1") == b"+OK\r\n"
        try:
            replies = wire.exchange(commands("WATCH k", "DEL a", "DEL b", "DEL c", "MULTI", "EXEC"))
        finally:
            assert call(wire, "CONFIG SET maxmemory 0") == b"+OK\r\n"
    assert b"".join(reply.raw for reply in replies) == b"+OK\r\n:0\r\n:0\r\n:0\r\n+OK\r\n*0\r\n"


def test_dropped_token_session_does_not_disconnect_a_client_with_an_old_password(port: int) -> None:
    with Wire(port) as wire:
        for line in ("ACL SETUSER old on >1 ~* +@all", "AUTH old 1", "ACL SETUSER old resetpass >2"):
            assert call(wire, line) == b"+OK\r\n"
        with connect(port) as admin:
            admin.config_set("maxmemory", 1)
            try:
                replies = wire.exchange(commands("DEL a", "DEL b", "DEL c"))
            finally:
                admin.config_set("maxmemory", 0)
                admin.acl_deluser("old")
    assert [reply.raw for reply in replies] == [b":0\r\n"] * 3


def test_client_list_has_the_real_clients_and_no_shared_link(port: int) -> None:
    with connect(port, client_name="worker", db=3) as worker, Wire(port) as busy, connect(port) as observer:
        worker_id, connection = worker.client_id(), worker.connection_pool.get_connection()
        make_busy(busy, observer)
        clients = observer.client_list()
        (line,) = (each for each in clients if each["name"] == "worker")
        address = f"{HOST}:{connection._sock.getsockname()[1]}"
        assert (line["id"], line["addr"], line["laddr"]) == (str(worker_id), address, f"{HOST}:{port}")
        assert (line["db"], line["flags"]) == ("3", "N")
        assert worker_id < observer.client_id() < 2**53
        assert "pycluster-proxy" not in [each["lib-name"] for each in clients]


def test_killed_busy_client_is_disconnected_and_runs_no_further_command(port: int) -> None:
    with Wire(port) as busy, connect(port) as admin:
        client_id = client_fields(busy)["id"]
        # This write renews the token session, which another test may have made the node drop. The renewal
        # replaces the client's link, and CLIENT KILL finds no client in the meantime.
        assert call(busy, "DEL k") == b":0\r\n"
        make_busy(busy, admin)
        send(busy, *["INCR k"] * 5_000)
        killed, count = admin.pipeline().client_kill_filter(_id=client_id).get("k").execute()
        assert killed == 1
        read_until(busy, CLOSED.raw)
        assert admin.get("k") == count


def test_monitor_shows_every_command_of_a_busy_client_with_its_address(port: int) -> None:
    with Wire(port) as busy, Wire(port) as monitor, connect(port) as observer:
        address = client_fields(busy)["addr"]
        # This write renews the token session, which another test may have made the node drop. Without a
        # session, the writes on the link that MONITOR closes would have an unknown outcome.
        assert call(busy, "DEL monitored") == b":0\r\n"
        make_busy(busy, observer)
        assert call(monitor, "MONITOR") == b"+OK\r\n"
        for total in (100, 200, 300):
            assert busy.exchange(commands("INCR monitored") * 100)[-1].raw == b":%d\r\n" % total
        lines: list[bytes] = []
        while len(lines) < 300:
            lines += [frame.text for frame in monitor.frames(1) if b"monitored" in frame.text]
        assert {line.split(b" ", 1)[1] for line in lines} == {b'[0 %s] "INCR" "monitored"' % address.encode()}
        assert call(busy, "GET monitored") == b"$3\r\n300\r\n"


def test_busy_client_keeps_its_order_and_state(port: int) -> None:
    with Wire(port) as wire, connect(port) as observer:
        for database in range(3):
            make_busy(wire, observer)
            lines = ["RPUSH l a", f"SELECT {database + 1}", "RPUSH l b", "LRANGE l 0 -1", "RPUSH l c"]
            *_, items, length = wire.exchange(commands(*lines))
            assert ([item.text for item in items], length.text) == ([b"b"], b"2")


def test_paused_busy_client_does_not_delay_the_reads_of_another(port: int) -> None:
    with Wire(port) as writer, Wire(port) as reader, Wire(port) as other, connect(port) as admin:
        for wire in (writer, reader, other):
            make_busy(wire, admin)
        admin.client_pause(600_000, all=False)
        try:
            send(writer, "INCR k")
            wait_until(lambda: admin.info("clients")["blocked_clients"] == 1, "the write to be paused")
            assert call(reader, "GET k") == call(other, "GET k") == b"$-1\r\n"
        finally:
            admin.client_unpause()
        assert writer.frames(1)[0].raw == b":1\r\n"


def test_write_pause_lets_scripts_without_writes_run(port: int) -> None:
    script = (b"EVAL", b"#!lua flags=no-writes\nreturn 1", b"0")
    with Wire(port) as wire:
        assert call(wire, "CLIENT PAUSE 600000 WRITE") == b"+OK\r\n"
        replies = wire.exchange([script, (b"MULTI",), script, (b"EXEC",), (b"CLIENT", b"UNPAUSE")])
    assert b"".join(reply.raw for reply in replies) == b":1\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n+OK\r\n"


def test_command_that_outlasts_the_timeout_succeeds(port: int) -> None:
    with Wire(port) as wire:
        assert call(wire, f"DEBUG SLEEP {1.5 * TIMEOUT_S}") == b"+OK\r\n"


def test_script_kill_ends_a_busy_script(port: int) -> None:
    with Wire(port) as runner, Wire(port) as other:
        assert call(other, "CONFIG SET busy-reply-threshold 10") == b"+OK\r\n"
        send(runner, "EVAL while_true_do_end 0")
        wait_until(lambda: call(other, "GET k").startswith(b"-BUSY"), "the script to be busy")
        with Wire(port) as killer:
            assert call(killer, "SCRIPT KILL") == b"+OK\r\n"
        assert b"killed" in runner.frames(1)[0].text
        assert call(other, "CONFIG SET busy-reply-threshold 5000") == b"+OK\r\n"


def test_permissions_apply_when_queueing_and_the_log_names_the_client(port: int) -> None:
    with Wire(port) as wire, connect(port) as admin:
        admin.execute_command("ACL", "SETUSER", "limited", "on", ">secret", "~a*", "+@all")
        address = client_fields(wire)["addr"]
        replies = wire.exchange(commands("AUTH limited secret", "MULTI", "SET a 1", "SET b 1", "EXEC"))
        assert [reply.text.split()[0] for reply in replies] == b"OK OK QUEUED NOPERM EXECABORT".split()
        assert admin.acl_log(1)[0]["client-info"]["addr"] == address
        # As at a single server, a login outlives its password, but not its user.
        admin.execute_command("ACL", "SETUSER", "limited", "resetpass", ">other")
        for count in (100, 200, 300):
            assert wire.exchange(commands("INCR a") * 100)[-1].text == b"%d" % count
        assert admin.acl_deluser("limited") == 1
        assert wire.frames(1) == [CLOSED]


def test_login_is_required_only_of_new_clients(port: int) -> None:
    with Wire(port) as old:
        assert call(old, "CONFIG SET requirepass secret") == b"+OK\r\n"
        try:
            with Wire(port) as new:
                replies = new.exchange(
                    commands("GET k", "AUTH wrong", "AUTH secret", "INCR k", "RESET", "GET k")
                )
                assert [
                    reply.text.split()[0] for reply in replies
                ] == b"NOAUTH WRONGPASS OK 1 RESET NOAUTH".split()
            for count in (101, 201):
                assert old.exchange(commands("INCR k") * 100)[-1].text == b"%d" % count
        finally:
            assert call(old, 'CONFIG SET requirepass ""') == b"+OK\r\n"


@pytest.mark.parametrize("first", ["GET k", "SET k 1", "MSET a 1 b 2 c 3 d 4", "EVAL return(1) 0", "MULTI"])
def test_new_password_applies_to_a_client_that_connects_at_once(port: int, first: str) -> None:
    with Wire(port) as old:
        assert call(old, "CONFIG SET requirepass secret") == b"+OK\r\n"
        try:
            # The proxy has now cached the node's reply that no login is needed.
            with Wire(port) as new:
                replies = [call(new, line) for line in (first, "GET k", "AUTH secret", "DBSIZE")]
            assert [reply.split()[0] for reply in replies] == [b"-NOAUTH", b"-NOAUTH", b"+OK", b":0"]
        finally:
            assert call(old, 'CONFIG SET requirepass ""') == b"+OK\r\n"


def test_subscriber_that_exceeds_its_output_limit_is_disconnected(port: int) -> None:
    with Wire(port) as subscriber, connect(port) as publisher:
        call(subscriber, "SUBSCRIBE flood")
        wait_until(lambda: publisher.publish("flood", bytes(4 * MEBIBYTE)) == 0, "the limit to be exceeded")
        subscriber.read_to_end()
        assert publisher.pubsub_numsub("flood") == [(b"flood", 0)]


def test_large_values_pass(port: int) -> None:
    value = bytes(range(256)) * 8_192
    with connect(port) as client:
        assert client.pipeline().set("k", value).get("k").execute() == [True, value]
        assert client.pipeline(transaction=False).get("k").strlen("k").execute() == [value, len(value)]


@pytest.mark.parametrize("size", [32_768, 131_000, 262_145, 500_000, 1_100_000, 9_000_000])
def test_pipelined_large_values_keep_their_bytes_and_order(port: int, size: int) -> None:
    values = [random.Random(seed).randbytes(size + seed) for seed in range(3)]
    with connect(port) as client:
        pipeline = client.pipeline(transaction=False)
        for value in values:
            pipeline.set("k", value, ex=600).incr("n").get("k")
        assert pipeline.execute() == [each for n, value in enumerate(values, 1) for each in (True, n, value)]


def test_save_and_migrate_work(port: int, valkey: Server) -> None:
    with connect(port) as client, connect(valkey.port) as target:
        client.set("moved", "v")
        assert client.save()
        assert client.info("persistence")["rdb_changes_since_last_save"] == 0
        assert (
            client.migrate(HOST, valkey.port, "moved", 0, int(WAIT_TIMEOUT_S * 1_000), replace=True) == b"OK"
        )
        assert (client.get("moved"), target.get("moved")) == (None, b"v")
        assert client.info("server")["tcp_port"] == port


def test_valkey_replicates_from_the_port(port: int, tmp_path: Path) -> None:
    with connect(port) as client:
        client.set("before", "1")
        with start_oracle(tmp_path) as replica, connect(replica.port) as reader:
            reader.replicaof(HOST, port)
            wait_until(lambda: reader.info("replication")["master_link_status"] == "up", "the full sync")
            client.incr("after")
            wait_until(lambda: reader.mget("before", "after") == [b"1", b"1"], "the write to be replicated")
            # The replica's acknowledgements travel in the other direction.
            wait_until(lambda: client.wait(1, 100) == 1, "an acknowledgement")


@pytest.mark.skipif(shutil.which("redis-cli") is None, reason="redis-cli is not installed")
def test_redis_cli_downloads_a_snapshot(port: int, tmp_path: Path) -> None:
    with connect(port) as client:
        client.set("saved-key", "v")
    command = ["redis-cli", "-p", str(port), "--rdb", str(tmp_path / "dump.rdb")]
    subprocess.run(command, check=True, capture_output=True, timeout=WAIT_TIMEOUT_S)
    assert b"saved-key" in (tmp_path / "dump.rdb").read_bytes()


def test_replicaof_imports_a_server_as_at_a_plain_port(port: int, valkey: Server) -> None:
    with Wire(port) as wire, valkey.connect() as source:
        source.exchange(commands("FLUSHALL", "SET imported 1", "CONFIG SET repl-diskless-sync-delay 0"))
        assert call(wire, f"REPLICAOF {HOST} {valkey.port}") == b"+OK\r\n"
        try:
            wait_until(lambda: call(wire, "GET imported") == b"$1\r\n1\r\n", "the import")
            assert call(wire, "INCR imported").startswith(b"-READONLY")
        finally:
            assert call(wire, "REPLICAOF NO ONE") == b"+OK\r\n"
        assert call(wire, "INCR imported") == b":2\r\n"


def test_script_that_only_reads_needs_no_replicas(port: int) -> None:
    with Wire(port) as wire:
        assert call(wire, "CONFIG SET min-replicas-to-write 1") == b"+OK\r\n"
        read, write = (call(wire, f"EVAL return(redis.call('{name}','k')) 0") for name in ("get", "incr"))
        assert call(wire, "CONFIG SET min-replicas-to-write 0") == b"+OK\r\n"
    assert (read, write.split()[0]) == (b"$-1\r\n", b"-NOREPLICAS")


def test_blocked_client_that_disconnects_consumes_nothing(port: int) -> None:
    with connect(port) as client:
        with Wire(port) as blocked:
            blocked.send_raw(encode((b"BLPOP", b"k", b"0")))
            wait_until(lambda: client.info("clients")["blocked_clients"] == 1, "the client to block")
        wait_until(lambda: client.info("clients")["blocked_clients"] == 0, "the client to leave")
        assert (client.rpush("k", "a"), client.llen("k")) == (1, 1)


def test_client_beyond_the_maxclients_of_the_primary_is_refused_alone(
    cluster: ProxiedCluster, port: int
) -> None:
    with connect(cluster.plain_primary().port) as primary, Wire(port) as admitted:
        assert call(admitted, "SELECT 1") == b"+OK\r\n"
        limit = primary.config_get("maxclients")["maxclients"]
        primary.config_set("maxclients", 1)
        try:
            # A pipeline waits for the proxy's query whether the client must log in.
            with suspended(cluster.proxy_process().pid):
                further = socket.create_connection((HOST, port), WAIT_TIMEOUT_S)
                further.sendall(b"SET k 1\r\nSET k 2\r\n")
            with further, further.makefile("rb") as replies:
                assert replies.read() == b"-ERR max number of clients reached\r\n"
            assert call(admitted, "INCR k") == b":1\r\n"
        finally:
            primary.config_set("maxclients", limit)


def test_idle_timeout_disconnects_a_client_but_no_subscriber(port: int) -> None:
    with Wire(port) as subscriber, Wire(port) as idle:
        call(subscriber, "SUBSCRIBE news")
        assert call(idle, "CONFIG SET timeout 2") == b"+OK\r\n"
        assert idle.frames(1) == [CLOSED]
        wait_until(lambda: reset_timeout(port), "the timeout to be removed")
        assert call(subscriber, "PING") == b"*2\r\n$4\r\npong\r\n$0\r\n\r\n"


def reset_timeout(port: int) -> bool:
    """Return False if the timeout has closed the connection first."""
    with Wire(port) as wire:
        return call(wire, "CONFIG SET timeout 0") == b"+OK\r\n"


def test_outage_fails_a_command_and_ends_a_connection_whose_state_would_differ(
    cluster: ProxiedCluster, port: int
) -> None:
    primary = cluster.plain_primary()
    with Wire(port) as plain, Wire(port) as selecting:
        assert call(plain, "SELECT 2") == call(selecting, "SET k v") == b"+OK\r\n"
        with suspended(cluster.cli.supervisor.pid):
            kill_process(primary.pid)
            assert call(plain, "GET k").startswith(b"-CLUSTERDOWN")
            error, write = selecting.exchange(commands("SELECT 1", "SET k v"))
            assert (error.text.split()[0], write) == (b"CLUSTERDOWN", CLOSED)
        wait_until(lambda: call(plain, "GET k") == b"$-1\r\n", "the primary to restart")
        assert client_fields(plain)["db"] == "2"
