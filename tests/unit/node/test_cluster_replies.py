"""How CLUSTER commands render a view, in the formats observed from Valkey 9.1."""

from typing import Any, cast

import attrs
import pytest
from unit.cluster.plans import node_id, planned_view, run_id

from pycluster.cluster.slots import SlotRange, compress_to_ranges
from pycluster.cluster.topology import EndpointType, build_topology
from pycluster.cluster.view import AnnouncedAddress, ClusterView, Health, LinkState, OpenSlot
from pycluster.node.commands.cluster_replies import CACHED_REPLIES_MAX, ClusterReplies, LinkCounters

LOCAL_ADDRESS = "10.0.0.9"
COUNTERS = LinkCounters(sent_count=5, received_count=7)


def online_view() -> ClusterView:
    """Return a view of three primaries with a replica each, all online since Unix time 1234 ms."""
    view = planned_view()
    for index, node in enumerate(view.nodes):
        online = attrs.evolve(node, health=Health.ONLINE, link=LinkState.CONNECTED, run_id=run_id(index))
        view = view.with_node(attrs.evolve(online, changed_unix_ms=1234))
    return view


def with_change(view: ClusterView, index: int, **changes: Any) -> ClusterView:
    return view.with_node(attrs.evolve(view.node(node_id(index)), **changes))


def replies(view: ClusterView | None = None, me: int = 0) -> ClusterReplies:
    return ClusterReplies(view or online_view(), node_id(me))


def slots(view: ClusterView, address: str = LOCAL_ADDRESS) -> Any:
    return replies(view).slots(address)


def shards(view: ClusterView) -> Any:
    return replies(view).shards(LOCAL_ADDRESS, {node_id(0): 42})


def test_cluster_slots_lists_ranges_with_primary_and_replicas() -> None:
    assert slots(online_view()) == [
        [0, 5460, ["127.0.0.1", 7000, node_id(0), {}], ["127.0.0.1", 7003, node_id(3), {}]],
        [5461, 10922, ["127.0.0.1", 7001, node_id(1), {}], ["127.0.0.1", 7004, node_id(4), {}]],
        [10923, 16383, ["127.0.0.1", 7002, node_id(2), {}], ["127.0.0.1", 7005, node_id(5), {}]],
    ]


def test_cluster_slots_sorts_scattered_ranges() -> None:
    view = with_change(online_view(), 0, slots=())
    view = with_change(view, 1, slots=compress_to_ranges([5, 6, 9]))
    view = with_change(view, 2, slots=compress_to_ranges([0, 7, 16383]))
    assert [(start, end, primary[1]) for start, end, primary, *_ in slots(view)] == [
        (0, 0, 7002),
        (5, 6, 7001),
        (7, 7, 7002),
        (9, 9, 7001),
        (16383, 16383, 7002),
    ]


def test_cluster_slots_omits_empty_replicas() -> None:
    view = with_change(online_view(), 3, is_empty=True)
    ports = [[port for _, port, *_ in members] for _, _, *members in slots(view)]
    assert ports == [[7000], [7001, 7004], [7002, 7005]]


def test_cluster_slots_omits_failing_replicas_but_not_failing_primaries() -> None:
    view = with_change(with_change(online_view(), 3, health=Health.FAIL), 4, health=Health.PFAIL)
    view = with_change(view, 1, health=Health.FAIL)
    ports = [[port for _, port, *_ in members] for _, _, *members in slots(view)]
    assert ports == [[7000], [7001], [7002, 7005]]


@pytest.mark.parametrize("wildcard", ["", "0.0.0.0", "::"])
def test_wildcard_host_is_replaced_by_the_address_that_the_client_connected_to(wildcard: str) -> None:
    view = with_change(online_view(), 0, host=wildcard)
    assert slots(view, "10.0.0.8")[0][2][0] == "10.0.0.8"
    assert slots(view, LOCAL_ADDRESS)[0][2][0] == LOCAL_ADDRESS
    assert f"{LOCAL_ADDRESS}:7000@17000 " in replies(view).nodes(LOCAL_ADDRESS)


