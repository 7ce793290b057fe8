"""A slow disk delays only the commands that need it, and loses only what the fsync policy allows."""

import select
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack

import pytest
from differential.server import SUBJECT_VARIABLE
from differential.wire import Wire
from replication.servers import Peer, wait_in_sync
from support.stalling_disk import StallingDisk
from support.waiting import wait_until

VALUE = b"v" * (8 << 20)
WRITES_TO_FILL_QUEUE = 8
QUEUE_BYTES_MAX = 64 << 20


@pytest.fixture(scope="module")
def disk(tmp_path_factory):
    return StallingDisk.build(tmp_path_factory.mktemp("disk"))


@pytest.fixture
def start_on_disk(start, disk):
    """A factory that starts a node with an AOF on `disk`."""

    def start_node(**options):
        command = (
            f"env LD_PRELOAD={disk.library} {sys.executable} -m pycluster.supervisor node --port {{port}}"
        )
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv(SUBJECT_VARIABLE, command)
            return start(appendonly="yes", auto_aof_rewrite_percentage="0", **options)

    return start_node


@pytest.fixture
def send() -> Iterator[Callable[[Peer, bytes], Wire]]:
    """A function that sends inline commands on a new connection, without waiting for the replies."""
    with ExitStack() as stack:

        def send_lines(peer: Peer, lines: bytes) -> Wire:
            wire = stack.enter_context(peer.process.connect())
            wire.send_raw(lines + b"\r\n")
            return wire

        yield send_lines


def wait_for_field(peer, name, minimum=1):
    wait_until(lambda: peer.client.info()[name] >= minimum, f"{name} to reach {minimum}")


def fill_queue(primary):
    for _ in range(WRITES_TO_FILL_QUEUE):
        assert primary.client.set("large", VALUE)


def exceed_allocation(primary, send):
    """Send a write that exceeds the allocated disk space, and wait until writes are paused."""
    wire = send(primary, b"EVAL \"redis.call('SET', 'large', string.rep('v', %d))\" 0" % len(VALUE))
    wait_for_field(primary, "write_stall_ms", 200)
    return wire


def has_reply(wire):
    return bool(select.select([wire], [], [], 0)[0])


def test_killed_node_keeps_the_writes_made_during_a_slow_fsync(start_on_disk, disk):
    node = start_on_disk()
    with disk.stalled("fsync"):
        node.client.incr("count")
        wait_for_field(node, "aof_delayed_fsync")
        node.client.bgrewriteaof()
        assert [node.client.incr("count") for _ in range(99)][-1] == 100
        wait_until(lambda: node.client.info()["aof_buffer_length"] == 0, "the writes to reach the file")
        info = node.client.info()
        assert (info["write_stall_ms"], info["disk_latency_ms"] >= 1_000) == (0, True)
        node.kill()
    node.restart()
    assert node.client.get("count") == "100"


def test_settings_role_changes_and_full_syncs_do_not_wait_for_the_disk(start, start_on_disk, disk):
    primary, node = start(), start_on_disk()
    primary.client.set("synced", 1)
    with disk.stalled("fsync", "write"):
        node.client.set("old", 1)
        node.client.bgrewriteaof()
        for name, value in [("appendfsync", "no"), ("appendonly", "no"), ("appendonly", "yes")]:
            assert node.client.config_set(name, value)
        node.replicate_from(primary.port)
        wait_in_sync(primary, node)
        node.promote()
        node.client.set("new", 1)
    wait_until(lambda: node.client.info()["aof_fsynced_offset"] >= 0, "the first rewrite")
    node.restart()
    assert sorted(node.client.keys()) == ["new", "synced"]


def test_reply_held_for_a_stalled_fsync_ends_with_the_demotion(start, start_on_disk, disk, send):
    primary = start_on_disk(appendfsync="always", ack_timeout="100")
    replica = start(appendonly="yes", appendfsync="always")
    replica.replicate_from(primary.port)
    wait_until(lambda: replica.client.info()["aof_fsynced_offset"] >= 0, "the replica's first rewrite")
    with disk.stalled("fsync"):
        saved = send(primary, b"SET saved 1")
        wait_for_field(primary, "write_stall_ms", 200)
        wait_until(lambda: replica.client.exists("saved") == 1, "the replication of the write")
        offset = replica.client.info()["master_repl_offset"]
        wait_until(lambda: replica.client.info()["aof_fsynced_offset"] >= offset, "the replica's fsync")
        # The acknowledgement of a later write also reports that fsync.
        marker = send(primary, b"SET marker 1")
        wait_until(lambda: replica.client.exists("marker") == 1, "the replication of the later write")
        end = replica.info["master_repl_offset"]
        wait_until(lambda: primary.info["slave0"]["offset"] >= end, "the acknowledgement")
        replica.promote()
        unsaved = send(primary, b"SET unsaved 1")
        wait_until(lambda: primary.client.exists("unsaved") == 1, "the last write")
        assert not any(map(has_reply, (saved, marker, unsaved)))
        primary.command("REPLICAOF", "127.0.0.1", 1)
        assert saved.frames(1)[0].raw == b"+OK\r\n"
        assert unsaved.frames(1)[0].raw.startswith(b"-NOACK the write is not fsynced")
        assert primary.client.info()["write_stall_ms"] == 0


