"""A pipeline's writes do not wait for its reads, and the reads succeed whatever happens to the writes."""

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import attrs
import pytest
from differential.wire import Wire
from proxy.clusters import ProxiedCluster, connect, proxied_cluster
from proxy.comparison import commands
from proxy.redis_port import call, send
from support.processes import kill_process, suspended
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.supervisor.monitoring.report.report import NodeReport

pytestmark = pytest.mark.extended("the proxy's model test and the engine's tests of segments")

PIPELINE = ("GET k", "INCR k") * 3
REPLIES = [b"0", b"1", b"1", b"2", b"2", b"3"]


@attrs.frozen
class Port:
    """A port whose key `k` is 0, with a client of the port and one of its primary."""

    number: int
    primary: NodeReport
    wire: Wire
    node: Any

    def run(self, *lines: str) -> list[bytes]:
        """Send a pipeline, and return the first word of each reply."""
        return [reply.text.split()[0] for reply in self.wire.exchange(commands(*lines))]

    def calls(self, command: str) -> int:
        return int(self.node.info("commandstats").get(f"cmdstat_{command}", {"calls": 0})["calls"])

    @contextmanager
    def setting(self, name: str, value: str) -> Iterator[None]:
        previous = self.node.config_get(name)[name]
        self.node.config_set(name, value)
        try:
            yield
        finally:
            self.node.config_set(name, previous)


@pytest.fixture(scope="module")
def cluster() -> Iterator[ProxiedCluster]:
    settings = {"consistency": "acknowledged", "ack-timeout": f"{WAIT_TIMEOUT_S * 1_000:.0f}"}
    with proxied_cluster(nodes=2, replicas=1, settings=settings) as running:
        yield running


@pytest.fixture(scope="module")
def numbers(cluster: ProxiedCluster) -> dict[str, int]:
    return {kind: cluster.open_port(f"--{kind}-port") for kind in ("redis", "cache")}


@pytest.fixture(params=["redis", "cache"])
def port(request: pytest.FixtureRequest, cluster: ProxiedCluster, numbers: dict[str, int]) -> Iterator[Port]:
    primary = cluster.plain_primary() if request.param == "redis" else cluster.primary_of("k")
    with Wire(numbers[request.param]) as wire, connect(primary.port) as node:
        assert call(wire, "SET k 0") == b"+OK\r\n"
        yield Port(numbers[request.param], primary, wire, node)


def test_each_command_runs_once(port: Port) -> None:
    before = port.calls("get"), port.calls("incr")
    assert port.run(*PIPELINE) == REPLIES
    assert (port.calls("get"), port.calls("incr")) == (before[0] + 3, before[1] + 3)


@pytest.mark.parametrize("size", [5_000, 300_000])
def test_large_reply_is_answered_in_order(port: Port, size: int) -> None:
    port.wire.call(b"SET", b"large", b"x" * size)
    replies = port.run("GET large", "APPEND large y", *PIPELINE, "GET large", "DEL large")
    assert replies == [b"x" * size, b"%d" % (size + 1), *REPLIES, b"x" * size + b"y", b"1"]


def test_client_whose_writes_have_large_replies_sends_no_segments(port: Port) -> None:
    def is_read_recorded() -> bool:
        def stream_bytes(*lines: str) -> int:
            before = port.node.info("replication")["master_repl_offset"]
            port.run(*lines)
            return int(port.node.info("replication")["master_repl_offset"] - before)

        # Each read would add a record of more than 100 bytes.
        return stream_bytes(*["GET page"] * 10, "EXPIRE page 999") > 1_000

    page = b"x" * 3_000
    port.wire.call(b"SET", b"page", page)
    assert is_read_recorded()
    assert port.run("GETEX page EX 999") == [page]
    assert not is_read_recorded()


@pytest.mark.parametrize(
    ("name", "value", "code"), [("min-replicas-to-write", "5", b"NOREPLICAS"), ("maxmemory", "1", b"OOM")]
)
def test_reads_succeed_while_a_limit_refuses_writes(port: Port, name: str, value: str, code: bytes) -> None:
    with port.setting(name, value):
        assert port.run(*PIPELINE) == [b"0", code] * 3


def test_reads_succeed_after_a_failed_save(port: Port) -> None:
    obstacle = Path(port.node.config_get("dir")["dir"], f"temp-{port.primary.pid}.rdb")
    with ExitStack() as stack:
        stack.enter_context(port.setting("save", "3600 1"))
        stack.enter_context(port.setting("stop-writes-on-bgsave-error", "yes"))
        stack.callback(port.node.save)
        obstacle.mkdir()
        stack.callback(obstacle.rmdir)
        with Wire(port.primary.port) as wire:
            call(wire, "BGSAVE")
        wait_until(lambda: port.node.info()["rdb_last_bgsave_status"] == "err", "the save to fail")
        assert port.run(*PIPELINE) == [b"0", b"MISCONF"] * 3


def test_reads_succeed_for_a_user_who_may_not_write(port: Port) -> None:
    assert port.run("ACL SETUSER reader on >secret ~* +@read", "AUTH reader secret") == [b"OK"] * 2
    assert port.run(*PIPELINE) == [b"0", b"NOPERM"] * 3


