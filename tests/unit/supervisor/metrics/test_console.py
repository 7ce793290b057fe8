"""The web console: its data and its access checks."""

import re
from collections.abc import Sequence
from importlib import resources
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import attrs
import pytest
import trio
from trio.testing import MockClock
from unit.supervisor.samples import sample_of

from pycluster.cluster.history.record import FailoverRecord
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.supervisor.changes.checks.ports import parse_console_port
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.events import ClusterEvent
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.duties.follower_reports import EXISTS_QUERY
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.metrics.console.keyspaces import Keyspace, keyspaces
from pycluster.supervisor.metrics.console.lists import (
    TOP_LISTS_QUERY,
    NodeTopLists,
    slowlog_entries,
    top_keys,
)
from pycluster.supervisor.metrics.console.monitor import ClusterMonitor, event_fields
from pycluster.supervisor.metrics.console.notices import failover_notices
from pycluster.supervisor.metrics.console.site import content_security_policy
from pycluster.supervisor.metrics.console.timeline import POINTS_MAX, Point, Timeline, point_between
from pycluster.supervisor.metrics.host_header import is_allowed_host_header
from pycluster.supervisor.metrics.stats.overview import NodeRow, Overview, build_overview
from pycluster.supervisor.metrics.stats.poller import OverviewPoller
from pycluster.supervisor.metrics.stats.rates import READS_FIELD, Rates
from pycluster.supervisor.monitoring.node_info import Histogram, NodeInfo
from pycluster.supervisor.monitoring.queries import METRICS_QUERY, STATUS_QUERY
from pycluster.supervisor.monitoring.sample import Sample

CONFIG = ClusterConfig.new(host="127.0.0.1", port=7000, nodes=2, replicas=1, settings={}, log_format="text")
PAGE_BYTES_MAX = 60_000
HOSTILE_KEY = "<img src=x onerror=alert(1)>\n\udcff"


def node_stats(role: str = "master", *, run_id: str = "a", calls: int = 0, hits: int = 0) -> NodeInfo:
    info = {"role": role, "run_id": run_id, "keyspace_hits": str(hits), "keyspace_misses": "0"}
    info |= {"used_memory": "1000", "uptime_in_seconds": "10", "maxmemory": "4000"}
    info |= {"evicted_keys": str(hits), "db0": "keys=3,expires=1", "db12": "keys=4,expires=0"}
    return NodeInfo(info=info, histograms={"get": Histogram(calls, ((2, calls),))})


def test_timeline_point_aggregates_activity_since_the_previous_sample() -> None:
    first, second = (plan.node_id for plan in CONFIG.nodes)
    before = {first: node_stats(calls=100, hits=50), second: node_stats("slave", calls=100)}
    now = sample_of(CONFIG, node_stats(calls=300, hits=150), node_stats("slave", calls=300))
    point = point_between(before, now, 10, unix_s=5)
    assert point == Point(
        unix_s=5,
        ops_per_s=20,
        hit_share=1,
        p50_us=point.p50_us,
        p99_us=point.p99_us,
        keys=7,
        evictions_per_s=10,
    )
    assert 1 <= (point.p50_us or 0) < (point.p99_us or 0) <= 2


def test_reads_at_a_replica_count_but_its_replayed_writes_do_not() -> None:
    replica = node_stats("slave", calls=9_000, hits=50)
    now = sample_of(CONFIG, node_stats(), attrs.evolve(replica, info={**replica.info, READS_FIELD: "20"}))
    point = point_between({}, now, 10, unix_s=5)
    assert (point.ops_per_s, point.hit_share, point.keys) == (2, 1, 7)
    assert "2 ops/s  100% hits" in build_overview({}, now, 10).headline


def test_timeline_point_is_empty_when_no_primary_responds() -> None:
    assert point_between({}, sample_of(CONFIG, None, node_stats("slave")), 10, unix_s=5) == Point(unix_s=5)


def test_timeline_keeps_only_the_last_hour() -> None:
    timeline = Timeline()
    for number in range(POINTS_MAX + 5):
        timeline.add(Point(unix_s=number, ops_per_s=1.23456))
    plain = timeline.to_plain()
    assert (plain["unix_s"][0], len(plain["unix_s"])) == (5, POINTS_MAX)
    assert (plain["ops_per_s"][0], plain["p50_us"][0]) == (1.235, None)


