"""The ranking of failover candidates whose release does not report data versions."""

import attrs
import pytest
from unit.cluster.plans import incarnation_of, planned_cluster_map, run_id

from pycluster.cluster.controller.candidates import Candidates
from pycluster.cluster.messages.incarnations import ReplicationState

REPLICA, RESTARTED = incarnation_of(1), incarnation_of(0, 2)
SHARD = attrs.evolve(planned_cluster_map(2).shards[0], primary_run_id=run_id(0), in_sync_set=(REPLICA,))


@pytest.mark.parametrize("files_written_ms", [9_000, 20_000])
@pytest.mark.parametrize(("files_offset", "expected"), [(536, REPLICA), (600, RESTARTED), (0, RESTARTED)])
def test_running_in_sync_replica_outranks_files_at_a_lower_offset(files_offset, files_written_ms, expected):
    reported = {
        REPLICA: ReplicationState(replication_id="a", offset=541, keys_count=9, written_unix_ms=10_000),
        RESTARTED: ReplicationState(
            replication_id="b", offset=files_offset, keys_count=9, written_unix_ms=files_written_ms
        ),
    }
    assert Candidates(reported=reported, pending=(), eligible=frozenset()).best(SHARD) == expected
