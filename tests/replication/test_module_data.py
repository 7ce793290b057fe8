"""Every reader of an RDB file reports the module data that it skips or refuses."""

import re
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from replication.servers import Peer, StartPeer
from support.module_dumps import (
    REFUSED_VALUE,
    SKIPPED_INDEXES,
    dump_of_version,
    dump_with_index,
    dump_with_large_count,
    dump_with_time_series,
)
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.node._engine import RdbSplitter, check_rdb
from pycluster.node.replication.handshake import SyncStart, encode_command
from pycluster.transfer.translation.stream import SourceStream


def wait_logged(peer: Peer, text: str) -> None:
    wait_until(lambda: any(text in path.read_text() for path in peer.folder.rglob("*.log")), text)


@contextmanager
def full_sync(replica: Peer, dump: bytes) -> Iterator[socket.socket]:
    """Act as the primary of `replica`, send it `dump`, and yield the replication link."""
    with socket.create_server(("127.0.0.1", 0)) as primary:
        primary.settimeout(WAIT_TIMEOUT_S)
        replica.command("REPLICAOF", *primary.getsockname())
        with primary.accept()[0] as link, link.makefile("rb") as requests:
            link.settimeout(WAIT_TIMEOUT_S)
            while [requests.readline() for _ in range(2 * int(requests.readline()[1:]))][1] != b"PSYNC\r\n":
                link.sendall(b"+OK\r\n")
            link.sendall(b"+FULLRESYNC %s 0\r\n$%d\r\n%s" % (b"a" * 40, len(dump), dump))
            yield link


@pytest.mark.parametrize("name", ["dump.rdb", "appendonly.aof"])
def test_start_logs_skipped_index_definitions(start: StartPeer, tmp_path: Path, name: str) -> None:
    data = tmp_path / "data"
    data.mkdir()
    (data / name).write_bytes(dump_with_index())
    node = start(dir=str(data), appendonly="yes" if name.endswith(".aof") else "no")
    wait_logged(node, f"{name}: {SKIPPED_INDEXES}")
    wait_until(lambda: not node.client.info("persistence")["loading"], "loading to finish")
    assert node.client.get("k") == "v"


@pytest.mark.parametrize(
    ("dump", "message"),
    [(dump_with_index(), f"full sync: {SKIPPED_INDEXES}"), (dump_with_time_series(), REFUSED_VALUE)],
    ids=["index", "time series"],
)
def test_full_sync_logs_module_data(start: StartPeer, dump: bytes, message: str) -> None:
    replica = start()
    with full_sync(replica, dump):
        wait_logged(replica, message)


@pytest.mark.parametrize(("key", "count_max"), [("small", 255), ("normal", 2**32 - 1)])
def test_replica_of_redis_8_12_applies_no_increment_that_overflowed(
    start: StartPeer, key: str, count_max: int
) -> None:
    replica, dump = start(), dump_of_version("8.12.0")
    commands = [
        "CMS.INITBYDIM normal 9 2",
        f"CMS.INCRBY {key} a {count_max - 1}",
        f"CMS.INCRBY {key} a 1 a 1",
    ]
    with full_sync(replica, dump) as link:
        link.sendall(b"".join(encode_command(command.split()) for command in commands))
        wait_logged(replica, f"CMS.INCRBY on key {key} can't be run: ERR a counter may overflow")
    assert replica.command("CMS.QUERY", key, "a") == [count_max - 1]


def test_import_reports_index_definitions_split_across_reads() -> None:
    stream, dump = (
        SourceStream(SyncStart(full=True, replication_id="", offset=0, received=b"")),
        dump_with_index(),
    )
    keys = [key for byte in b"$%d\r\n%s" % (len(dump), dump) for key in stream.feed(bytes([byte]))]
    assert (len(keys), stream.warnings) == (1, [f"{SKIPPED_INDEXES}: create them with FT.CREATE"])


def test_module_value_error_names_the_key_and_type(tmp_path: Path) -> None:
    (tmp_path / "dump.rdb").write_bytes(dump_with_time_series())
    assert REFUSED_VALUE in str(check_rdb(tmp_path / "dump.rdb")["damage"][1])  # type: ignore[index]
    splitter = RdbSplitter()
    with pytest.raises(ValueError, match=re.escape(REFUSED_VALUE)):
        [splitter.feed(bytes([byte])) for byte in dump_with_time_series()]


def test_value_that_its_type_rejects_is_named_by_key(tmp_path: Path) -> None:
    (tmp_path / "dump.rdb").write_bytes(dump_with_large_count())
    expected = "key 'hits' can't be loaded: a count-min sketch has a count above 4294967295"
    assert expected in str(check_rdb(tmp_path / "dump.rdb")["damage"])
