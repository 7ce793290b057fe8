"""Commands that root or an arbitrary UID runs in another user's cluster directory."""

import os
import pwd
import shutil
import subprocess
import sysconfig
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from support.command_line import COMMAND_TIMEOUT_S, CommandLine

from pycluster.supervisor.changes import ownership
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.ownership import StartNeeds, switch_to_owner
from pycluster.supervisor.errors import InputError

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

OWNER = "nobody"
UID_WITHOUT_ACCOUNT = 54_321


@pytest.fixture
def cluster() -> Iterator[CommandLine]:
    """An empty cluster directory whose parent every user can enter."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder).chmod(0o755)
        command_line = CommandLine(Path(folder, "data"))
        command_line.path.mkdir()
        yield command_line
        command_line.run("down")


@pytest.fixture
def program(cluster: CommandLine) -> list[str]:
    """The command line on the system's interpreter, because the tests' own may be private to root."""
    python, venv = f"python{sysconfig.get_python_version()}", cluster.path.with_name("venv")
    if not (system := shutil.which(python, path="/usr/bin:/usr/local/bin")):
        pytest.skip(f"the system has no {python}")
    subprocess.run([system, "-m", "venv", "--without-pip", venv], check=True, umask=0o022)
    link = venv / "lib" / python / "site-packages" / "tests.pth"
    link.write_text(f"import site; site.addsitedir({sysconfig.get_path('purelib')!r})\n")
    link.chmod(0o644)
    command = [str(venv / "bin" / "python"), "-m", "pycluster.supervisor"]
    if subprocess.run([*command, "--version"], user=OWNER, capture_output=True, check=False).returncode:
        pytest.skip(f"{OWNER} cannot read this checkout")
    return command


@pytest.mark.extended
def test_root_leaves_only_files_of_the_directorys_owner(cluster: CommandLine, program: list[str]) -> None:
    def run(*args: str, user: str | None = None, status: int = 0) -> str:
        command = [*program, *args, "--dir", str(cluster.path)]
        done = subprocess.run(
            command, user=user, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S, check=False
        )
        assert done.returncode == status, done.stderr
        return done.stderr

    port, uid = find_free_port_range(1), pwd.getpwnam(OWNER).pw_uid
    os.chown(cluster.path, uid, -1)
    password = cluster.path.with_name("password")
    password.touch(0o600)
    password.write_text("secret")
    options = f"--nodes 1 --replicas 0 --port {port} --requirepass-file {password}"
    assert f"running as {OWNER}" in run("up", "--detach", *options.split())
    redis.Redis(port=port, password="secret").set("key", "value")
    run("config", "set", "timeout", "500")
    run("restart", "--rolling")
    run("down")
    run("config", "unset", "timeout")
    private = cluster.path.with_name("users.acl")
    private.touch(0o600)
    assert f"who cannot read {private}" in run("up", "--detach", "--aclfile", str(private), status=2)
    for option in ("--pidfile", "--backup-dir"):
        refusal = run("up", "--detach", option, str(cluster.path.with_name("new")), status=2)
        assert f"who cannot write to {cluster.path.parent}," in refusal
    assert [path for path in cluster.path.rglob("*") if path.lstat().st_uid != uid] == []
    run("up", "--detach", user=OWNER)
    assert redis.Redis(port=port, password="secret").get("key") == b"value"


def test_cluster_runs_as_root_on_a_volume_whose_owner_has_no_account(cluster: CommandLine) -> None:
    os.chown(cluster.path, UID_WITHOUT_ACCOUNT, -1)
    port = find_free_port_range(1)
    for count in (1, 2):
        started = cluster.run("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port))
        assert started.returncode == 0, started.stderr
        assert f"chown -R {UID_WITHOUT_ACCOUNT}" in started.stderr
        assert redis.Redis(port=port).incr("starts") == count
        cluster.succeed("down")


def run_in_group_0(
    cluster: CommandLine, program: list[str], uid: int, *args: str
) -> subprocess.CompletedProcess[str]:
    """Run a command as OpenShift does: in group 0, without an account or a writable home directory."""
    return subprocess.run(
        [*program, *args, "--dir", str(cluster.path)],
        user=uid,
        group=0,
        extra_groups=[],
        env={"PATH": os.environ["PATH"], "HOME": "/"},
        capture_output=True,
        text=True,
        timeout=COMMAND_TIMEOUT_S,
        check=False,
    )


def mount_with_fs_group(volume: Path) -> None:
    """Change the permissions as the kubelet does for a pod with an `fsGroup`."""
    for path in (volume, *volume.rglob("*")):
        path.chmod(path.stat().st_mode | (0o2770 if path.is_dir() else 0o660))


@pytest.mark.extended
def test_arbitrary_uid_takes_over_a_group_writable_volume(cluster: CommandLine, program: list[str]) -> None:
    first, second, port = UID_WITHOUT_ACCOUNT, UID_WITHOUT_ACCOUNT + 1, find_free_port_range(2)
    up = f"up --detach --nodes 1 --replicas 0 --appendonly yes --port {port} --bus-port {port + 1}".split()

    def run(uid: int, *args: str, status: int = 0) -> str:
        done = run_in_group_0(cluster, program, uid, *args)
        assert done.returncode == status, done.stderr
        return done.stderr

    cluster.path.chmod(0o2770)
    (cluster.path / "lost+found").mkdir(mode=0o700)
    run(first, *up)
    assert redis.Redis(port=port).incr("starts") == 1
    assert f"whose files belong to user {first}" in run(second, *up, status=2)
    mount_with_fs_group(cluster.path)
    assert f"user {first} is running the cluster" in run(second, *up, status=2)
    run(first, "down")

    mount_with_fs_group(cluster.path)
    node = cluster.path / "nodes" / str(port)
    node.chmod(0o700)
    assert f"cannot access {node}, which belongs to user {first}" in run(second, *up, status=2)
    # An earlier takeover was interrupted after it had moved the node's folder.
    mount_with_fs_group(cluster.path)
    (moved := cluster.path / "nodes.takeover").mkdir(mode=0o700)
    os.chown(moved, second, 0)
    node.rename(moved / node.name)
    assert f"took over the files of user {first}" in run(second, *up)
    assert redis.Redis(port=port).incr("starts") == 2
    entries = [entry for entry in cluster.path.iterdir() if entry.name != "lost+found"]
    assert [entry for entry in entries if entry.stat().st_uid != second or entry.stat().st_mode & 0o077] == []
    run(second, "down")

    mount_with_fs_group(cluster.path)
    run(second, *up)
    assert redis.Redis(port=port).incr("starts") == 3
    assert [name for name in ("cluster.json", "secret") if (cluster.path / name).stat().st_mode & 0o077] == []


def test_privileged_port_prevents_the_switch(
    cluster: CommandLine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ownership, "_FIRST_UNPRIVILEGED_PORT_FILE", tmp_path / "missing")
    monkeypatch.setattr(os, "setgroups", lambda _groups: pytest.fail("the process must remain root"))
    shutil.chown(cluster.path, OWNER)
    directory, options = cluster.directory, UpOptions(nodes=1, replicas=0, metrics_port=900)
    [warning] = switch_to_owner(directory, StartNeeds(settings={}, ports=options.opened_ports))
    assert "that user cannot listen on port 900" in warning

    config = options.new_config()
    directory.write_config(config)
    shutil.chown(directory.config_file, OWNER)
    with pytest.raises(InputError, match=r"who cannot listen on port 900.*chown -R root"):
        switch_to_owner(directory, StartNeeds(settings={}))

    # Release 0.5.0 started the owner's cluster as root, and left `cluster.json` unchanged.
    directory.node_record_file(config.nodes[0]).touch()
    [warning] = switch_to_owner(directory, StartNeeds(settings={}))
    assert "root has already run the cluster" in warning
