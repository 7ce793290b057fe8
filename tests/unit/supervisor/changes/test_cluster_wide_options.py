"""Which options of a repeated `up` apply cluster-wide, and which remain per-host."""

from pathlib import Path

import attrs
import pytest
from unit.supervisor.planning import running_host
from unit.supervisor.port_options import port_options

from pycluster.supervisor.changes.change_messages import describe_plan
from pycluster.supervisor.changes.checks import plan_impact
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, ClusterWideValue
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import (
    InvalidChangeError,
    RefusedChangeError,
    SupervisorError,
    UnresponsiveHostsError,
)


def config_with(cluster_wide: dict[str, str] | None = None, /, **settings: str) -> ClusterConfig:
    config = UpOptions(nodes=1, replicas=0, settings=settings).new_config()
    values = {name: ClusterWideValue(value=value, version=1) for name, value in (cluster_wide or {}).items()}
    return attrs.evolve(config, common=values)


def plan_for(config: ClusterConfig, **given: str) -> Plan:
    settings = {name.replace("_", "-"): value for name, value in given.items()}
    return make_plan(UpOptions(settings=settings), running_host(config))


def check(plan: Plan) -> Plan:
    return plan_impact.check_all_hosts(ClusterDirectory(Path("here")), plan)[0]


def test_paths_addresses_and_bus_settings_remain_per_host() -> None:
    plan = plan_for(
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
    assert plan.change.given == {"hz": "20", "maxmemory": "2gb"}
    assert describe_plan(plan)[:2] == ["hz is now 20 on all hosts", "maxmemory is now 2gb on all hosts"]


def test_unchanged_values_request_no_change() -> None:
    assert not plan_for(config_with({"hz": "20"}, maxmemory="1gb"), maxmemory="1gb", hz="20").change.given
    login = {"requirepass": "secret", "user": "ada on >word ~* +@all"}
    assert not plan_for(config_with(**login), **login).change.given


def test_users_apply_cluster_wide_and_omitted_users_are_deleted() -> None:
    before = config_with(user="ada on nopass\ndefault on >word ~* +@all")
    plan = plan_for(before, user="eve on nopass ~a* +get", requirepass="secret")
    messages = describe_plan(plan)
    assert "user ada was deleted on all hosts" in messages
    assert plan.change.given.keys() == {"user ada", "user default", "user eve"}
    assert plan.change.given["user ada"] == ""
    assert "+get" in plan.change.given["user eve"]
    assert "secret" not in "".join([*messages, *plan.change.given.values()])


def test_change_falls_back_to_local_host_if_another_is_unresponsive(monkeypatch: pytest.MonkeyPatch) -> None:
    def reject(*_: object, **_options: object) -> list[str]:
        raise UnresponsiveHostsError("no response from host two")

    monkeypatch.setattr(plan_impact, "validate_cluster_settings", reject)
    plan = check(plan_for(config_with(), hz="20"))
    assert (plan.change.given, plan.config.settings["hz"]) == ({}, "20")
    [messages] = plan.notes
    assert messages == "warning: applying hz to this host only: no response from host two"
    port_plan = make_plan(
        port_options("cache:6380"), running_host(attrs.evolve(config_with(), bus_port=17000))
    )
    assert "only this host changes" in check(port_plan).notes[-1]
    # A setting that is already cluster-wide changes on all hosts or on none.
    with pytest.raises(SupervisorError):
        check(plan_for(config_with({"hz": "10"}), hz="20"))


@pytest.mark.parametrize("error", [InvalidChangeError, RefusedChangeError])
def test_change_that_a_host_refuses_has_no_local_fallback(
    error: type[Exception], monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: object) -> list[str]:
        raise error("7000: eviction is off")

    monkeypatch.setattr(plan_impact, "validate_cluster_settings", refuse)
    with pytest.raises(error, match="eviction is off"):
        check(plan_for(config_with(), maxmemory="14mb"))


def test_password_change_has_no_local_fallback(monkeypatch: pytest.MonkeyPatch) -> None:
    def time_out(*_: object) -> list[str]:
        raise UnresponsiveHostsError("no answer from host two")

    monkeypatch.setattr(plan_impact, "validate_cluster_settings", time_out)
    with pytest.raises(RefusedChangeError):
        check(plan_for(config_with(requirepass="old"), requirepass="new"))
