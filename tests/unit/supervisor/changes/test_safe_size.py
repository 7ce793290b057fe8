"""`--cache 80%`, `up` and `doctor` agree on one safe size for a host."""

import re
from pathlib import Path

import pytest

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.messages.findings import Finding
from pycluster.runtime import clock
from pycluster.supervisor.changes.checks.machine import budget_notes, memory_warnings
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration import memory
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memory import recommended_budget_bytes
from pycluster.supervisor.configuration.ports import Port
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.diagnostics.checks.resource_checks import check_memory_budget, check_node_memory
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.directory.node_settings import eviction_policy, maxmemory_bytes
from pycluster.supervisor.monitoring.node_info import NodeInfo

MIB = 1 << 20
TOTAL = 2_048 * MIB
SAFE_MIB = 1_483
"""For six sharded nodes and the two nodes of a port."""
JOBS = 6379


@pytest.fixture(autouse=True)
def _container(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(memory, "memory_limit_bytes", lambda _pid: TOTAL)


def make_config(cache: str | None, *ports: int, **settings: str) -> ClusterConfig:
    """Return eight nodes: two for each port, which does not evict, and the rest for the shards."""
    named = {name.replace("_", "-"): value for name, value in settings.items()}
    nodes = 8 - 2 * len(ports)
    return UpOptions(
        nodes=nodes,
        replicas=1,
        ports=tuple(Port(port, "plain") for port in ports),
        cache=cache,
        settings=named,
    ).new_config()


def limits_mib(config: ClusterConfig) -> list[int]:
    return [maxmemory_bytes(config, plan.plain_port) // MIB for plan in config.nodes]


def diagnose(config: ClusterConfig, *, used: float = 1.0, resident: float = 1.0) -> list[Finding]:
    """Return the findings if all nodes use and occupy these multiples of their limits."""
    replies = {}
    for plan in config.nodes:
        limit = maxmemory_bytes(config, plan.plain_port)
        fields = {
            "role": "slave" if plan.replica_of else "master",
            "master_link_status": "up",
            "maxmemory": limit,
            "maxmemory_policy": eviction_policy(config, plan.plain_port),
            "used_memory": int(used * limit),
            "allocator_resident": int(resident * limit),
            "used_memory_rss": int(resident * limit) + 100 * MIB,
        }
        replies[plan.node_id] = NodeInfo(info={name: str(value) for name, value in fields.items()})
    nodes = to_planned_nodes(config, config.nodes)
    cluster_map = initial_cluster_map(config.cluster_id, nodes, clock.new_node_id(), new_id=clock.new_node_id)
    view = build_view(cluster_map, {}, version=1)
    cluster = CheckContext(config=config, view=view, format_cmd=str, replies=replies)
    return [*check_node_memory(cluster, TOTAL), *check_memory_budget(cluster, TOTAL)]


def advised_sizes(findings: list[Finding]) -> set[int]:
    text = " ".join(f"{each.remedy.action} {each.remedy.command}" for each in findings)
    return set(map(int, re.findall(r"(?:--cache|maxmemory, to) (\d+)mb", text)))


def test_80_percent_yields_the_safe_size_at_the_expense_of_the_evicting_nodes() -> None:
    config = make_config("80%", JOBS)
    assert sorted(limits_mib(config)) == [179] * 6 + [204] * 2
    assert budget_notes(config) == [
        f"--cache 80% is {SAFE_MIB}mb here, the safe size for 8 nodes in 2048 MiB"
    ]
    assert [each.kind for each in diagnose(config)] == ["trouble"]


@pytest.mark.parametrize(
    ("cache", "settings"),
    [("80%", {"maxmemory_policy": "noeviction"}), ("81%", {}), ("1700mb", {}), ("3gb", {})],
)
def test_larger_budget_is_kept_and_every_advice_names_the_safe_size(
    cache: str, settings: dict[str, str]
) -> None:
    config = make_config(cache, JOBS, **settings)
    assert min(limits_mib(config)) >= 204
    [warning] = [*memory_warnings(config), *budget_notes(config)]
    assert warning.endswith(f"to {SAFE_MIB}mb")
    assert advised_sizes(diagnose(config)) == {SAFE_MIB}


@pytest.mark.parametrize("cache_mib", [200, 1_000, 1_400])
@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_remedies_for_several_full_nodes_share_one_safe_size(cache_mib: int, policy: str) -> None:
    findings = diagnose(make_config(f"{cache_mib}mb", JOBS, JOBS + 1, maxmemory_policy=policy))
    [size] = advised_sizes(findings) or [cache_mib]
    assert len(findings) >= 2
    assert cache_mib <= size <= SAFE_MIB


def test_full_port_gets_memory_from_the_cache_if_the_host_has_no_more() -> None:
    [finding] = diagnose(make_config("80%", JOBS))
    assert finding.remedy.command == f"up --plain-port {JOBS},maxmemory=306mb"


def test_maxmemory_is_raised_only_within_the_safe_size() -> None:
    assert diagnose(make_config(None, maxmemory="150mb"))[0].remedy.command == "up --maxmemory 185mb"
    remedy = diagnose(make_config(None, maxmemory="185mb"))[0].remedy
    assert (remedy.command, "add memory" in remedy.action) == ("", True)


def test_resident_excess_is_reported_for_nodes_that_cannot_evict() -> None:
    config = make_config("80%", JOBS)
    assert diagnose(config, used=0.5, resident=1.1) == []
    notes = diagnose(config, used=0.5, resident=1.5)
    assert [(each.kind, each.is_note) for each in notes] == [("resident-memory", True)] * 2
    full, replica = diagnose(config, resident=1.5)
    assert re.search(
        r"^refuses writes .*; it holds 204 MiB in 306 MiB of resident .* by 102 MiB$", full.problem
    )
    assert replica.kind == "resident-memory"


def test_sizing_guide_lists_the_safe_sizes() -> None:
    guide = (Path(__file__).parents[4] / "docs/guides/sizing.md").read_text()
    for gib in (1, 2, 8):
        four, eight = (recommended_budget_bytes(gib << 30, count) >> 20 for count in (4, 8))
        assert f"| {gib} GiB | {four:,} MiB | {eight:,} MiB |" in guide
