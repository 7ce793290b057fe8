"""The buffers that carry keys and evictions to files and replicas do not cause further evictions."""

import itertools
from collections.abc import Callable

from replication.servers import Peer, StartPeer
from support.value_sizes import changing_size

OPTIONS = {"maxmemory": "4mb", "maxmemory_policy": "allkeys-lru"}


def fill(node: Peer, value_of: Callable[[int], bytes], batch: int) -> None:
    """Write keys until the node has started to evict."""
    numbers = itertools.count()
    while not node.client.info("stats")["evicted_keys"]:
        node.client.mset({b"%d" % number: value_of(number) for number in itertools.islice(numbers, batch)})


def test_save_evicts_nothing_from_a_full_node(start: StartPeer) -> None:
    node = start(**OPTIONS)
    fill(node, lambda number: b"v" * changing_size(500, number // 1_000), 100)
    key_count = node.client.dbsize()
    for _ in range(3):
        node.command("SAVE")
    assert node.client.dbsize() == key_count


def test_keys_smaller_than_their_eviction_record_are_evicted_only_as_needed(start: StartPeer) -> None:
    node = start(**OPTIONS, appendonly="yes", auto_aof_rewrite_percentage="0")
    fill(node, lambda _number: b"1", 2_000)
    key_count = node.client.dbsize()
    node.client.set("large", b"v" * 200_000)
    assert node.client.dbsize() > max(0.8 * key_count, 20_000)