def test_keyspaces_aggregate_their_primaries() -> None:
    rates = Rates(ops_per_s=0, reads_per_s=0, hit_share=None, p50_us=None, p99_us=None, evictions_per_s=2)
    row = NodeRow(name="", role="primary", shard="", rates=rates, keys=5, memory_bytes=10, evicted_keys=3)
    row = attrs.evolve(row, maxmemory_bytes=20, maxmemory_policy="allkeys-lru")
    row = attrs.evolve(row, compressed_raw_bytes=9, compressed_stored_bytes=4)
    rows = [
        attrs.evolve(row, plain_port=11211, maxmemory_bytes=0),
        *(row, row, attrs.evolve(row, role="replica")),
        NodeRow(name="", role="primary", shard="", plain_port=6379, state="down"),
    ]
    ports = {"memcached": (11211,), "cache": (6380,)}
    cluster, plain, memcached = keyspaces(rows, Mock(port_numbers=ports.get))
    totals = (10, 20, 40, "allkeys-lru", 6, 4, 18, 8, 0, "evicting")
    assert attrs.astuple(cluster) == ("cluster and cache port 6380", *totals)
    assert plain == Keyspace(name="port 6379")
    assert (memcached.name, memcached.keys, memcached.maxmemory_bytes) == ("memcached port 11211", 5, 0)


def test_each_keyspace_has_its_own_memory_series_and_fullness() -> None:
    rates = Rates(ops_per_s=0, reads_per_s=0, hit_share=None, p50_us=None, p99_us=None)
    row = NodeRow(name="", role="primary", shard="", rates=rates, maxmemory_bytes=100, evicted_keys=1)
    rows = [
        attrs.evolve(row, counted_bytes=99),
        attrs.evolve(row, plain_port=6379, counted_bytes=10),
        attrs.evolve(row, plain_port=6381, counted_bytes=86, refuses_writes=True),
    ]
    totals, timeline = keyspaces(rows, CONFIG), Timeline()
    assert [each.fullness for each in totals] == ["evicting", "", "refusing"]
    timeline.add(Point(unix_s=1), totals[:1])
    timeline.add(Point(unix_s=2), totals)
    series = timeline.to_plain()
    assert (series["memory of cluster"], series["memory of port 6379"]) == ([99, 99], [None, 10])


@pytest.mark.parametrize(
    ("reason", "lost_bytes", "age_hours", "expected"),
    [
        ("exited", 0, 0, "because 7000 exited. No writes were lost."),
        ("exited", 0, 2, None),
        ("hung", 12, 2, "because 7000 hung. 12 B of writes were lost."),
        ("not heard", None, 23, "because 7000 was unreachable. Writes may have been lost."),
        ("not heard", None, 25, None),
        ("handed over", 0, 0, None),
    ],
)
def test_notices_cover_unplanned_failovers_and_losses(
    reason: str, lost_bytes: int | None, age_hours: int, expected: str | None
) -> None:
    failover = FailoverRecord(
        unix_ms=0,
        slots="0-9",
        reason=reason,
        before="7000",
        after="7001",
        lost_bytes=lost_bytes,
        offsets={},
        decided_ms=0,
        counted_ms=0,
    )
    texts = [each["text"] for each in failover_notices([failover], age_hours * 3_600_000)]
    assert texts == ([f"7001 became the primary of slots 0-9 {expected}"] if expected else [])


async def test_page_data_is_healthy_only_with_a_current_diagnosis(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, autojump_clock: MockClock
) -> None:
    healthy = Overview(cluster_id="c", rows=(NodeRow(name="7000", role="primary", shard="", slots=16384),))
    monkeypatch.setattr(OverviewPoller, "poll", AsyncMock(return_value=(sample_of(CONFIG), healthy)))
    findings = Mock(problems=AsyncMock(return_value=[]), is_current=False)
    monitor = ClusterMonitor(ClusterDirectory(tmp_path), findings)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(monitor.run)
        assert (await monitor.latest_stats())["state"] == "unknown"
        findings.is_current = True
        assert (await monitor.latest_stats()).items() >= {"state": "ok", "is_stale": False}.items()
        tasks.cancel_scope.cancel()
    remedy = Remedy("restart it", "restart")
    findings.problems.return_value = [Finding("trouble", "7000", "fails: payroll:7", remedy, is_fault=True)]
    autojump_clock.jump(60)
    data = await monitor.latest_stats()
    assert (data["state"], data["is_stale"]) == ("degraded", True)
    assert data["findings"] == [{"summary": "7000: fails", "action": "restart it", "command": "restart"}]
    assert data["commands"]["doctor"].endswith(f" doctor --dir {tmp_path}")


