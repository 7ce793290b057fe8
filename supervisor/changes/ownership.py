"""Keeps a cluster directory usable when root or any user other than its owner starts the cluster."""

import os
import pwd
import shlex
import subprocess
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Self
lazy import ctypes

import attrs

from pycluster.runtime.files import owner_of_new_files
from pycluster.supervisor.changes.previous_owner import take_over_files
from pycluster.supervisor.directory.adoption import is_supervised
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.errors import InputError

_PR_SET_DUMPABLE = 4
_FIRST_UNPRIVILEGED_PORT_FILE = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")
_STATE_FILE_PATTERNS = (
    "cluster.json",
    "bus.state",
    "*.lock",
    "*.pid",
    "*.sock",
    "nodes/*/node.json",
    "nodes/*/*.rdb",
    "nodes/*/*/*.aof",
)
_ACCESS_CHECK = """
import os, sys, click, pycluster.supervisor
for verb, path in zip(sys.argv[1::2], sys.argv[2::2]):
    if not os.access(path, os.R_OK if verb == "read" else os.W_OK):
        print("cannot", verb, path)
        break
"""


@attrs.frozen(kw_only=True)
class StartNeeds:
    """The files and ports that a start uses after the switch. Password files are read before it."""

    settings: Mapping[str, str]
    ports: tuple[int | None, ...] = ()
    backup_dir: str | None = None
    pid_file: str = ""

    def including_stored(self, directory: ClusterDirectory) -> Self:
        """Add the stored options. If a supervisor is running, its options and ports need no check."""
        if (config := directory.load_config()) is None:
            return self
        if is_supervised(directory):
            return attrs.evolve(self, ports=(), pid_file="")
        ports = (config.bus_port, config.metrics_port, config.console_port, *config.ports)
        backup_dir = self.backup_dir
        if backup_dir is None:
            # The supervisor reports a corrupt schedule.
            with suppress(InputError):
                backup_dir = Schedule.load(directory.path).folder
        return attrs.evolve(
            self,
            settings={**config.settings, **self.settings},
            ports=(*self.ports, *ports, *(plan.port for plan in config.nodes)),
            backup_dir=backup_dir,
        )


def switch_to_owner(directory: ClusterDirectory, needs: StartNeeds | None = None) -> list[str]:
    """If root runs in another user's directory, drop the privileges to that user. Return notes to print.

    The process remains root, with a warning, for a cluster that root has already run, and for a new cluster
    whose owner has no account, as on a container's volume. If the owner cannot meet `needs`, it remains root
    for any new cluster, and for any owner without an account.

    Any other user becomes the owner instead, if the files' permissions allow it.

    Raises:
        InputError: the cluster belongs to a user who cannot run this command, or cannot be taken over.
    """
    path = directory.path
    if not path.is_dir():
        return []
    if os.geteuid():
        return take_over_files(directory)
    has_cluster = directory.config_file.exists()
    candidates = (directory.config_file, path) if has_cluster else (path,)
    owner = next((status for status in map(Path.stat, candidates) if status.st_uid), None)
    if owner is None or owner_of_new_files(path) == owner.st_uid:
        return []
    uid, account, quoted = owner.st_uid, _find_account(owner.st_uid), shlex.quote(str(path))
    name, gid = (account.pw_name, account.pw_gid) if account else (f"user {uid}", owner.st_gid)
    groups = os.getgrouplist(name, gid) if account else [gid]
    needs = needs.including_stored(directory) if needs else StartNeeds(settings={})
    chown = f"stop the cluster and run `chown -R {uid}:{gid} {quoted}`"
    warning = f"warning: {path} belongs to {name}, who cannot access the files that root creates there"
    if _has_state_of_root(path):
        return [f"{warning}; root has already run the cluster. To give it to that user, {chown}"]
    if not (has_cluster or account):
        return [f"{warning}; that user has no account. To run as that user anyway, {chown}"]
    if obstacle := _find_port_obstacle(needs.ports) or _find_file_obstacle(uid, gid, groups, path, needs):
        if not (has_cluster and account):
            return [f"{warning}; that user {obstacle}. To run as that user, fix that, {chown}"]
        raise InputError(
            f"the cluster in {path} belongs to {name}, who {obstacle}, and root's files would lock that user "
            f"out; give {name} that permission, or stop the cluster and run `chown -R root {quoted}`"
        )
    os.setgroups(groups)
    os.setgid(gid)
    os.setuid(uid)
    # After `setuid`, the kernel would leave this process's files in /proc to root.
    ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, ctypes.c_ulong(1))
    os.environ["HOME"] = account.pw_dir if account else "/"
    return [f"running as {name}, who owns {path}"]


def _has_state_of_root(path: Path) -> bool:
    for pattern in _STATE_FILE_PATTERNS:
        for file in path.glob(pattern):
            # A running cluster renames and deletes files.
            with suppress(FileNotFoundError):
                if file.lstat().st_uid == 0:
                    return True
    return False


def _find_account(uid: int) -> pwd.struct_passwd | None:
    try:
        return pwd.getpwuid(uid)
    except KeyError:
        return None


def _find_port_obstacle(ports: Iterable[int | None]) -> str:
    """Describe the first port that only root can listen on; empty if there is none."""
    try:
        first = int(_FIRST_UNPRIVILEGED_PORT_FILE.read_text())
    except OSError:
        first = 1024
    return next((f"cannot listen on port {port}" for port in ports if port and port < first), "")


def _find_file_obstacle(uid: int, gid: int, groups: list[int], directory: Path, needs: StartNeeds) -> str:
    """Describe why a user cannot run this installation with these files; empty if the user can."""
    command = [sys.executable, "-c", _ACCESS_CHECK]
    for name, value in needs.settings.items():
        if name.endswith(("file", "-dir")) and value and Path(value).exists():
            command += ["read", value]
    for output in filter(None, (str(directory), needs.backup_dir, needs.pid_file)):
        path = Path(output).absolute()
        command += ["write to", str(next(each for each in (path, *path.parents) if each.exists()))]
    try:
        return subprocess.check_output(
            command, user=uid, group=gid, extra_groups=groups, stderr=subprocess.DEVNULL, text=True
        ).strip()
    except OSError, subprocess.CalledProcessError:
        return f"cannot run pycluster with {sys.executable}"
