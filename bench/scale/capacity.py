"""Fills a cluster until the first write is rejected, and compares its data with that of a single shard."""

import itertools
import os
from contextlib import ExitStack

import hiredis

from pycluster.bench.errors import BenchError
from pycluster.bench.scale.fleet import Fleet, connect
from pycluster.bench.scale.keys import key_in_slot
from pycluster.bench.scale.results import Result
from pycluster.bench.wire import encode
from pycluster.cluster.slots import SLOT_COUNT

VALUE_BYTES = 1_000
SLOT_STRIDE = 10_125
"""The slot count over the golden ratio, and odd. Any run of keys is thus spread evenly over the slots, as the
far more numerous keys of a full-size cluster are.
"""
BATCH_KEYS = 1_000


def measure_capacity(fleet: Fleet, keys_per_node: int) -> Result:
    """Fill and then empty the cluster. ``keys_per_node`` is the result of `fill` for a single shard."""
    keys = fill(fleet)
    flush(fleet)
    ideal = len(fleet.hosts) * fleet.nodes_per_host * keys_per_node / fleet.copies
    shards = sum(bool(shard.slots) for shard in fleet.cluster_map.shards)
    detail = f"{keys:,} keys in {shards} shards of {fleet.copies} copies; one node holds {keys_per_node:,}"
    return Result(f"capacity of {len(fleet.hosts)} hosts", keys / ideal, 0.9, 0.97, "x", detail)


def fill(fleet: Fleet, keys_max: int | None = None) -> int:
    """Write keys until one is rejected for lack of memory. Return the number of keys before that key.

    Raises:
        BenchError: A write failed for another reason.
    """
    cluster_map, value = fleet.cluster_map, os.urandom(VALUE_BYTES)
    with ExitStack() as stack:
        by_slot = {}
        for shard in cluster_map.shards:
            connection = stack.enter_context(connect(cluster_map.members_by_id[shard.primary_id]))
            by_slot.update(
                {slot: connection for each in shard.slots for slot in range(each.start, each.end + 1)}
            )
        numbers = itertools.islice(itertools.count(), keys_max)
        count = 0
        while batch := [
            (each, each * SLOT_STRIDE % SLOT_COUNT) for each in itertools.islice(numbers, BATCH_KEYS)
        ]:
            for connection in {by_slot[slot] for _, slot in batch}:
                keys = (
                    key_in_slot(slot, f"{each:08}") for each, slot in batch if by_slot[slot] is connection
                )
                connection.send(b"".join(encode(("SET", key, value)) for key in keys))
            for _, slot in batch:
                reply = by_slot[slot].call(b"")
                if isinstance(reply, hiredis.ReplyError):
                    if not str(reply).startswith("OOM"):
                        raise BenchError(f"a write failed while filling the cluster: {reply}")
                    return count
                count += 1
        return count


def flush(fleet: Fleet) -> None:
    """Delete all keys."""
    cluster_map = fleet.cluster_map
    for shard in cluster_map.shards:
        if shard.slots:
            with connect(cluster_map.members_by_id[shard.primary_id]) as connection:
                connection.run([("FLUSHALL",)])
