"""A standalone node rejects cluster commands with the same errors as Valkey."""

import pytest
from differential.pair import Pair

COMMANDS = [
    b"CLUSTER INFO",
    b"CLUSTER NODES",
    b"CLUSTER SLOTS",
    b"CLUSTER SHARDS",
    b"CLUSTER MYID",
    b"CLUSTER KEYSLOT a",
    b"CLUSTER COUNTKEYSINSLOT 0",
    b"CLUSTER GETKEYSINSLOT 0 10",
    b"CLUSTER nosuch",
    b"CLUSTERSCAN 0",
    b"CLUSTERSCAN",
    b"CLUSTER",
    b"READONLY",
    b"READWRITE",
    b"ASKING",
]


@pytest.mark.parametrize("resp", [2, 3])
def test_standalone_node_rejects_cluster_commands(pair: Pair, resp: int) -> None:
    pair.check([tuple(line.split()) for line in COMMANDS], resp=resp)


def test_standalone_node_allows_cross_slot_commands(pair: Pair) -> None:
    pair.check(
        [(b"MSET", b"a", b"1", b"b", b"2"), (b"MGET", b"a", b"b"), (b"SELECT", b"3"), (b"DEL", b"a", b"b")]
    )
