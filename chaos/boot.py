"""The namespaces that give a rebooted host a new boot clock, new process IDs and an empty `/tmp`."""

import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory.records import is_locked, lock_holder, read_record
from pycluster.supervisor.errors import SupervisorError

# PID 1 of a boot. Its arguments are the entries of /tmp that stay visible. It exits when its input closes.
_INIT = """
import os, signal, subprocess, sys
kept = {path: os.open(path, os.O_PATH) for path in sys.argv[1:]}
subprocess.run(["mount", "-n", "-t", "tmpfs", "none", "/tmp"], check=True)
for path, descriptor in kept.items():
    os.mkdir(path)
    subprocess.run(["mount", "-n", "-c", "--rbind", f"/proc/1/fd/{descriptor}", path], check=True)
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
print("booted", flush=True)
sys.stdin.read()
"""


@contextmanager
def boot(folder: Path) -> Iterator[tuple[str, ...]]:
    """Yield the prefix that runs a command in new namespaces, in `folder`. Exiting kills their processes.

    Raises:
        SupervisorError: The namespaces could not be created.
    """
    needed = (folder, __file__, sys.prefix, sys.base_prefix, tempfile.gettempdir())
    paths = (Path(each).resolve() for each in needed)
    kept = {Path(*each.parts[:3]) for each in paths if Path("/tmp") in each.parents}
    clocks = {"boottime": time.CLOCK_BOOTTIME, "monotonic": time.CLOCK_MONOTONIC}
    offsets = [f"--{name}=-{int(time.clock_gettime(each))}" for name, each in clocks.items()]
    unshare = ["unshare", "--pid", "--time", *offsets, "--fork", "--mount-proc", "--kill-child"]
    command = [*unshare, sys.executable, "-ISc", _INIT, *map(str, kept)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, process_group=0) as parent:
        try:
            if parent.stdout is None or not parent.stdout.readline():
                raise SupervisorError(
                    "a reboot needs time namespaces, which require Linux 5.6 and util-linux 2.36"
                )
            [init] = psutil.Process(parent.pid).children()
            yield (
                "nsenter",
                f"--target={init.pid}",
                "--pid",
                "--time",
                "--mount",
                "env",
                f"--chdir={folder}",
            )
        finally:
            # A forked process may have inherited the pipe, so closing the pipe does not suffice.
            parent.kill()


def record_holder(record: Path) -> ProcessIdentity | None:
    """Return the process that holds a pid record, even if the recorded ID belongs to another boot."""
    if (holder := lock_holder(record)) or not is_locked(record):
        return holder
    nested_id = re.compile(rf"^NSpid:\t.*\t{read_record(record).get('pid')}$".encode(), re.MULTILINE)
    for pid in psutil.pids():
        # A process may exit during the search, or belong to another user.
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            if nested_id.search(Path(f"/proc/{pid}/status").read_bytes()) and _has_open(pid, record):
                return ProcessIdentity.from_pid(pid)
    return None


def _has_open(pid: int, file: Path) -> bool:
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            if descriptor.samefile(file):
                return True
    return False
