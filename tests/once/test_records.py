"""A token's record goes wherever its effect goes: to files, replicas, other servers and other shards."""

import shutil
import time
import uuid

import pytest
import redis
from support.command_line import CommandLine, pycluster
from support.ports import free_port
from support.processes import running
from support.real_server import server, wait_for_ping
from support.waiting import wait_until

from pycluster.client import Cluster, key_slot
from pycluster.client.errors import NoAckError
from pycluster.supervisor import LocalCluster, LocalServer


def new_session() -> str:
    return f"{int(time.time() * 1_000):012x}7{uuid.uuid4().hex[:19]}"


@pytest.mark.extended
@pytest.mark.parametrize(
    ("options", "persist"),
    [
        ([], "SAVE"),
        (["--appendonly", "yes", "--appendfsync", "always"], "PING"),
        (["--appendonly", "yes", "--aof-use-rdb-preamble", "no"], "BGREWRITEAOF"),
    ],
)
def test_records_survive_a_crash_and_redis_reads_the_files(tmp_path, options, persist):
    port, once = free_port(), ("ONCE", new_session())
    command = [*pycluster(), "node", "--port", str(port), "--dir", str(tmp_path), *options]
    for _ in range(2):
        with running(command) as process, redis.Redis(port=port) as client:
            wait_for_ping(client)
            assert [client.execute_command(*once, number, 1, "INCR", "n") for number in (1, 2)] == [1, 2]
            assert client.get("n") == b"2"
            client.execute_command(persist)
            wait_until(lambda: not client.info("persistence")["aof_rewrite_in_progress"], "the rewrite")
            process.kill()
    if shutil.which("redis-server"):
        with server("redis-server", tmp_path, *options[:2]) as other:
            assert other.get("n") == b"2"


def test_records_follow_failovers_and_slot_moves():
    once, settings = ("ONCE", new_session()), {"consistency": "acknowledged"}
    with (
        LocalCluster(nodes=4, replicas=1, settings=settings) as cluster,
        Cluster(*cluster.address, timeout_s=60, retries_max=1_000) as client,
    ):

        def replies(count):
            def attempt(number):
                try:
                    return client.execute(*once, number, 1, "INCR", "n", repeatable=True)
                except NoAckError as exc:  # the shard has no replica yet
                    return exc

            wait_until(
                lambda: [attempt(n) for n in range(1, count + 1)] == [*range(1, count + 1)], "the replies"
            )
            assert client.get("n") == str(count).encode()

        replies(1)
        # The second promotion is of a node that has received the first record in a full sync.
        for count in (2, 3):
            cluster.kill(client.primary_of("n").port)
            cluster.wait_serving()
            replies(count)
        target = next(
            node for node in cluster.status().nodes if node.slots and node.port != client.primary_of("n").port
        )
        CommandLine(cluster.directory).succeed("move-slots", str(key_slot(b"n")), "--to", str(target.port))
        replies(4)
        cluster.kill(target.port)
        cluster.wait_serving()
        replies(4)


@pytest.mark.extended
@pytest.mark.skipif(not shutil.which("redis-server"), reason="redis-server is not installed")
def test_redis_replica_and_import_apply_the_effects(tmp_path):
    with (
        LocalCluster(nodes=1, replicas=0) as target,
        LocalServer() as source,
        Cluster(*source.address, timeout_s=60) as client,
    ):
        client.incr("n")
        with server("redis-server", tmp_path, "--replicaof", *map(str, source.address)) as replica:
            wait_until(lambda: replica.get("n") == b"1", "the full sync")
            client.incr("n")
            wait_until(lambda: replica.get("n") == b"2", "the stream")
        CommandLine(target.directory).succeed("import", source.url)
        with Cluster(*target.address, timeout_s=60) as imported:
            assert imported.get("n") == b"2"