def parse_top_lists(replies: Sequence[object]) -> NodeTopLists:
    return TOP_LISTS_QUERY.parse(dict(zip(TOP_LISTS_QUERY.commands, replies, strict=True)))


def test_lists_escape_unprintable_keys_and_commands() -> None:
    key = ["key", HOSTILE_KEY, "db", 0, "slot", 1, "reads-per-second", 5, "writes-per-second", 1, "bytes", 9]
    replies = [[[1, 50, 20_000, ["get", HOSTILE_KEY], "127.0.0.1:5", ""]], [key], [], [key]]
    now: Sample[NodeTopLists | None] = sample_of(CONFIG, parse_top_lists(replies))
    expected = r"<img src=x onerror=alert(1)>\x0a\xff"
    assert slowlog_entries(now) == [
        {"node": "7000", "unix_s": 50, "took_us": 20_000, "call": f"get {expected}"}
    ]
    for by_size in (False, True):
        assert [each["key"] for each in top_keys(now, by_size=by_size) or ()] == [expected]


def test_slow_log_omits_monitoring_commands() -> None:
    own = [*TOP_LISTS_QUERY.commands, *METRICS_QUERY.commands, *STATUS_QUERY.commands, ("HOTKEYS", "SAMPLE")]
    calls = [*own, *EXISTS_QUERY.commands, ("GET", "info"), ("CONFIG", "SET", "hz", "5"), ("FLUSHALL",)]
    lists = parse_top_lists([[[1, 50, 20_000, list(call)] for call in calls], [], [], []])
    assert [each.command_line for each in lists.slow or ()] == ["GET info", "CONFIG SET hz 5", "FLUSHALL"]


def test_slow_log_is_shown_if_the_hot_key_queries_fail() -> None:
    unknown = "ERR unknown command"
    lists = parse_top_lists([[[1, 50, 20_000, ["get", "a"]]], unknown, unknown, unknown])
    assert (len(lists.slow or ()), lists.hot, lists.big) == (1, (), ())


@pytest.mark.parametrize(
    ("kind", "reason", "expected"),
    [
        ("restart", "crashing repeatedly: cannot load key payroll:7 (node.log)", "crashing repeatedly"),
        ("restart", "SIGKILL", "SIGKILL"),
        ("backup", "cannot read payroll:7", ""),
        ("primary", "7001 exited in GET", "7001 exited in GET"),
    ],
)
def test_events_contain_no_log_excerpts(kind: str, reason: str, expected: str) -> None:
    assert event_fields(ClusterEvent(unix_ms=1, kind=kind, text="", reason=reason))["reason"] == expected


def test_the_page_is_small_and_runs_only_its_own_script() -> None:
    page = (
        resources.files("pycluster.supervisor.metrics.console")
        .joinpath("page.html")
        .read_text(encoding="utf-8")
    )
    assert len(page.encode()) < PAGE_BYTES_MAX
    # The page never interprets text as HTML and loads no external resources.
    assert not re.search(r"innerHTML|outerHTML|insertAdjacent|document\.write|\bon\w+=|style=|@import", page)
    assert re.findall(r"https?://[^\"'\s]+", page) == ["http://www.w3.org/2000/svg"]
    policy = content_security_policy(page)
    assert policy.startswith("default-src 'none'; script-src 'sha256-")
    assert "unsafe" not in policy


@pytest.mark.parametrize(
    ("host", "is_own"),
    [
        ("127.0.0.1:8080", True),
        ("[::1]:8080", True),
        ("[::1]", True),
        ("localhost", True),
        ("10.0.0.1", True),
        ("rebound.example:8080", False),
        ("", False),
        ("Cache-1.example:8080", True),
        ("cache-1.example.rebound.example", False),
    ],
)
def test_host_header_check_rejects_dns_rebinding(host: str, is_own: bool) -> None:
    assert is_allowed_host_header(host, ["", "cache-1.example"]) is is_own


@pytest.mark.parametrize(
    ("text", "read"),
    [("8080", ("", 8080)), ("0", ("", 0)), ("10.0.0.1:80", ("10.0.0.1", 80)), ("[::1]:80", ("::1", 80))],
)
def test_console_port_accepts_optional_address(text: str, read: tuple[str, int]) -> None:
    assert parse_console_port(text) == read


@pytest.mark.parametrize("text", ["", "x", "host:", "70000", "-1"])
def test_invalid_console_port_is_rejected(text: str) -> None:
    with pytest.raises(InputError, match="expected PORT or ADDRESS:PORT"):
        parse_console_port(text)
