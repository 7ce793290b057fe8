"""The replication faults that `status` reports without waiting for a primary's grace period."""

import pytest
from unit.cluster.plans import planned_cluster_map

from pycluster.cluster.controller.replication_report import shards_unable_to_ack


@pytest.mark.parametrize(("ack_replicas", "shards_count"), [(0, 0), (1, 0), (2, 3)])
def test_shard_with_too_few_replicas_is_reported_at_once(ack_replicas, shards_count):
    waits = shards_unable_to_ack(planned_cluster_map(6, 1), {}, ack_replicas)
    assert [text.partition(":")[0] for text in waits.values()] == [
        "replicas to acknowledge writes (NOACK)"
    ] * shards_count