@pytest.mark.parametrize(
    ("endpoint_type", "endpoints", "others"),
    [
        (EndpointType.IP, ("10.9.9.9", "127.0.0.1"), ({"hostname": "one.example"}, {})),
        (EndpointType.HOSTNAME, ("one.example", "?"), ({"ip": "10.9.9.9"}, {"ip": "127.0.0.1"})),
        (
            EndpointType.UNKNOWN,
            (None, None),
            ({"ip": "10.9.9.9", "hostname": "one.example"}, {"ip": "127.0.0.1"}),
        ),
    ],
)
def test_nodes_are_shown_with_their_announced_addresses(
    endpoint_type: EndpointType, endpoints: tuple[Any, Any], others: tuple[Any, Any]
) -> None:
    announced = AnnouncedAddress(ip="10.9.9.9", port=777, hostname="one.example")
    view = with_change(online_view(), 0, announced=announced)
    renderer = ClusterReplies(view, node_id(1), endpoint_type)
    first, second, _ = cast(Any, renderer.slots(LOCAL_ADDRESS))
    assert first[2] == [endpoints[0], 777, node_id(0), others[0]]
    assert second[2] == [endpoints[1], 7001, node_id(1), others[1]]
    node = cast(Any, renderer.shards(LOCAL_ADDRESS, {}))[0]["nodes"][0]
    assert (node["ip"], node["port"], node["hostname"]) == ("10.9.9.9", 777, "one.example")
    assert node["endpoint"] == (endpoints[0] or "")
    assert f"{node_id(0)} 10.9.9.9:777@17000,one.example master" in renderer.nodes(LOCAL_ADDRESS)
    assert build_topology(view, node_id(1), endpoint_type=endpoint_type).endpoints[0] == (endpoints[0], 777)


def test_rendered_replies_are_cached_and_the_cache_is_bounded() -> None:
    renderer = replies()
    assert renderer.slots("10.0.0.1") is renderer.slots("10.0.0.2")
    wild = replies(with_change(online_view(), 0, host=""))
    assert wild.slots("10.0.0.1") is wild.slots("10.0.0.1")
    for number in range(CACHED_REPLIES_MAX + 1):
        wild.slots(f"10.1.0.{number}")
    assert len(wild._cache) <= CACHED_REPLIES_MAX


def test_cluster_shards_lists_every_node_with_its_health() -> None:
    view = with_change(with_change(online_view(), 3, health=Health.LOADING), 1, health=Health.FAIL)
    shard = shards(view)[0]
    assert list(shard) == ["slots", "nodes", "id"]
    assert (shard["slots"], shard["id"]) == ([0, 5460], view.nodes[0].shard_id)
    assert list(shard["nodes"][0].items()) == [
        ("id", node_id(0)),
        ("port", 7000),
        ("ip", "127.0.0.1"),
        ("endpoint", "127.0.0.1"),
        ("role", "master"),
        ("replication-offset", 42),
        ("health", "online"),
    ]
    assert (shard["nodes"][1]["role"], shard["nodes"][1]["health"]) == ("replica", "loading")
    assert shards(view)[1]["nodes"][0]["health"] == "fail"


def test_cluster_shards_lists_the_bounds_of_every_slot_range() -> None:
    view = with_change(online_view(), 2, slots=(SlotRange(10923, 16000), SlotRange(16002, 16002)))
    assert shards(view)[2]["slots"] == [10923, 16000, 16002, 16002]


def test_cluster_shards_includes_shards_without_slots_or_primary() -> None:
    view = with_change(with_change(online_view(), 2, slots=()), 5, shard_id="e" * 40)
    assert [(shard["slots"], len(shard["nodes"])) for shard in shards(view)] == [
        ([0, 5460], 2),
        ([5461, 10922], 2),
        ([], 1),
        ([], 1),
    ]


def test_cluster_nodes_has_one_line_per_node_in_redis_format() -> None:
    lines = replies().nodes(LOCAL_ADDRESS).split("\n")
    assert lines[0] == f"{node_id(0)} 127.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-5460"
    assert lines[1] == f"{node_id(1)} 127.0.0.1:7001@17000 master - 0 1234 2 connected 5461-10922"
    assert lines[3] == f"{node_id(3)} 127.0.0.1:7003@17000 slave {node_id(0)} 0 1234 1 connected"
    assert lines[6:] == [""]