def test_first_read_is_answered_during_a_write_pause(port: Port) -> None:
    port.node.client_pause(int(WAIT_TIMEOUT_S * 2_000), all=False)
    try:
        send(port.wire, *PIPELINE)
        assert port.wire.frames(1)[0].text == b"0"
    finally:
        port.node.client_unpause()
    assert [frame.text for frame in port.wire.frames(5)] == REPLIES[1:]


def test_first_read_does_not_wait_for_a_replica(cluster: ProxiedCluster, port: Port) -> None:
    with suspended(cluster.wait_for_replica(port.primary).pid):
        send(port.wire, *PIPELINE)
        assert port.wire.frames(1)[0].text == b"0"
    assert [frame.text for frame in port.wire.frames(5)] == REPLIES[1:]


def test_new_primary_replays_the_reads_whose_writes_have_run(cluster: ProxiedCluster, port: Port) -> None:
    replica, before = cluster.wait_for_replica(port.primary), port.calls("incr")
    # The first write holds back all replies until the replica acknowledges it.
    with suspended(replica.pid):
        send(port.wire, "SET k 0", *PIPELINE)
        wait_until(lambda: port.calls("incr") == before + 3, "all writes to run")
        kill_process(port.primary.pid)
    assert [frame.text for frame in port.wire.frames(7)] == [b"OK", *REPLIES]
    cluster.wait_for_replica(replica)


def test_new_primary_reads_again_and_fails_only_the_reads_whose_values_have_changed(
    cluster: ProxiedCluster, port: Port
) -> None:
    fields = {b"field:%d" % number: b"x" * 100 for number in range(100)}
    port.node.hset("{k}hash", mapping=fields)
    port.node.mset({"{k}kept": "kept", "{k}deleted": "deleted"})
    lines = [
        "HGETALL {k}hash",
        "EXPIRE {k}hash 999",
        "GETEX {k}kept EX 999",
        "GET {k}deleted",
        "DEL {k}deleted",
    ]
    replica, before = cluster.wait_for_replica(port.primary), port.calls("del")
    with suspended(replica.pid):
        send(port.wire, "SET k 0", *lines)
        wait_until(lambda: port.calls("del") == before + 1, "all writes to run")
        kill_process(port.primary.pid)
    _, found, *others = port.wire.frames(6)
    texts = [item.text for item in found.items]
    assert dict(zip(texts[::2], texts[1::2], strict=True)) == fields
    assert [frame.text.split()[0] for frame in others] == [b"1", b"kept", b"NOACK", b"1"]
    cluster.wait_for_replica(replica)


@pytest.mark.parametrize(
    "lines",
    [
        ("GET {k}page", "EXPIRE {k}page 999"),
        ("GETEX {k}page EX 999",),
        ("MULTI", "GET {k}page", "EXPIRE {k}page 999", "EXEC"),
    ],
)
def test_reading_a_value_does_not_replicate_it(port: Port, lines: tuple[str, ...]) -> None:
    page = os.urandom(1_500).hex().encode()
    port.node.set("{k}page", page)
    before = port.node.info("replication")["master_repl_offset"]
    assert page in b"".join(reply.raw for reply in port.wire.exchange(commands(*lines)))
    assert port.node.info("replication")["master_repl_offset"] - before < 1_000


def test_deleted_values_are_in_no_later_backup_and_only_those_of_writes_in_a_snapshot(
    cluster: ProxiedCluster, port: Port, tmp_path: Path
) -> None:
    read, popped = (os.urandom(32).hex().encode() for _ in range(2))
    port.node.mset({"{k}read": read, "{k}popped": popped})
    assert port.run("GET {k}read", "DEL {k}read", "GETDEL {k}popped") == [read, b"1", popped]
    with port.setting("rdbcompression", "no"):
        port.node.save()
    snapshot = Path(*port.node.config_get("dir").values(), *port.node.config_get("dbfilename").values())
    assert [value in snapshot.read_bytes() for value in (read, popped)] == [False, True]
    cluster.cli.succeed("backup", str(tmp_path / "backup"))
    saved = b"".join(path.read_bytes() for path in tmp_path.rglob("*.rdb"))
    assert saved.startswith(b"REDIS")
    assert b"pycluster-once" not in saved


def test_polls_of_an_empty_queue_replicate_nothing(port: Port) -> None:
    before = port.node.info("replication")["master_repl_offset"]
    for _ in range(100):
        assert call(port.wire, "RPOP {k}jobs") == b"$-1\r\n"
        port.wire.exchange(commands("LLEN {k}jobs", "RPOP {k}jobs"))
    assert call(port.wire, "SET k 1") == b"+OK\r\n"
    # The write has a record, and the primary may ping its replica or request an acknowledgement.
    assert port.node.info("replication")["master_repl_offset"] - before < 1_000


def test_new_primary_replays_a_write_that_changed_nothing_before_a_later_write(
    cluster: ProxiedCluster, port: Port
) -> None:
    replica, before = cluster.wait_for_replica(port.primary), port.calls("incr")
    with suspended(replica.pid):
        send(port.wire, "SET k 0", "DEL {k}new", "INCR {k}new")
        wait_until(lambda: port.calls("incr") == before + 1, "all writes to run")
        kill_process(port.primary.pid)
    assert [frame.text for frame in port.wire.frames(3)] == [b"OK", b"0", b"1"]
    assert port.run("GETDEL {k}new") == [b"1"]
    cluster.wait_for_replica(replica)
