"""`CLUSTER` replies compared with those of a real Valkey cluster: types, fields, values and errors."""

import re
from collections.abc import Iterator

import pytest
import redis
from client_servers.valkey import ValkeyCluster
from differential.compare import by_shape
from differential.wire import Frame, Wire
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

NODE_LINE = re.compile(
    r"[0-9a-f]{40} 127\.0\.0\.1:\d+@\d+ (myself,)?(master|slave) (-|[0-9a-f]{40}) \d+ \d+ \d+ connected"
    r"( \d+(-\d+)?)*"
)
RESP_VERSIONS = pytest.mark.parametrize("resp", [2, 3])


@pytest.fixture(scope="module")
def valkey() -> Iterator[ValkeyCluster]:
    """A Valkey cluster of three primaries, the first of which has a replica."""
    running = ValkeyCluster()
    yield running
    running.stop()


@pytest.fixture
def ports(cluster: LocalCluster, valkey: ValkeyCluster) -> tuple[int, int]:
    """The ports of the first pycluster node and of a Valkey node."""
    return cluster.addresses[0][1], valkey.address.port


def call(port: int, *args: bytes, resp: int = 2) -> Frame:
    with Wire(port, resp=resp) as wire:
        return wire.call(*args)


def call_both(ports: tuple[int, int], *args: bytes, resp: int = 2) -> tuple[Frame, Frame]:
    ours, theirs = call(ports[0], *args, resp=resp), call(ports[1], *args, resp=resp)
    return ours, theirs


def slots_entries(reply: Frame) -> list[tuple[bytes, bytes, Frame]]:
    """Return the start, end and primary of each slot range."""
    return [(entry.items[0].text, entry.items[1].text, entry.items[2]) for entry in reply]


def fields_of(reply: Frame) -> dict[bytes, Frame]:
    """Return the fields of a map reply, including one that RESP2 flattens into an array."""
    return {name.text: value for name, value in zip(reply.items[::2], reply.items[1::2], strict=True)}


@RESP_VERSIONS
def test_cluster_slots_matches_valkey_shape_including_metadata(ports: tuple[int, int], resp: int) -> None:
    ours, theirs = call_both(ports, b"CLUSTER", b"SLOTS", resp=resp)
    assert [entry[:2] for entry in slots_entries(ours)] == [
        (b"0", b"5460"),
        (b"5461", b"10922"),
        (b"10923", b"16383"),
    ]
    assert ours.kind == theirs.kind
    for entry in ours:
        assert [item.kind for item in entry] == [b":", b":", b"*", b"*"]
        for node in entry.items[2:]:
            assert by_shape(node, theirs.items[0].items[2])
            assert node.items[3].raw == theirs.items[0].items[2].items[3].raw


@RESP_VERSIONS
def test_cluster_shards_matches_valkey_fields(ports: tuple[int, int], resp: int) -> None:
    ours, theirs = call_both(ports, b"CLUSTER", b"SHARDS", resp=resp)
    their_shard = next(shard for shard in theirs if len(fields_of(shard)[b"nodes"].items) == 2)
    their_nodes = fields_of(their_shard)[b"nodes"].items
    for shard in ours:
        assert by_shape(shard, their_shard)
        assert list(fields_of(shard)) == list(fields_of(their_shard))
        nodes = fields_of(shard)[b"nodes"].items
        assert [list(fields_of(node)) for node in nodes] == [list(fields_of(node)) for node in their_nodes]
        assert [fields_of(node)[b"role"].text for node in nodes] == [b"master", b"replica"]
        assert [fields_of(node)[b"health"].text for node in nodes] == [b"online", b"online"]


@RESP_VERSIONS
def test_cluster_nodes_lines_match_redis_format(ports: tuple[int, int], resp: int) -> None:
    for reply in call_both(ports, b"CLUSTER", b"NODES", resp=resp):
        assert reply.kind == {2: b"$", 3: b"="}[resp]
        lines = reply.text.decode().removeprefix("txt:").split("\n")
        assert lines.pop() == ""
        for line in lines:
            assert NODE_LINE.fullmatch(line), line
        assert sum(" myself," in line for line in lines) == 1


@RESP_VERSIONS
def test_cluster_info_matches_valkey_fields_and_order(ports: tuple[int, int], resp: int) -> None:
    ours, theirs = call_both(ports, b"CLUSTER", b"INFO", resp=resp)
    assert ours.kind == theirs.kind
    names, their_names = (
        [line.split(b":")[0] for line in reply.text.removeprefix(b"txt:").split(b"\r\n")]
        for reply in (ours, theirs)
    )
    assert [name for name in their_names if name in names] == names
    assert b"cluster_state:ok\r\n" in ours.text
    assert {b"cluster_state", b"cluster_slots_ok", b"cluster_known_nodes", b"cluster_size"} < set(names)


