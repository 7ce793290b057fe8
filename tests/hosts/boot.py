"""The namespaces that give a rebooted host a new boot clock, new process IDs and an empty `/tmp`."""

import re
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

import psutil

from pycluster.runtime.lifecycle.processes import ProcessIdentity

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
_boots = ExitStack()


def boot(folder: Path) -> tuple[str, ...]:
    """Create the namespaces, and return the command prefix that runs a command in them, in `folder`."""
    needed = (folder, __file__, sys.prefix, sys.base_prefix, tempfile.gettempdir())
    paths = (Path(each).resolve() for each in needed)
    kept = {Path(*each.parts[:3]) for each in paths if Path("/tmp") in each.parents}
    clocks = {"boottime": time.CLOCK_BOOTTIME, "monotonic": time.CLOCK_MONOTONIC}
    offsets = [f"--{name}=-{int(time.clock_gettime(each))}" for name, each in clocks.items()]
    unshare = ["unshare", "--pid", "--time", *offsets, "--fork", "--mount-proc", "--kill-child"]
    command = [*unshare, sys.executable, "-ISc", _INIT, *map(str, kept)]
    parent = _boots.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
    # A forked process may have inherited the pipe, so closing the pipe does not suffice.
    _boots.callback(parent.kill)
    assert parent.stdout is not None
    assert parent.stdout.readline(), "cannot create the PID, time and mount namespaces"
    [init] = psutil.Process(parent.pid).children()
    return ("nsenter", f"--target={init.pid}", "--pid", "--time", "--mount", "env", f"--chdir={folder}")


def end_boots() -> None:
    """Remove all namespaces that `boot` has created, which kills their processes."""
    _boots.close()


def inner_pid(process: ProcessIdentity) -> int | None:
    """Return the ID of a process in its own PID namespace, or None if the process has exited."""
    try:
        status = Path(f"/proc/{process.pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return None
    return int(re.findall(r"NSpid:.*\b(\d+)", status)[0])
