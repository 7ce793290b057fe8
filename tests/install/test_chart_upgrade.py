"""The checks that the Helm chart applies to the upgrade of a running release."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest
from support.chart import CHART, helm
from support.kubernetes_api import existing

from pycluster.runtime.lifecycle.release import PREVIOUS_RELEASE

pytestmark = pytest.mark.extended

PODS = {
    "ready": ({}, "True"),
    "unready": ({}, "False"),
    "terminating": ({"deletionTimestamp": "2030-01-01T00:00:00Z"}, "True"),
}


@pytest.fixture(autouse=True)
def private_discovery_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path))


def upgrade_error(
    folder: Path,
    *args: str,
    pods: str = "ready ready ready",
    size: str = "8Gi",
    managers: Sequence[object] = (),
    version: str = PREVIOUS_RELEASE,
    replicas: int = 3,
) -> str:
    """Return the error of an upgrade with these options, or "" if it is accepted."""
    spec = {
        "replicas": replicas,
        "template": {"spec": {"volumes": []}},
        "volumeClaimTemplates": [{"spec": {"resources": {"requests": {"storage": size}}}}],
    }
    labels = {"app.kubernetes.io/version": version}
    metadata = {"name": "pycluster", "namespace": "default", "labels": labels, "managedFields": managers}
    statefulset = {"metadata": metadata, "spec": spec, "status": {"replicas": len(pods.split())}}
    objects: list[dict[str, Any]] = [{"apiVersion": "apps/v1", "kind": "StatefulSet", **statefulset}]
    for ordinal, state in enumerate(pods.split()):
        if state != "missing":
            fields, is_ready = PODS[state]
            conditions = [{"type": "Ready", "status": is_ready}, {"type": "PodScheduled", "status": "True"}]
            pod = {
                "metadata": {"name": f"pycluster-{ordinal}", **fields},
                "status": {"conditions": conditions},
            }
            objects.append({"apiVersion": "v1", "kind": "Pod", **pod})
    with existing(objects, folder) as options:
        result = helm("template", "pycluster", str(CHART), *options, *args)
    return result.stderr if result.returncode else ""


@pytest.mark.parametrize(
    ("pods", "down"),
    [("unready ready ready", 0), ("ready missing ready", 1), ("terminating ready unready", 0)],
)
def test_upgrade_that_would_stop_a_second_pod_is_refused(tmp_path: Path, pods: str, down: int) -> None:
    assert f"pod pycluster-{down} is not ready" in upgrade_error(tmp_path, pods=pods)


@pytest.mark.parametrize("pods", ["ready ready ready", "ready ready unready", "unready missing unready"])
def test_upgrade_that_replaces_the_unready_pods_first_is_accepted(tmp_path: Path, pods: str) -> None:
    assert upgrade_error(tmp_path, pods=pods) == ""


def test_upgrade_from_before_0_8_is_refused_until_the_replicas_have_resynced(tmp_path: Path) -> None:
    assert "full sync" in upgrade_error(tmp_path, version="0.6.0", replicas=0, pods="")
    resynced = ("--set", "replicasResynced=true")
    assert "--replicas=0" in upgrade_error(tmp_path, *resynced, version="0.7.0")
    assert upgrade_error(tmp_path, *resynced, version="0.7.0", replicas=0, pods="") == ""


def test_upgrade_that_skips_a_release_is_refused_until_all_pods_have_exited(
    tmp_path: Path,
) -> None:
    major, minor, _patch = map(int, PREVIOUS_RELEASE.split("."))
    version, remedy = f"{major}.{minor - 1}.0", "scale statefulset pycluster --replicas=0"
    assert remedy in upgrade_error(tmp_path, version=version)
    assert remedy in upgrade_error(tmp_path, version=version, replicas=0, pods="terminating")
    assert upgrade_error(tmp_path, version=version, replicas=0, pods="") == ""


def test_upgrade_with_an_unready_pod_can_be_forced(tmp_path: Path) -> None:
    force = ("--set", "allowUpgradeWithUnreadyPods=true")
    assert upgrade_error(tmp_path, *force, pods="unready ready ready") == ""


@pytest.mark.parametrize(
    ("given", "stored"), [("1.5Gi", "1536Mi"), ("1.1Gi", "1181116006400m"), ("2000M", "2G")]
)
def test_equal_volume_size_in_different_units_is_accepted(tmp_path: Path, given: str, stored: str) -> None:
    assert upgrade_error(tmp_path, "--set", f"persistence.size={given}", size=stored) == ""


def test_changed_volume_size_is_refused(tmp_path: Path) -> None:
    assert "the volumes are 1536Mi" in upgrade_error(
        tmp_path, "--set", "persistence.size=1.5G", size="1536Mi"
    )


@pytest.mark.parametrize(
    ("operation", "section", "replicas", "is_refused"),
    [
        ("Apply", "f:spec", 2, True),
        ("Apply", "f:spec", 4, False),
        ("Apply", "f:status", 2, False),
        ("Update", "f:spec", 2, False),
    ],
    ids=["conflict", "no-drain", "no-conflict", "helm-3"],
)
def test_drain_before_a_field_conflict_is_refused(
    tmp_path: Path, operation: str, section: str, replicas: int, *, is_refused: bool
) -> None:
    managers = [
        {"manager": "helm", "operation": operation, "fieldsV1": {"f:spec": {"f:replicas": {}}}},
        {"manager": "other", "operation": "Update", "fieldsV1": {section: {"f:replicas": {}}}},
    ]
    values = f"cluster.enabled=true,cluster.placement=auto,replicas={replicas}"
    error = upgrade_error(tmp_path, "--set", values, managers=managers)
    assert "/managedFields/1/fieldsV1/f:spec/f:replicas" in error if is_refused else not error