@RESP_VERSIONS
@pytest.mark.parametrize("subcommand", [b"LINKS", b"MYID", b"MYSHARDID"])
def test_cluster_links_myid_and_myshardid_match_valkey_format(
    ports: tuple[int, int], resp: int, subcommand: bytes
) -> None:
    ours, theirs = call_both(ports, b"CLUSTER", subcommand, resp=resp)
    if ours.kind == b"*":
        ours, theirs = ours.items[0], theirs.items[0]
        assert list(fields_of(ours)) == list(fields_of(theirs))
    else:
        assert len(ours.text) == len(theirs.text) == 40
    assert by_shape(ours, theirs)


@pytest.mark.parametrize("subcommand", [b"INFO", b"LINKS", b"MYID", b"NODES", b"SLOTS"])
def test_cluster_replies_in_scripts_match_direct_replies(ports: tuple[int, int], subcommand: bytes) -> None:
    script = b"return redis.call('CLUSTER', ARGV[1])"
    ours, theirs = call_both(ports, b"EVAL", script, b"0", subcommand)
    assert ours.kind == theirs.kind != b"-"
    if subcommand not in (b"INFO", b"LINKS"):
        # INFO and LINKS contain traffic counters, which change between calls.
        assert ours.raw == call(ports[0], b"CLUSTER", subcommand).raw


def test_cluster_replicas_accepts_only_a_primary(ports: tuple[int, int]) -> None:
    my_id = call(ports[0], b"CLUSTER", b"MYID").text
    listed = call(ports[0], b"CLUSTER", b"REPLICAS", my_id)
    assert [NODE_LINE.fullmatch(line.text.decode()) is not None for line in listed] == [True]
    assert listed.raw == call(ports[0], b"CLUSTER", b"SLAVES", my_id).raw
    replica_id = listed.items[0].text[:40]
    assert (
        call(ports[0], b"CLUSTER", b"REPLICAS", replica_id).text == b"ERR The specified node is not a master"
    )
    assert call(ports[0], b"CLUSTER", b"COUNT-FAILURE-REPORTS", replica_id).raw == b":0\r\n"


@pytest.mark.parametrize(
    "command",
    [
        b"CLUSTER",
        b"CLUSTER nosuch",
        b"CLUSTER SLOTS x",
        b"CLUSTER REPLICAS",
        b"CLUSTER REPLICAS nobody",
        b"CLUSTER COUNT-FAILURE-REPORTS nobody",
        b"CLUSTER MEET 1",
        b"CLUSTER SETSLOT 1",
        b"CLUSTER COUNTKEYSINSLOT 16384",
        b"CLUSTER FLUSHSLOT 16384",
        b"CLUSTER FLUSHSLOT 1 NOW",
        b"CLUSTER SAVECONFIG",
        b"SHUTDOWN nosuch",
        b"SHUTDOWN SAVE NOSAVE",
        b"SHUTDOWN ABORT",
        b"MSET a 1 b 2",
    ],
)
def test_error_replies_match_valkey(ports: tuple[int, int], command: bytes) -> None:
    ours, theirs = call_both(ports, *command.split())
    assert ours.raw == theirs.raw


def test_replicate_no_one_creates_an_empty_shard_and_is_reversible(cluster: LocalCluster) -> None:
    (_, first), (_, last) = cluster.addresses[0], cluster.addresses[-1]

    def primary() -> bytes:
        """Return the id of the last node's primary, as reported by the first node."""
        lines = call(first, b"CLUSTER", b"NODES").text.splitlines()
        return next(line.split()[3] for line in lines if b":%d@" % last in line)

    before = primary()
    assert call(last, b"CLUSTER", b"REPLICATE", b"NO", b"ONE").text == b"OK"
    wait_until(lambda: primary() == b"-", "leading")
    wait_until(lambda: not call(last, b"GET", b"k").text.startswith(b"CLUSTERDOWN"), "the node's promotion")
    assert call(last, b"SET", b"k", b"v").text.startswith(b"MOVED ")
    assert call(last, b"CLUSTER", b"REPLICATE", before).text == b"OK"
    wait_until(lambda: primary() == before, "the return to the original primary")
    wait_until(lambda: b"master_link_status:up" in call(last, b"INFO", b"replication").text, "the full sync")
    wait_until(
        lambda: all(
            len(entry.items) == 4
            for _, port in cluster.addresses
            for entry in call(port, b"CLUSTER", b"SLOTS")
        ),
        "every node to list the replica again",
    )


@pytest.mark.parametrize("protocol", [2, 3])
def test_redis_py_parses_all_cluster_replies(cluster: LocalCluster, protocol: int) -> None:
    host, port = cluster.addresses[0]
    with redis.RedisCluster(host=host, port=port, protocol=protocol) as client:
        assert len(client.get_primaries()) == len(client.get_replicas()) == 3
        assert sorted(client.cluster_slots()) == [(0, 5460), (5461, 10922), (10923, 16383)]
        assert len(client.cluster_nodes()) == 6
        assert len(client.cluster_shards()) == 3
        assert client.cluster_info(target_nodes=client.get_primaries()[0])["cluster_state"] == "ok"
        assert len(client.cluster_links(client.get_primaries()[0])) == 10


def test_all_nodes_report_the_same_slots(cluster: LocalCluster) -> None:
    replies = {call(port, b"CLUSTER", b"SLOTS").raw for _, port in cluster.addresses}
    assert len(replies) == 1
