"""`doctor`'s checks of the host's memory and free disk space."""

from pathlib import Path

import attrs
import pytest

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.messages.findings import Finding
from pycluster.runtime import clock
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.resource_checks import check_full_sync_space, check_memory_budget
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.node_info import NodeInfo

MIB = 1 << 20
HOLDS_100_MIB = {"db0": "keys=1,expires=0", "used_memory_dataset": str(100 * MIB)}


def cluster_with(nodes: int, replicas: int, **info: str) -> CheckContext:
    """Return a single-host cluster whose nodes all reply with these INFO fields."""
    config = UpOptions(nodes=nodes, replicas=replicas, port=7000).new_config()
    cluster_map = initial_cluster_map(
        config.cluster_id,
        to_planned_nodes(config, config.nodes),
        clock.new_node_id(),
        new_id=clock.new_node_id,
    )
    replies = {plan.node_id: NodeInfo(info=info) for plan in config.nodes}
    view = build_view(cluster_map, {}, version=1)
    return CheckContext(config=config, view=view, format_cmd=str, replies=replies)


def budget_findings(total_mib: int, share: float, nodes: int = 4) -> list[Finding]:
    cluster = cluster_with(nodes, 1, maxmemory=str(int(share * total_mib * MIB / nodes)))
    return list(check_memory_budget(cluster, total_mib * MIB))


def space_findings(cluster: CheckContext, free_mib: int) -> list[Finding]:
    return list(check_full_sync_space(ClusterDirectory(Path("/data")), cluster, free_mib * MIB))


@pytest.mark.parametrize(("total_mib", "share"), [(65_536, 0.8), (4_096, 0.8), (512, 0.48), (512, 0)])
def test_recommended_budget_is_accepted(total_mib: int, share: float) -> None:
    assert budget_findings(total_mib, share) == []


def test_budget_above_80_percent_is_a_note_while_it_fits() -> None:
    [note] = budget_findings(65_536, 0.9)
    assert note.is_note
    assert note.remedy.action.endswith("to 52428mb")


def test_80_percent_of_a_small_container_is_a_problem_that_the_suggested_budget_solves() -> None:
    [finding] = budget_findings(512, 0.8)
    assert not finding.is_note
    assert "OOM killer" in finding.problem
    assert finding.remedy.action.endswith("to 247mb")
    assert budget_findings(512, 247 / 512) == []


def test_container_that_is_too_small_for_any_budget_needs_fewer_nodes() -> None:
    [finding] = budget_findings(256, 0.8, nodes=6)
    assert "fewer nodes" in finding.remedy.action


def test_disk_must_hold_the_snapshots_of_all_local_replicas() -> None:
    cluster = cluster_with(4, 1, **HOLDS_100_MIB)
    assert space_findings(cluster, 200) == []
    [finding] = space_findings(cluster, 199)
    assert finding.problem.startswith(
        "199 MiB is free, but a full sync of this host's nodes may need 200 MiB"
    )


def test_primary_with_a_replica_on_another_host_needs_the_space_too() -> None:
    cluster = cluster_with(2, 1, **HOLDS_100_MIB)
    cluster = attrs.evolve(cluster, config=attrs.evolve(cluster.config, nodes=cluster.config.nodes[:1]))
    assert space_findings(cluster, 100) == [] != space_findings(cluster, 99)


def test_compressed_values_count_with_their_full_size() -> None:
    cluster = cluster_with(2, 1, value_compression_saved_bytes=str(200 * MIB), **HOLDS_100_MIB)
    assert space_findings(cluster, 300) == [] != space_findings(cluster, 299)


def test_shards_without_replicas_or_keys_need_no_space() -> None:
    assert space_findings(cluster_with(2, 0, **HOLDS_100_MIB), 0) == []
    assert space_findings(cluster_with(2, 1, used_memory_dataset="1000"), 0) == []
