"""The memory limits and the kind of port that the chart's entry point derives from a pod's values."""

import json
import runpy
from pathlib import Path
from typing import Any

import pytest
from support.chart import CHART, environment, render

from pycluster.supervisor.configuration.memory import recommended_budget_bytes


@pytest.fixture
def start(monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    """The names that `start.py` defines, in the environment of a pod with the default values."""
    monkeypatch.syspath_prepend(CHART / "files")
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    for name, value in (("CLUSTER_ENABLED", "false"), ("MAXMEMORY", ""), ("MAXMEMORY_POLICY", "noeviction")):
        monkeypatch.setenv(name, value)
    return runpy.run_path(str(CHART / "files" / "start.py"))


@pytest.mark.parametrize(
    ("limit_mib", "given", "derived"),
    [(512, "", "272mb"), (1_024, "", "733mb"), (65_536, "", "52408mb"), (1_024, "400mb", "400mb")],
)
def test_maxmemory_is_derived_from_the_limit_unless_it_is_given(
    start: dict[str, Any], monkeypatch: pytest.MonkeyPatch, limit_mib: int, given: str, derived: str
) -> None:
    monkeypatch.setenv("MEMORY_MIB", str(limit_mib))
    monkeypatch.setenv("MAXMEMORY", given)
    _shared, (_option, port) = start["memory_options"](2, "5")
    assert f",maxmemory={derived}," in port


@pytest.mark.parametrize("nodes", [2, 4, 7])
@pytest.mark.parametrize("limit_mib", [768, 1_024, 2_048, 65_536])
def test_budget_of_a_cache_is_the_one_that_doctor_recommends(
    start: dict[str, Any], limit_mib: int, nodes: int
) -> None:
    assert (
        start["budget_mib"](limit_mib, nodes, evicts=True)
        == recommended_budget_bytes(limit_mib << 20, nodes) >> 20
    )


@pytest.mark.parametrize(("limit_mib", "nodes", "budget_mib"), [(192, 2, 41), (256, 2, 70), (512, 4, 252)])
def test_small_pod_that_cannot_evict_keeps_its_released_budget(
    start: dict[str, Any], limit_mib: int, nodes: int, budget_mib: int
) -> None:
    assert start["budget_mib"](limit_mib, nodes, evicts=False) == budget_mib


@pytest.mark.parametrize(
    ("values", "options"),
    [
        ("replicas=3", ["--redis-port", "--plain-port", "--redis-port"]),
        ("redisPort.enabled=true", ["--redis-port"] * 3),
        ("redisPort.enabled=false", ["--plain-port"] * 3),
    ],
)
def test_volume_keeps_its_kind_of_port_unless_the_values_choose_one(
    start: dict[str, Any], monkeypatch: pytest.MonkeyPatch, tmp_path: Path, values: str, options: list[str]
) -> None:
    variables = environment(render("--set", values)["StatefulSet", "pycluster"])
    for name in ("KEEPS_PORT_KIND", "REDIS_PORT_TIMEOUT"):
        monkeypatch.setenv(name, variables[name])
    monkeypatch.setenv("MAXMEMORY", "100mb")
    for kind, port in (("plain", 16380), ("redis", 6379)):
        (tmp_path / kind).write_text(json.dumps({"proxy_ports": [{"port": port}]}))
    timeouts = [start["redis_port_timeout"](tmp_path / volume) for volume in ("empty", "plain", "redis")]
    assert [start["memory_options"](2, timeout)[1][0] for timeout in timeouts] == options