def test_stalled_allocation_postpones_only_writes(start, start_on_disk, disk, send):
    primary, replica = start_on_disk(), start()
    replica.replicate_from(primary.port)
    primary.client.pfadd("visitors", "a")
    popper = send(primary, b"BLPOP jobs 0")
    wait_for_field(primary, "blocked_clients")
    with disk.stalled("write"):
        large = exceed_allocation(primary, send)
        writes = {
            b"RPUSH jobs one": [b":1\r\n"],
            b"EVAL \"return redis.call('INCR', 'script')\" 0": [b":1\r\n"],
            b"MULTI\r\nINCR transaction\r\nEXEC": [b"+QUEUED\r\n", b"*1\r\n:1\r\n"],
        }
        wires = [send(primary, lines) for lines in writes]
        assert wires[-1].frames(1)[0].raw == b"+OK\r\n"
        wait_for_field(primary, "blocked_clients", 1 + len(writes))
        wait_for_field(primary, "write_stall_ms", 100)
        assert (primary.client.strlen("large"), primary.client.pfcount("visitors")) == (len(VALUE), 1)
        assert primary.command("EVAL_RO", "return 7", 0) == 7
        wait_in_sync(primary, replica)
        assert not any(map(has_reply, [popper, large, *wires]))
    assert large.frames(1)[0].raw == b"$-1\r\n"
    for wire, replies in zip(wires, writes.values(), strict=True):
        assert [frame.raw for frame in wire.frames(len(replies))] == replies
    assert b"one" in popper.frames(1)[0].raw
    assert primary.client.info()["write_stall_ms"] == 0
    primary.restart()
    assert primary.client.mget("script", "transaction") == ["1", "1"]


def test_redis_port_answers_a_write_once_the_kernel_has_it(start_on_disk, disk, send):
    node = start_on_disk()
    node.client.config_set("consistency-default", "replicated")
    with disk.stalled("fsync"):
        popper = send(node, b"BLPOP jobs 0")
        wait_for_field(node, "blocked_clients")
        with disk.stalled("write"):
            pusher = send(node, b"RPUSH jobs one two")
            wait_for_field(node, "write_stall_ms", 50)
            assert node.client.lrange("jobs", 0, -1) == ["two"]
            assert not any(map(has_reply, (popper, pusher)))
        assert (pusher.frames(1)[0].raw, b"one" in popper.frames(1)[0].raw) == (b":2\r\n", True)
        node.kill()
    node.restart()
    assert node.client.lrange("jobs", 0, -1) == ["two"]


def test_redis_port_promoted_after_a_full_sync_answers_once_its_aof_is_complete(
    start, start_on_disk, disk, send
):
    primary, node = start(), start_on_disk()
    node.client.config_set("consistency-default", "replicated")
    primary.client.set("synced", 1)
    with disk.stalled("fsync"):
        node.replicate_from(primary.port)
        wait_in_sync(primary, node)
        node.promote()
        writer = send(node, b"SET new 1")
        wait_for_field(node, "write_stall_ms", 50)
        assert (node.client.get("synced"), has_reply(writer)) == ("1", False)
    assert writer.frames(1)[0].raw == b"+OK\r\n"
    node.kill()
    node.restart()
    assert sorted(node.client.keys()) == ["new", "synced"]


def test_demotion_rejects_postponed_writes_without_the_disk(start_on_disk, disk, send):
    primary = start_on_disk()
    with disk.stalled("fsync", "write"):
        exceed_allocation(primary, send)
        writer = send(primary, b"SET postponed 1")
        wait_for_field(primary, "blocked_clients")
        primary.command("REPLICAOF", "127.0.0.1", 1)
        assert writer.frames(1)[0].raw.startswith(b"-READONLY")


@pytest.mark.extended("fills a queue of 64 MiB, and outlasts repl-timeout")
def test_replica_with_a_full_queue_stops_applying_and_keeps_its_link(start, start_on_disk, disk):
    primary, replica = start(repl_ping_replica_period="1"), start_on_disk(repl_timeout="3")
    replica.replicate_from(primary.port)
    wait_until(lambda: replica.client.info()["aof_fsynced_offset"] >= 0, "the replica's first rewrite")
    with disk.stalled("write"):
        fill_queue(primary)
        fill_queue(primary)
        primary.client.set("last", 1)
        wait_for_field(replica, "write_stall_ms", 5_000)
        assert replica.client.info()["aof_buffer_length"] < QUEUE_BYTES_MAX + 2 * len(VALUE)
        assert (replica.is_linked, replica.client.exists("large", "last")) == (True, 1)
        assert replica.client.info()["blocked_clients"] == 0
    wait_in_sync(primary, replica)
    stats = primary.client.info("stats")
    assert (stats["sync_full"], stats["sync_partial_ok"]) == (1, 0)
