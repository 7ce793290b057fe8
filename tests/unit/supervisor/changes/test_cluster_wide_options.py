"""Which options of a repeated `up` apply cluster-wide, and which remain per-host."""

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import attrs
import pytest

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.supervisor.changes.cluster_wide_change import (
    PartiallyAppliedError,
    UnresponsiveHostsError,
)
from pycluster.supervisor.changes.options import cluster_wide_options
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, ClusterWideValue
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError


@pytest.fixture
def requested(monkeypatch: pytest.MonkeyPatch) -> list[dict[str, str]]:
    """Records the changes requested of a fake cluster that has two hosts and no nodes."""
    changes: list[dict[str, str]] = []

    def change_all(_directory: object, change_of: Callable[[ClusterSettings], ChangeSettings]) -> list[str]:
        changes.append(dict(change_of(ClusterSettings()).given))
        return []

    cluster_map = SimpleNamespace(hosts=("one", "two"), members=(), shards_by_id={})
    monkeypatch.setattr(cluster_wide_options, "load_cluster_map", lambda _directory: cluster_map)
    monkeypatch.setattr(cluster_wide_options, "query_settings", lambda *_: ([], []))
    monkeypatch.setattr(cluster_wide_options, "change_cluster_settings", change_all)
    return changes


def config_with(cluster_wide: dict[str, str] | None = None, /, **settings: str) -> ClusterConfig:
    config = UpOptions(nodes=1, replicas=0, settings=settings).new_config()
    values = {name: ClusterWideValue(value=value, version=1) for name, value in (cluster_wide or {}).items()}
    return attrs.evolve(config, common=values)


def apply_options(config: ClusterConfig, **given: str) -> list[str]:
    settings = {name.replace("_", "-"): value for name, value in given.items()}
    return cluster_wide_options.apply_to_all_hosts(ClusterDirectory(Path("here")), config, settings)


def test_paths_addresses_and_bus_settings_remain_per_host(requested: list[dict[str, str]]) -> None:
    messages = apply_options(
        config_with(maxmemory="1gb"),
        maxmemory="2gb",
        hz="20",
        aclfile="/users.acl",
        cluster_announce_ip="10.0.0.1",
        tls_cert_file="/host.crt",
        appendonly="yes",
        appendfsync="always",
        databases="20",
        primaryauth="secret",
    )
    assert requested == [{"hz": "20", "maxmemory": "2gb"}]
    assert messages == ["hz is now 20 on all hosts", "maxmemory is now 2gb on all hosts"]


def test_unchanged_values_request_no_change(requested: list[dict[str, str]]) -> None:
    assert apply_options(config_with({"hz": "20"}, maxmemory="1gb"), maxmemory="1gb", hz="20") == []
    login = {"requirepass": "secret", "user": "ada on >word ~* +@all"}
    assert apply_options(config_with(**login), **login) == []
    assert requested == []


def test_users_apply_cluster_wide_and_omitted_users_are_deleted(requested: list[dict[str, str]]) -> None:
    before = config_with(user="ada on nopass\ndefault on >word ~* +@all")
    messages = apply_options(before, user="eve on nopass ~a* +get", requirepass="secret")
    assert messages[-1] == "user ada was deleted on all hosts"
    assert requested[0].keys() == {"user ada", "user default", "user eve"}
    assert requested[0]["user ada"] == ""
    assert "+get" in requested[0]["user eve"]
    assert "secret" not in "".join([*messages, *requested[0].values()])


def test_change_falls_back_to_local_host_if_another_host_rejects_it(
    monkeypatch: pytest.MonkeyPatch, requested: Any
) -> None:
    def reject(*_: object) -> list[str]:
        raise SupervisorError("host two is of an earlier version. Nothing has changed")

    monkeypatch.setattr(cluster_wide_options, "change_cluster_settings", reject)
    [messages] = apply_options(config_with(), hz="20")
    assert messages == (
        "applying hz to this host only, because the cluster-wide change failed: host two is of an "
        "earlier version"
    )
    # A setting that is already cluster-wide changes on all hosts or on none.
    with pytest.raises(SupervisorError):
        apply_options(config_with({"hz": "10"}), hz="20")


def test_change_that_a_local_node_refuses_has_no_local_fallback(
    monkeypatch: pytest.MonkeyPatch, requested: Any
) -> None:
    def refuse(*_: object) -> list[str]:
        raise InputError("7000: eviction is off")

    monkeypatch.setattr(cluster_wide_options, "change_cluster_settings", refuse)
    monkeypatch.setattr(cluster_wide_options, "check_nodes", refuse)
    with pytest.raises(InputError, match="eviction is off"):
        apply_options(config_with(), maxmemory="14mb")


@pytest.mark.parametrize("error", [UnresponsiveHostsError, SupervisorError])
def test_password_change_has_no_local_fallback(
    monkeypatch: pytest.MonkeyPatch, requested: Any, error: type[SupervisorError]
) -> None:
    def time_out(*_: object) -> list[str]:
        raise error("no answer from host two")

    monkeypatch.setattr(cluster_wide_options, "change_cluster_settings", time_out)
    with pytest.raises(error):
        apply_options(config_with(requirepass="old"), requirepass="new")


def test_committed_change_has_no_local_fallback(monkeypatch: pytest.MonkeyPatch, requested: Any) -> None:
    def apply_partially(*_: object) -> list[str]:
        raise PartiallyAppliedError("not all nodes can follow")

    monkeypatch.setattr(cluster_wide_options, "change_cluster_settings", apply_partially)
    with pytest.raises(PartiallyAppliedError):
        apply_options(config_with(), hz="20")
