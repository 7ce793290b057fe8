"""A node that is full of compressed values loses no key when it loads or compresses them again."""

import itertools
import random
import shutil
import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import attrs
import pytest
import redis
from differential.server import start_program
from replication import servers
from replication.servers import Peer, StartPeer
from support.compression import Compression, Records
from support.machine_memory import RESERVE_MIB, MachineMemory
from support.waiting import wait_until

from pycluster.node.process.memory_report import memory_report
from pycluster.runtime.parsing.info import parse_info_fields

MAXMEMORY_BYTES = 4 << 20
BATCH = 100
OPTIONS = {
    "value_compression": "yes",
    "maxmemory": str(MAXMEMORY_BYTES),
    "maxmemory_policy": "allkeys-lru",
    # The backlog counts towards the limit, so a large one would leave spare memory in a node that has none.
    "repl_backlog_size": "16kb",
}
# Without a rewrite, the AOF has the values in the order in which they were written.
AOF_OPTIONS = {"appendonly": "yes", "auto_aof_rewrite_percentage": "0"}


@attrs.frozen
class FullNode:
    """A primary that has started to evict, a replica that has received all its writes, and their data."""

    primary: Peer
    replica: Peer
    key_count: int
    evicted_count: int
    digest: str

    def assert_fits(self, peer: Peer) -> None:
        """Assert that a primary has all the data, and has evicted nothing since the fill."""
        evicted_count = self.evicted_count if peer is self.primary else 0
        with peer.process.connect() as wire:
            info = Compression(wire).info()
        assert (peer.client.dbsize(), info["evicted_keys"]) == (self.key_count, evicted_count)
        assert peer.command("DEBUG", "DIGEST") == self.digest
        assert info["value_compression_raw_bytes"] > 1.5 * MAXMEMORY_BYTES


