"""The chart's Jobs: their names, and that a backup is restored once."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from support.chart import environment, job, render
from support.waiting import wait_until

pytestmark = pytest.mark.extended

VALUES = ("--set", "cluster.enabled=true,cluster.placement=auto,backup.enabled=true")
RESTORE = (*VALUES, "--set", "backup.restore=monday")
FAKE_PYCLUSTER = """#!/bin/sh
[ "$7" != --dry-run ] || exec test -d "$2"
[ ! -e "$2/interrupt" ] || exit 1
[ "$6" = 0-16383 ] || slots=":$6"
echo "$(basename "$2")$slots" >&2
"""


@pytest.fixture
def backups(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A volume with the backup `monday`, and a `pycluster` that logs the directory that it restores.

    A dry run fails if the directory is missing, and a restore fails if it contains the file `interrupt`.
    """
    for part in ("server", "cluster"):
        (tmp_path / "monday" / part).mkdir(parents=True)
    (tmp_path / "monday" / ".restores-are-recorded").touch()
    (program := tmp_path / "pycluster").write_text(FAKE_PYCLUSTER)
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path))
    return tmp_path


def run(found: Any, backups: Path, uid: str = "first") -> tuple[int, list[str]]:
    """Run a Job. Return its exit status and the directories that it restored."""
    command = found["spec"]["template"]["spec"]["containers"][0]["command"]
    variables = {**os.environ, **environment(found), "BACKUPS": str(backups), "JOB_UID": uid}
    result = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    return result.returncode, result.stderr.split()


def restore(backups: Path, *args: str, uid: str = "first") -> tuple[int, list[str]]:
    return run(job(render(*RESTORE, *args), "restore"), backups, uid)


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


@pytest.mark.parametrize(("claim", "kept"), [("", ["02Z"]), ("shared", ["01Z", "02Z"])])
def test_rotation_skips_the_backups_of_other_releases(backups: Path, claim: str, kept: list[str]) -> None:
    objects = render(*VALUES, "--set", f"backup.keep=1,backup.existingClaim={claim}")
    found = objects["CronJob", "pycluster-backup"]["spec"]["jobTemplate"]
    for name, release in (("01Z", ""), ("02Z", "other/release"), ("03Z", environment(found)["RELEASE"])):
        (backups / name).mkdir()
        if release:
            (backups / name / ".release").write_text(release)
    assert run(found, backups)[0] == 0
    assert sorted(each.name for each in backups.glob("*Z"))[:-1] == kept


@pytest.mark.parametrize("has_exited", [False, True], ids=["running command", "exited command"])
@pytest.mark.parametrize("purpose", ["backup", "restore"])
def test_sigterm_stops_a_job_and_leaves_no_partial_backup(
    backups: Path, purpose: str, has_exited: bool
) -> None:
    objects = render(*RESTORE)
    cron_job = objects["CronJob", "pycluster-backup"]["spec"]["jobTemplate"]
    found = cron_job if purpose == "backup" else job(objects, purpose)
    (backups / "pycluster").write_text("#!/bin/sh\necho $$\nexec sleep 1000\n")
    command = found["spec"]["template"]["spec"]["containers"][0]["command"]
    variables = {**os.environ, **environment(found), "BACKUPS": str(backups), "JOB_UID": "first"}
    with subprocess.Popen(command, env=variables, stdout=subprocess.PIPE, text=True) as shell:
        assert shell.stdout is not None
        child = Path("/proc", shell.stdout.readline().strip())
        if has_exited:
            # The shell learns of the command's exit and of the signal at the same time.
            shell.send_signal(signal.SIGSTOP)
            os.waitpid(shell.pid, os.WUNTRACED)
            os.kill(int(child.name), signal.SIGKILL)
            wait_until(lambda: "zombie" in (child / "status").read_text(), "the command's exit")
        shell.terminate()
        shell.send_signal(signal.SIGCONT)
    # PID 1 would ignore the signal, unless a trap turns it into this exit status.
    assert shell.returncode == 128 + signal.SIGTERM
    assert not child.exists()
    assert list(backups.glob("*.new")) == []


def test_backup_is_restored_once_per_attempt(backups: Path) -> None:
    assert restore(backups) == (0, ["server", "cluster"])
    assert restore(backups, "--set", "image.tag=v2", uid="second") == (0, [])
    assert restore(backups, "--set", "backup.restoreAttempt=1") == (0, ["server", "cluster"])
    shutil.rmtree(backups / "monday")
    assert restore(backups, "--set", "backup.restoreAttempt=1") == (0, [])


def test_both_keyspaces_are_checked_before_either_is_restored(backups: Path) -> None:
    (backups / "monday" / "cluster").rmdir()
    assert restore(backups) == (1, [])
    (backups / "monday" / "cluster").mkdir()
    assert restore(backups, uid="second") == (0, ["server", "cluster"])


def test_only_the_same_job_continues_an_interrupted_restore(backups: Path) -> None:
    (interrupt := backups / "monday" / "cluster" / "interrupt").touch()
    assert restore(backups) == (1, ["server"])
    interrupt.unlink()
    assert restore(backups, uid="second") == (1, [])
    assert restore(backups) == (0, ["cluster"])


@pytest.mark.parametrize(
    ("lost", "restored"),
    [
        ('{"slots": "0-100,200"}', ["cluster:0-100,200"]),
        ('{"port": true}', ["server"]),
        ('{"slots": "0", "port": true}', ["server", "cluster:0"]),
    ],
)
def test_only_the_lost_data_is_restored(backups: Path, lost: str, restored: list[str]) -> None:
    assert restore(backups, "--set-json", f"backup.lost={lost}") == (0, restored)
    assert restore(backups, uid="second") == (0, [])


def test_backup_without_a_record_of_restores_needs_a_confirmation(backups: Path) -> None:
    (backups / "monday" / ".restores-are-recorded").unlink()
    assert restore(backups) == (1, [])
    assert restore(backups, "--set", "backup.restoreAttempt=1") == (0, ["server", "cluster"])


def test_hook_and_follower_start_with_sigterm_blocked(tmp_path: Path) -> None:
    code = "import signal; print(*(each.name for each in signal.pthread_sigmask(signal.SIG_BLOCK, [])))"
    (program := tmp_path / "pycluster").write_text(f"#!/usr/bin/env python3\n{code}\n")
    program.chmod(0o755)
    follower = "follower.enabled=true,follower.existingSecret=shop,follower.tables={orders}"
    objects = render(*VALUES, "--set", follower)
    hook, path = job(objects, "scale-down"), f"{tmp_path}:{Path(sys.executable).parent}:{os.defpath}"
    variables = {**environment(hook), "SCALED_REPLICAS": "4", "PATH": path}
    for found in (hook, objects["Deployment", "pycluster-follower"]):
        command = found["spec"]["template"]["spec"]["containers"][0]["command"]
        assert subprocess.check_output(command, env=variables, cwd=tmp_path, text=True).strip() == "SIGTERM"
