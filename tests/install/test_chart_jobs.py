"""The chart's Jobs: their names, and that a backup is restored once."""

import hashlib
import os
import shutil
import subprocess
from pathlib import Path
from typing import Any

import pytest
from support.chart import environment, job, render
from support.kubernetes_api import existing

VALUES = ("--set", "cluster.enabled=true,cluster.placement=auto,backup.enabled=true")
RESTORE = (*VALUES, "--set", "backup.restore=monday")


@pytest.fixture
def backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A volume with the backup `monday`, and a `pycluster` that logs the directory it is given."""
    for part in ("server", "cluster"):
        (tmp_path / "monday" / part).mkdir(parents=True)
    (tmp_path / "monday" / ".restores-are-recorded").touch()
    (program := tmp_path / "pycluster").write_text('#!/bin/sh\ntest -d "$2" && basename "$2" >&2\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path))
    return tmp_path


def run(found: Any, backups: Path) -> tuple[int, list[str]]:
    """Run a Job. Return its exit status and the directories that it restored."""
    command = found["spec"]["template"]["spec"]["containers"][0]["command"]
    variables = {**os.environ, **environment(found), "BACKUPS": str(backups)}
    result = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    return result.returncode, result.stderr.split()


def restore(backups: Path, *args: str) -> tuple[int, list[str]]:
    return run(job(render(*RESTORE, *args), "restore"), backups)


@pytest.mark.parametrize("values", [VALUES, RESTORE])
def test_jobs_with_the_same_name_have_the_same_spec(values: tuple[str, ...]) -> None:
    specs: dict[str, Any] = {}
    for change in ("replicas=3", "replicas=5", "image.tag=v2", "backup.keep=1"):
        for (kind, name), found in render(*values, "--set", change).items():
            assert kind != "Job" or specs.setdefault(name, found["spec"]) == found["spec"]
    assert len(specs) == 6


def test_backup_claim_has_a_consumer_before_helm_waits(backups: Path) -> None:
    found = job(render(*VALUES), "bind-backup")
    assert "annotations" not in found["metadata"]
    volume = found["spec"]["template"]["spec"]["volumes"][0]
    assert volume["persistentVolumeClaim"] == {"claimName": "pycluster-backup"}
    assert run(found, backups) == (0, [])


def test_backup_is_restored_once_per_attempt(backups: Path) -> None:
    assert restore(backups) == (0, ["server", "cluster"])
    assert restore(backups, "--set", "image.tag=v2") == (0, [])
    assert restore(backups, "--set", "backup.restoreAttempt=1") == (0, ["server", "cluster"])
    shutil.rmtree(backups / "monday")
    assert restore(backups, "--set", "backup.restoreAttempt=1") == (0, [])


def test_retry_skips_the_keyspace_that_is_restored(backups: Path) -> None:
    (backups / "monday" / "cluster").rmdir()
    assert restore(backups) == (1, ["server"])
    (backups / "monday" / "cluster").mkdir()
    assert restore(backups) == (0, ["cluster"])


def test_upgrade_does_not_repeat_the_restore_of_an_earlier_chart(backups: Path) -> None:
    (backups / "monday" / ".restores-are-recorded").unlink()
    assert restore(backups) == (1, [])
    metadata = {"name": f"pycluster-restore-{hashlib.sha256(b'monday').hexdigest()[:8]}"}
    earlier = {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "status": {"succeeded": 1}}
    with existing([earlier], backups) as options:
        assert restore(backups, *options) == (0, [])
    assert restore(backups) == (0, [])
    assert restore(backups, "--set", "backup.restoreAttempt=1") == (0, ["server", "cluster"])