@pytest.fixture(scope="module", params=[["users"], ["users", "orders"]], ids=["one kind", "two kinds"])
def full(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[FullNode]:
    with ExitStack() as stack:

        def start(**options: str) -> Peer:
            peer = servers.start("ours", tmp_path_factory.mktemp("node"), **OPTIONS, **options)
            stack.callback(peer.process.stop)
            stack.enter_context(closing(peer.client))
            return peer

        primary, replica = start(**AOF_OPTIONS), start()
        replica.replicate_from(primary.port)
        fill(primary, request.param)
        primary.command("WAITAOF", 1, 0, 0)
        wait_until(
            lambda: replica.info["master_repl_offset"] == primary.info["master_repl_offset"], "the replica"
        )
        key_count, evicted_count = primary.client.dbsize(), primary.client.info("stats")["evicted_keys"]
        yield FullNode(primary, replica, key_count, evicted_count, primary.command("DEBUG", "DIGEST"))


def fill(peer: Peer, kinds: list[str]) -> None:
    """Give each kind of value an equal share of the memory, one after the other, until the node evicts."""
    keys = (b"key:%d" % number for number in itertools.count())
    with peer.process.connect() as wire:
        compression = Compression(wire)
        for number, kind in enumerate(kinds, 1):
            records = Records(kind)
            # Otherwise the node could fill up with values that shrink at the next training.
            wire.exchange([(b"SET", key, records.record()) for key in itertools.islice(keys, 10 * BATCH)])
            compression.rotate()
            while not (info := compression.info())["evicted_keys"]:
                used_bytes = info["used_memory"] - info["mem_not_counted_for_evict"]
                if number < len(kinds) and used_bytes > MAXMEMORY_BYTES * number / len(kinds):
                    break
                wire.exchange([(b"SET", key, records.record()) for key in itertools.islice(keys, BATCH)])


def test_restart_from_rdb_keeps_every_key(full: FullNode, tmp_path: Path, start: StartPeer) -> None:
    full.primary.command("SAVE")
    full.assert_fits(full.primary)
    shutil.copy(full.primary.folder / "dump.rdb", tmp_path)
    full.assert_fits(start(**OPTIONS, dir=str(tmp_path)))


@pytest.mark.gate_cases("two kinds")
def test_restart_from_aof_keeps_every_key(full: FullNode, tmp_path: Path, start: StartPeer) -> None:
    shutil.copytree(full.primary.folder / "appendonlydir", tmp_path / "appendonlydir")
    full.assert_fits(start(**OPTIONS, **AOF_OPTIONS, dir=str(tmp_path)))


@pytest.mark.extended
def test_restore_into_a_node_of_the_same_size_keeps_every_key(full: FullNode, start: StartPeer) -> None:
    target = start(**OPTIONS)
    with full.primary.process.connect() as source, target.process.connect() as wire:
        keys = [key.encode() for key in full.primary.command("KEYS", "*")]
        for offset in range(0, len(keys), BATCH):
            batch = keys[offset : offset + BATCH]
            payloads = source.exchange([(b"DUMP", key) for key in batch])
            wire.exchange(
                [(b"RESTORE", key, b"0", one.text) for key, one in zip(batch, payloads, strict=True)]
            )
    full.assert_fits(target)


def test_promotion_after_a_full_sync_keeps_every_key(full: FullNode, start: StartPeer) -> None:
    replica = start(**OPTIONS)
    replica.replicate_from(full.primary.port)
    replica.promote()
    full.assert_fits(full.primary)
    full.assert_fits(replica)


def test_promotion_of_a_replica_that_received_every_write_keeps_every_key(full: FullNode) -> None:
    full.replica.promote()
    full.assert_fits(full.replica)


@pytest.mark.extended
def test_rotations_keep_every_key(full: FullNode) -> None:
    with full.primary.process.connect() as wire:
        compression = Compression(wire)
        for _ in range(3):
            compression.rotate()
            full.assert_fits(full.primary)


@pytest.mark.extended
def test_restart_keeps_every_key_even_if_the_data_has_grown_by_half(
    full: FullNode, tmp_path: Path, start: StartPeer
) -> None:
    """A lower limit stands for a dictionary that misses a rare kind of value, which happens by chance."""
    full.primary.command("SAVE")
    shutil.copy(full.primary.folder / "dump.rdb", tmp_path)
    node = start(**OPTIONS | {"maxmemory": str(MAXMEMORY_BYTES * 2 // 3)}, dir=str(tmp_path))
    full.assert_fits(node)
    assert node.client.info("memory")["value_compression_allowance_bytes"] > MAXMEMORY_BYTES // 8

    node.command("CONFIG", "SET", "maxmemory", MAXMEMORY_BYTES * 5 // 8)
    wait_until(lambda: node.client.info("stats")["evicted_keys"] > 0, "the lowered limit to apply")


@pytest.mark.extended
@pytest.mark.parametrize("cause", ["higher limit", "memory shortage"])
def test_large_allowance_ends(full: FullNode, tmp_path: Path, cause: str) -> None:
    full.primary.command("SAVE")
    shutil.copy(full.primary.folder / "dump.rdb", tmp_path)
    machine, limit_bytes = MachineMemory(tmp_path), MAXMEMORY_BYTES * 2 // 3
    options = {name.replace("_", "-"): value for name, value in OPTIONS.items()}
    options |= {"maxmemory": str(limit_bytes), "dir": str(tmp_path), "enable-debug-command": "yes"}
    args = [arg for name, value in options.items() for arg in (f"--{name}", value)]
    with start_program(
        "pycluster", tmp_path, machine.wrap([sys.executable, "-m", "pycluster", "node", *args])
    ) as server:
        node = Peer(server, redis.Redis(port=server.port, decode_responses=True), "ours", tmp_path, {})
        full.assert_fits(node)
        if cause == "higher limit":
            node.command("CONFIG", "SET", "maxmemory", 2 * MAXMEMORY_BYTES)
            assert node.client.info("memory")["value_compression_allowance_bytes"] == 0
        else:
            machine.set_available(RESERVE_MIB // 2)
            wait_until(lambda: node.client.info("stats")["evicted_keys"] > 0, "the excess to be evicted")
            assert node.client.info("memory")["value_compression_allowance_bytes"] <= limit_bytes // 32


def test_placement_does_not_count_the_dictionary_as_data(start: StartPeer) -> None:
    with start(**OPTIONS).process.connect() as wire:
        fields = parse_info_fields(wire.call(b"INFO", b"memory").text.decode())
    assert int(fields["mem_not_counted_for_evict"]) > 500_000
    assert memory_report(fields, slots_count=1).data_bytes < 100_000


def test_switching_off_needs_force_while_a_replica_awaits_its_data(start: StartPeer) -> None:
    primary, replica = start(), start(**OPTIONS)
    primary.command("ACL", "SETUSER", "default", "-psync", "-sync")
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    with pytest.raises(redis.ResponseError, match=r"has not loaded all its data.*FORCE"):
        replica.command("CONFIG", "SET", "value-compression", "no")
    replica.command("CONFIG", "SET", "value-compression", "no", "FORCE")
    assert replica.client.info("memory")["value_compression"] == "no"


@pytest.mark.parametrize("command", ["SETBIT {key} 500000 1", "BITOP OR {key} {key}"])
def test_editing_values_that_fit_only_compressed_evicts_nothing(start: StartPeer, command: str) -> None:
    node = start(**OPTIONS)
    bitmap = random.Random(1).randbytes(200) + bytes(100_000)
    for number in range(100):
        node.client.set(f"bitmap:{number}", bitmap)
    with node.process.connect() as wire:
        assert Compression(wire).compressed_count() == 100
        lines = [command.format(key=f"bitmap:{number}").encode() for number in range(100)]
        wire.exchange([tuple(line.split()) for line in lines])
    assert (node.client.dbsize(), node.client.info("stats")["evicted_keys"]) == (100, 0)
