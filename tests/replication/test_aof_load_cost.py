"""Loading an AOF takes bounded time, and no more memory than the running node had."""

import random
import re
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from differential.server import subject_command
from replication.servers import Peer, StartPeer, wait_in_sync
from support.ports import free_port
from support.processes import running
from support.waiting import wait_until

pytestmark = pytest.mark.extended

MIB = 1 << 20
NO_REWRITES = {"appendonly": "yes", "auto_aof_rewrite_percentage": "0"}
SLOW_REPLAY_S = 2


def rewrite_count(node: Peer) -> int:
    return int(node.client.info("persistence")["aof_rewrites"])


def wait_for_rewrite(node: Peer, count: int) -> None:
    def is_done() -> bool:
        info = node.client.info("persistence")
        return bool(info["aof_rewrites"] >= count and not info["aof_rewrite_in_progress"])

    wait_until(is_done, f"rewrite {count}")


def rewrite(node: Peer) -> None:
    count = rewrite_count(node)
    node.client.bgrewriteaof()
    wait_for_rewrite(node, count + 1)


def crash(node: Peer) -> None:
    assert node.client.waitaof(1, 0, 0)[0] == 1
    node.kill()


def create_sorted_set(node: Peer) -> None:
    node.client.zadd("scores", {f"player:{number}": number for number in range(30_000)})


def recompute_ranking(node: Peer) -> None:
    node.client.zunionstore("ranking", ["scores"] * 3)


def peak_resident_bytes(node: Peer) -> int:
    [kibibytes] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{node.process.pid}/status").read_text())
    return int(kibibytes) << 10


def test_slow_commands_cause_a_rewrite_on_the_primary_and_the_replica(start: StartPeer) -> None:
    primary, replica = start(appendonly="yes"), start(appendonly="yes")
    create_sorted_set(primary)
    replica.replicate_from(primary.port)
    wait_for_rewrite(replica, 1)

    def have_both_rewritten() -> bool:
        for _ in range(10):
            recompute_ranking(primary)
        return rewrite_count(primary) >= 1 and rewrite_count(replica) >= 2

    wait_until(have_both_rewritten, "the rewrites")
    wait_in_sync(primary, replica)


def test_slow_replay_reports_progress_and_is_followed_by_a_rewrite(start: StartPeer) -> None:
    node = start(**NO_REWRITES)
    create_sorted_set(node)
    rewrite(node)
    # The margin allows for a replay that is faster than the original commands.
    while node.client.info("cpu")["used_cpu_user"] < 2 * SLOW_REPLAY_S:
        recompute_ranking(node)
    assert rewrite_count(node) == 1
    crash(node)
    port, loaded_bytes = free_port(), set[int]()
    command = subject_command(port, {"appendonly": "yes", "dir": str(node.folder)})
    with running(command) as process, redis.Redis(port=port) as client:

        def has_rewritten() -> bool:
            try:
                info = client.info("persistence")
            except redis.ConnectionError:
                assert process.poll() is None
                return False
            loaded_bytes.add(info.get("loading_loaded_bytes", 0))
            return bool(info["aof_rewrites"])

        wait_until(has_rewritten, "the rewrite after the replay")
        assert len(loaded_bytes) >= 5
        assert client.zscore("ranking", "player:5") == 15


@pytest.mark.parametrize("crashes", [False, True], ids=["running", "after a crash"])
def test_shrunken_data_causes_a_rewrite(start: StartPeer, crashes: bool) -> None:
    node = start(**NO_REWRITES)
    node.client.mset({"large": random.randbytes(20 * MIB), "small": "kept"})
    rewrite(node)
    node.client.delete("large")
    if crashes:
        crash(node)
        node.options["auto_aof_rewrite_percentage"] = "100"
        node.restart()
    else:
        node.client.config_set("auto-aof-rewrite-percentage", 100)
    wait_until(lambda: node.client.info("persistence")["aof_base_size"] < MIB, "a smaller base")
    assert node.client.get("small") == "kept"


def replace_large_values(node: Peer) -> None:
    node.client.hset("source", mapping={str(number): "v" * 2_000 for number in range(2_000)})
    for _ in range(30):
        node.client.copy("source", "copy")
        node.client.unlink("copy")
        wait_until(lambda: not node.client.info("memory")["lazyfree_pending_objects"], "lazy freeing")


def change_value_sizes(node: Peer) -> None:
    """Leave a few values of each size, which keep their slabs in use until they are defragmented."""
    for size in (200, 300, 450, 700, 1_000):
        keys = [f"{size}:{number}" for number in range(24 * MIB // size)]
        for first in range(0, len(keys), 1_000):
            node.client.mset(dict.fromkeys(keys[first : first + 1_000], "v" * size))
        for first in range(0, len(keys), 20_000):
            node.client.delete(*(key for index, key in enumerate(keys[first : first + 20_000]) if index % 20))
        node.client.memory_purge()
        wait_until(lambda: not node.client.info("memory")["active_defrag_running"], "defragmentation")


def grow_string(node: Peer, chunk: bytes) -> None:
    node.client.setrange("string", 64 * MIB - 1, "x")
    for offset in range(0, 64 * MIB, MIB):
        node.client.setrange("string", offset, chunk)
    rewrite(node)


def fill_backlog(node: Peer) -> None:
    node.options["repl_backlog_size"] = "64mb"
    node.client.config_set("repl-backlog-size", "64mb")
    with node.process.connect() as wire:
        assert wire.call(b"PSYNC", b"?", b"-1").raw.startswith(b"+FULLRESYNC")
    for _ in range(700):
        node.client.set("key", "v" * 100_000)


@pytest.mark.parametrize(
    "write",
    [
        pytest.param(replace_large_values, id="lazy freeing"),
        pytest.param(change_value_sizes, id="fragmentation"),
        pytest.param(lambda node: grow_string(node, random.randbytes(MIB)), id="large string"),
        pytest.param(lambda node: grow_string(node, b"x" * MIB), id="compressible string"),
        pytest.param(fill_backlog, id="backlog"),
    ],
)
def test_load_needs_no_more_memory_than_the_running_node(
    start: StartPeer, write: Callable[[Peer], None]
) -> None:
    node = start(**NO_REWRITES)
    write(node)
    running_bytes, digest = peak_resident_bytes(node), node.command("DEBUG", "DIGEST")
    crash(node)
    node.restart()
    assert peak_resident_bytes(node) < running_bytes + 20 * MIB
    assert node.command("DEBUG", "DIGEST") == digest
