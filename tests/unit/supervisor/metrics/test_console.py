"""The web console: its data and its access checks."""

import re
from collections.abc import Sequence
from importlib import resources

import attrs
import pytest
from unit.supervisor.samples import sample_of

from pycluster.supervisor.changes.checks.ports import parse_console_port
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.events import ClusterEvent
from pycluster.supervisor.duties.follower_reports import EXISTS_QUERY
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.metrics.console.keyspaces import Keyspace, keyspaces
from pycluster.supervisor.metrics.console.lists import (
    TOP_LISTS_QUERY,
    NodeTopLists,
    slowlog_entries,
    top_keys,
)
from pycluster.supervisor.metrics.console.monitor import event_fields
from pycluster.supervisor.metrics.console.site import content_security_policy
from pycluster.supervisor.metrics.console.timeline import POINTS_MAX, Point, Timeline, point_between
from pycluster.supervisor.metrics.host_header import is_allowed_host_header
from pycluster.supervisor.metrics.stats.overview import NodeRow
from pycluster.supervisor.metrics.stats.rates import Rates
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
        memory_bytes=1000,
        p50_us=point.p50_us,
        p99_us=point.p99_us,
        maxmemory_bytes=4000,
        keys=7,
        evictions_per_s=10,
    )
    assert 1 <= (point.p50_us or 0) < (point.p99_us or 0) <= 2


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
    cluster, plain, memcached = keyspaces(rows, [11211])
    assert attrs.astuple(cluster) == ("cluster", 10, 20, 40, "allkeys-lru", 6, 4, 18, 8)
    assert plain == Keyspace(name="port 6379")
    assert (memcached.name, memcached.keys, memcached.maxmemory_bytes) == ("memcached port 11211", 5, 0)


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
