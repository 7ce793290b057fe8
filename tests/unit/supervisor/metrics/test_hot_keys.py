"""How `hotkeys` merges and formats the nodes' replies."""

from typing import Any

import attrs
import pytest
from unit.supervisor.samples import sample_of

from pycluster.cli.commands.hotkeys import format_table
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.metrics.stats.hot_keys import ClusterKey, HotKey, merge_hot_keys, parse_hot_keys
from pycluster.supervisor.monitoring.connections.exchange import ProbeError
from pycluster.supervisor.monitoring.report.key_names import format_key


def reply(name: str, reads: int, writes: int = 0, size: int = 50) -> list[Any]:
    stats = ["reads-per-second", reads, "writes-per-second", writes, "bytes", size]
    return ["key", name, "db", 0, "slot", 7, *stats]


def test_rates_are_summed_within_a_shard_but_not_across_shards() -> None:
    plans = [
        NodePlan(node_id="a", port=7000),
        NodePlan(node_id="b", port=7001, replica_of="a"),
        NodePlan(node_id="c", port=7002, plain_port=6379),
    ]
    node_replies = [
        [[reply("k", 100, 9)], [reply("k", 100, 9)]],
        [[reply("k", 50)], []],
        [[reply("k", 120)], []],
    ]
    config = ClusterConfig(
        cluster_id="c" * 40, secret="", host="::1", port=7000, replicas=1, nodes=tuple(plans)
    )
    sample = sample_of(config, *map(parse_hot_keys, node_replies))
    keys = merge_hot_keys(sample, sample.replies, by_size=False)
    assert [(each.key.reads_per_s, each.key.writes_per_s, each.owner, each.plain_port) for each in keys] == [
        (150, 9, "7000", 0),
        (120, 0, "7002", 6379),
    ]


@pytest.mark.parametrize("name", ["cdc:followers", "write-behind:recovered-counts"])
def test_polls_of_the_clusters_own_absent_keys_are_not_listed(name: str) -> None:
    keys = parse_hot_keys([[reply(name, 3, size=0), reply("absent", 3, size=0)]])
    assert [key.name for key in keys] == ["absent"]


def test_error_reply_raises_with_its_message() -> None:
    with pytest.raises(ProbeError, match="unknown subcommand"):
        parse_hot_keys([Exception("ERR unknown subcommand 'TOP'")])


def test_json_adds_base64_for_binary_key_names() -> None:
    assert cluster_key("schlüssel").to_plain()["key"] == "schlüssel"
    fields = cluster_key(b"\xff\x00bin".decode("utf-8", "surrogateescape")).to_plain()
    assert (fields["key"], fields["key_base64"]) == ("\\xff\\x00bin", "/wBiaW4=")


def test_plain_port_keys_show_their_database() -> None:
    keys = [
        attrs.evolve(cluster_key("same"), key=attrs.evolve(cluster_key("same").key, db=db), plain_port=6379)
        for db in (0, 2)
    ]
    assert ["db 2" in line for line in format_table(keys, width=100)[1:]] == [False, True]


def cluster_key(name: str) -> ClusterKey:
    key = HotKey(name=name, db=0, slot=12182, reads_per_s=12_345, writes_per_s=7, size_bytes=2**21)
    return ClusterKey(key=key, owner="7000")


def test_table_fits_terminal_and_truncates_with_ellipsis() -> None:
    lines = format_table([cluster_key("session:1"), cluster_key("x" * 500)], width=80)
    assert lines[0].split() == ["key", "reads/s", "writes/s", "size", "slot", "owner"]
    assert lines[1].split() == ["session:1", "12.3k", "7", "2.0M", "12182", "7000"]
    assert max(map(len, lines)) == 80
    assert "x… " in lines[2]
    lines = format_table([cluster_key("x" * 500), cluster_key("short")], width=None)
    assert "x" * 500 in lines[1]
    assert len(lines[2]) < 120


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        (b"user:1", "user:1"),
        (b"a\n\x1b[31m", "a\\x0a\\x1b[31m"),
        (b"back\\slash", "back\\\\slash"),
        (b"\xff\x00", "\\xff\\x00"),
        ("schlüssel".encode(), "schlüssel"),
        ("\u202eevil".encode(), "\\xe2\\x80\\xaeevil"),
    ],
)
def test_unprintable_bytes_in_key_names_are_escaped(name: bytes, expected: str) -> None:
    assert format_key(name.decode("utf-8", "surrogateescape")) == expected


def test_key_name_is_truncated_by_display_width() -> None:
    assert format_key("鍵" * 10, width=9) == "鍵" * 4 + "…"
    assert format_key("\n" * 10, width=9) == "\\x0a\\x0a…"
