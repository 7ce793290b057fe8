"""Role assignment in plans, and the bus spec."""

from pathlib import Path

import pytest
from unit.cluster.plans import CLUSTER_ID, plan

from pycluster.bus.spec import BusSpec, spec_fields_from_settings, tls_settings_of
from pycluster.cluster.plan import PlanError, PlannedNode, assign_roles
from pycluster.cluster.view import NODE_COUNT_MAX


def test_primaries_come_first_and_replicas_are_assigned_round_robin() -> None:
    assert assign_roles(6, 1) == (None, None, None, 0, 1, 2)
    assert assign_roles(6, 2) == (None, None, 0, 1, 0, 1)
    assert assign_roles(1, 0) == (None,)


@pytest.mark.parametrize(("nodes", "replicas"), [(0, 0), (5, 1), (2, 2), (3, -1)])
def test_node_count_incompatible_with_the_replica_count_is_rejected(nodes: int, replicas: int) -> None:
    with pytest.raises(PlanError, match=r"cannot (have|be divided)"):
        assign_roles(nodes, replicas)


def test_bus_host_defaults_to_the_node_host() -> None:
    assert plan()[0].bus_host == "127.0.0.1"


@pytest.mark.parametrize("change", [{"node_id": "x"}, {"port": -1}, {"host": "a b"}, {"replica_of": "x"}])
def test_planned_node_with_an_invalid_field_is_rejected(change: dict[str, object]) -> None:
    good: dict[str, object] = {"node_id": CLUSTER_ID, "name": "n", "host": "::1", "port": 7000}
    with pytest.raises(ValueError, match=next(iter(change))):
        PlannedNode(**{**good, **change})  # type: ignore[arg-type]


def test_log_format_defaults_to_text_and_rejects_unknown_values(tmp_path: Path) -> None:
    assert BusSpec(cluster_id=CLUSTER_ID, directory=tmp_path).log_format == "text"
    with pytest.raises(ValueError, match="log_format"):
        BusSpec(cluster_id=CLUSTER_ID, directory=tmp_path, log_format="xml")  # type: ignore[arg-type]


def test_bus_spec_is_derived_from_the_node_settings():
    assert spec_fields_from_settings({}) == {
        "node_timeout_ms": 2_000,
        "ack_replicas": 0,
        "files_first": False,
    }
    settings = {"cluster-node-timeout": "500", "consistency": "acknowledged", "ack-replicas": "2"}
    assert spec_fields_from_settings(settings) == {
        "node_timeout_ms": 500,
        "ack_replicas": 2,
        "files_first": False,
    }
    assert spec_fields_from_settings({"appendonly": "yes", "appendfsync": "always"})["files_first"] is True
    assert spec_fields_from_settings({"cluster-migration-barrier": "2"})["copies_kept"] == 2
    assert (
        spec_fields_from_settings({"cluster-allow-replica-migration": "no"})["copies_kept"] >= NODE_COUNT_MAX
    )


def test_bus_uses_the_node_tls_settings_only_if_there_is_a_certificate() -> None:
    settings = {
        "tls-cert-file": "/host.crt",
        "tls-cluster": "no",
        "tls-auth-clients": "no",
        "maxmemory": "1gb",
    }
    assert tls_settings_of(settings) == {"tls-cert-file": "/host.crt", "tls-cluster": "no"}
    assert tls_settings_of({"tls-cluster": "yes"}) == {}
