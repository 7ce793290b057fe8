"""Keeps a cluster directory usable for its owner when root starts the cluster."""

import os
import pwd
import shlex
import subprocess
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path

from pycluster.runtime.files import owner_of_new_files
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError

_PR_SET_DUMPABLE = 4
_STATE_FILE_PATTERNS = ("cluster.json", "bus.state", "*.sock", "nodes/*/dump.rdb")
_ACCESS_CHECK = (
    "import os, sys, click, pycluster.supervisor\n"
    "print(next((path for path in sys.argv[1:] if not os.access(path, os.R_OK)), ''))"
)


def switch_to_owner(directory: ClusterDirectory, needed_files: Iterable[str | Path | None] = ()) -> list[str]:
    """If root runs in another user's directory, drop the privileges to that user. Return notes to print.

    The process remains root for a cluster that root has already run. It also does so for a new cluster in a
    directory whose owner has no account, as on a container's volume, or cannot read `needed_files`.

    Raises:
        InputError: the cluster belongs to a user who cannot run this command.
    """
    path = directory.path
    if os.geteuid() or not path.is_dir():
        return []
    has_cluster = directory.config_file.exists()
    candidates = (directory.config_file, path) if has_cluster else (path,)
    owner = next((status for status in map(Path.stat, candidates) if status.st_uid), None)
    if owner is None or owner_of_new_files(path) == owner.st_uid:
        return []
    uid, account, quoted = owner.st_uid, _find_account(owner.st_uid), shlex.quote(str(path))
    name, gid = (account.pw_name, account.pw_gid) if account else (f"user {uid}", owner.st_gid)
    warning = (
        f"{path} belongs to {name}, who cannot access the files that root creates there; to give the cluster "
        f"to that user, stop it and run `chown -R {uid}:{gid} {quoted}`"
    )
    state_files = (file for pattern in _STATE_FILE_PATTERNS for file in path.glob(pattern))
    if not (has_cluster or account) or any(file.lstat().st_uid == 0 for file in state_files):
        return [warning]
    groups = os.getgrouplist(name, gid) if account else [gid]
    paths = [str(each) for each in (path, *needed_files) if each and Path(each).exists()]
    if obstacle := _find_obstacle(uid, gid, groups, paths):
        if not (has_cluster and account):
            return [warning]
        raise InputError(
            f"the cluster in {path} belongs to {name}, who {obstacle}, and root's files would lock that user "
            f"out; run the command as {name}, or stop the cluster and run `chown -R root {quoted}`"
        )
    import ctypes

    os.setgroups(groups)
    os.setgid(gid)
    os.setuid(uid)
    # After `setuid`, the kernel would leave this process's files in /proc to root.
    ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, ctypes.c_ulong(1))
    os.environ["HOME"] = account.pw_dir if account else "/"
    return [f"running as {name}, who owns {path}"]


def files_in(settings: Mapping[str, str]) -> list[str]:
    """Return the paths of the files that these settings name, such as certificates and the ACL file."""
    return [value for name, value in settings.items() if name.endswith("file")]


def _find_account(uid: int) -> pwd.struct_passwd | None:
    try:
        return pwd.getpwuid(uid)
    except KeyError:
        return None


def _find_obstacle(uid: int, gid: int, groups: list[int], paths: list[str]) -> str:
    """Describe why a user cannot run this installation with these files; empty if the user can."""
    command = [sys.executable, "-c", _ACCESS_CHECK, *paths]
    try:
        denied = subprocess.check_output(
            command, user=uid, group=gid, extra_groups=groups, stderr=subprocess.DEVNULL, text=True
        ).strip()
    except (OSError, subprocess.CalledProcessError):
        return f"cannot run pycluster with {sys.executable}"
    return denied and f"cannot read {denied}"
