"""A client that waits for a large value or for the disk delays no other client of its port."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from differential.wire import Wire, encode
from proxy.clusters import connect
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended("the proxy's scenarios and the engine's tests of snapshots")

BUSY_REQUESTS = 200
"""After this many requests in a row, a client of a Redis port uses a shared link."""
HOLD_US = 1_000_000_000
"""An `rdb-key-save-delay` that holds a snapshot until the setting is reset."""


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    settings = {"cluster-node-timeout": "240000", "save": ""}
    with LocalCluster(
        nodes=1, replicas=0, redis_port=0, proxy_port=0, proxy_workers=1, settings=settings
    ) as local:
        yield local


def port_and_node(cluster: LocalCluster, kind: str) -> tuple[int, int]:
    """Return the port of this kind, and the port of the node behind it."""
    node = next(node for node in cluster.status().nodes if bool(node.slots) == (kind == "proxy"))
    _, port = cluster.proxy_address if kind == "proxy" else cluster.redis_address
    return port, node.port


@contextmanager
def busy_clients(port: int) -> Iterator[tuple[Wire, Wire]]:
    """Connect two clients that share a link."""
    with Wire(port) as first, Wire(port) as second:
        for wire in (first, second) * 2:
            wire.exchange([(b"GET", b"other")] * BUSY_REQUESTS)
        yield first, second


@pytest.mark.parametrize("kind", ["proxy", "redis"])
def test_write_that_waits_for_a_large_value_delays_no_other_client(cluster: LocalCluster, kind: str) -> None:
    port, node_port = port_and_node(cluster, kind)
    with connect(port) as client, connect(node_port) as node:
        client.flushall()
        client.rpush("queue", *range(20_000))
        node.config_set("rdb-key-save-delay", HOLD_US)
        node.bgsave()
        with busy_clients(port) as (writer, other):
            writer.send_raw(encode([b"RPUSH", b"queue", b"last"]) + encode([b"LINDEX", b"queue", b"-1"]))
            wait_until(lambda: any("b" in each["flags"] for each in node.client_list()), "the write to wait")
            replies = other.exchange([(b"SET", b"other", b"1"), (b"LLEN", b"queue")])
            assert [reply.raw for reply in replies] == [b"+OK\r\n", b":20000\r\n"]
            node.config_set("rdb-key-save-delay", 0)
            assert [reply.raw for reply in writer.frames(2)] == [b":20001\r\n", b"$4\r\nlast\r\n"]
        wait_until(lambda: not node.info("persistence")["rdb_bgsave_in_progress"], "the end of the save")


def test_writes_to_a_large_value_do_not_wait_for_a_stalled_save(cluster: LocalCluster) -> None:
    port, node_port = port_and_node(cluster, "redis")
    with connect(port) as client, connect(node_port) as node:
        client.flushall()
        for _ in range(30):
            client.rpush("queue", *[os.urandom(1_000)] * 1_000)
        # The save blocks until its temporary file, a pipe, has a reader.
        pipe = Path(node.config_get("dir")["dir"], f"temp-{node.info('server')['process_id']}.rdb")
        os.mkfifo(pipe)
        node.bgsave()
        try:
            assert client.rpush("queue", "pushed during the save") == 30_001
            assert node.info("memory")["mem_not_counted_for_evict"] > 30_000_000
        finally:
            snapshot = pipe.read_bytes()
        assert snapshot.startswith(b"REDIS")
        assert b"pushed during the save" not in snapshot
        # A pipe cannot be fsynced, so that save fails.
        wait_until(lambda: not node.info("persistence")["rdb_bgsave_in_progress"], "the end of the save")
        node.save()