def test_cluster_nodes_shows_open_slots_only_for_myself() -> None:
    opened = (
        OpenSlot(slot=7, peer_id=node_id(1), is_import=False),
        OpenSlot(slot=9000, peer_id=node_id(2), is_import=True),
    )
    view = with_change(online_view(), 0, open_slots=opened)
    marks = f" [7->-{node_id(1)}] [9000-<-{node_id(2)}]"
    assert replies(view).nodes(LOCAL_ADDRESS).split("\n")[0].endswith(f"connected 0-5460{marks}")
    assert marks not in replies(view, me=1).nodes(LOCAL_ADDRESS)


def test_cluster_nodes_flags_failing_nodes() -> None:
    view = with_change(online_view(), 1, health=Health.PFAIL, link=LinkState.DISCONNECTED)
    view = with_change(view, 4, health=Health.FAIL, link=LinkState.DISCONNECTED)
    lines = replies(view).nodes(LOCAL_ADDRESS).split("\n")
    assert lines[1].endswith("7001@17000 master,fail? - 1234 1234 2 disconnected 5461-10922")
    assert lines[4].endswith(f"7004@17000 slave,fail {node_id(1)} 1234 1234 2 disconnected")


def test_cluster_nodes_never_flags_myself_as_failing() -> None:
    view = with_change(online_view(), 1, health=Health.FAIL, link=LinkState.DISCONNECTED)
    assert " myself,master - 0 0 2 connected " in replies(view, me=1).nodes(LOCAL_ADDRESS)


def test_cluster_nodes_shows_a_single_slot_without_a_range() -> None:
    view = with_change(online_view(), 2, slots=compress_to_ranges([10923, 10924, 16002]))
    assert replies(view).nodes(LOCAL_ADDRESS).split("\n")[2].endswith(" connected 10923-10924 16002")


def test_cluster_replicas_returns_node_lines_without_line_feeds() -> None:
    view = online_view()
    line = f"{node_id(4)} 127.0.0.1:7004@17000 slave {node_id(1)} 0 1234 2 connected"
    assert replies(view).replicas(view.nodes[1], LOCAL_ADDRESS) == [line]


def test_cluster_links_lists_both_directions_for_each_connected_node() -> None:
    links: Any = replies(with_change(online_view(), 1, link=LinkState.DISCONNECTED)).links()
    assert [(link["direction"], link["node"]) for link in links] == [
        (direction, node_id(index)) for index in (2, 3, 4, 5) for direction in ("to", "from")
    ]
    assert list(links[0].items())[:3] == [("direction", "to"), ("node", node_id(2)), ("create-time", 1234)]
    assert list(links[0])[3:] == ["events", "send-buffer-allocated", "send-buffer-used"]


def info_of(view: ClusterView, me: int = 0, *, serving: bool = True) -> dict[str, str]:
    text = replies(view, me).info(serving=serving, counters=COUNTERS)
    assert text.endswith("\r\n")
    return dict(line.split(":", 1) for line in text.splitlines())


def test_info_counts_slots_and_nodes() -> None:
    assert info_of(online_view()) == {
        "cluster_state": "ok",
        "cluster_slots_assigned": "16384",
        "cluster_slots_ok": "16384",
        "cluster_slots_pfail": "0",
        "cluster_slots_fail": "0",
        "cluster_nodes_pfail": "0",
        "cluster_nodes_fail": "0",
        "cluster_voting_nodes_pfail": "0",
        "cluster_voting_nodes_fail": "0",
        "cluster_known_nodes": "6",
        "cluster_size": "3",
        "cluster_current_epoch": "3",
        "cluster_my_epoch": "1",
        "cluster_stats_messages_sent": "5",
        "cluster_stats_messages_received": "7",
        "total_cluster_links_buffer_limit_exceeded": "0",
    }


def test_info_counts_failing_slots_and_nodes() -> None:
    view = with_change(online_view(), 1, health=Health.FAIL)
    view = with_change(with_change(view, 2, health=Health.PFAIL), 4, health=Health.FAIL)
    info = info_of(view, me=3, serving=False)
    assert (info["cluster_state"], info["cluster_my_epoch"]) == ("fail", "1")
    assert [info[f"cluster_slots_{state}"] for state in ("ok", "pfail", "fail")] == ["5461", "5461", "5462"]
    assert [info[f"cluster_nodes_{state}"] for state in ("pfail", "fail")] == ["1", "2"]
    assert [info[f"cluster_voting_nodes_{state}"] for state in ("pfail", "fail")] == ["1", "1"]
