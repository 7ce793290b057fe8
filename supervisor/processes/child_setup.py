"""Sets up a child of the fork server and runs it as a node, the bus or a helper process."""

import os
import resource
import socket
import sys
from collections.abc import Callable, Mapping
from contextlib import closing, nullcontext
from pathlib import Path
from typing import Any, NoReturn

from pycluster.runtime.lifecycle.process_title import set_process_title
from pycluster.runtime.sockets.private_socket import bind_privately
from pycluster.supervisor.directory.formats import pid_record
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.processes.cpu_affinity import pin_to_core

# The exit status of a child whose pid record is locked by a running process (EX_TEMPFAIL in sysexits.h).
STATUS_PID_FILE_LOCKED = 75

EntryPoints = Mapping[str, Callable[[dict[str, Any], Path, int | None], None]]
"""The entry point for each kind of process, called with its spec, log file and CPU core."""


def run_child(request: dict[str, Any], sockets: list[int], entry_points: EntryPoints) -> int:
    """Run the process that `request` describes, with the given plain port sockets. Return its exit status."""
    os.setsid()
    _redirect_output(Path(request["log"]))
    # The lock ensures that two processes never share a directory or a port.
    lock = FileLock(Path(request["record"]))
    if not lock.acquire():
        print(f"{lock.path} is locked by a running process", file=sys.stderr)
        return STATUS_PID_FILE_LOCKED
    claim = pin_to_core(request["cores"])
    # The proxy moves a primary to its own core for a while, and restores these cores afterwards.
    lock.write({**request["fields"], **pid_record(), "cores": sorted(os.sched_getaffinity(0))})
    set_process_title(_describe(request["kind"], request["spec"]), short_name=request["name"])
    _disable_core_dumps()
    if request["kind"] == "relay":
        _exec_relay(request["spec"], [lock.descriptor, *sockets])
    if request["kind"] == "follower":
        os.set_inheritable(lock.descriptor, True)
        args, environment = request["spec"]["args"], request["spec"]["environment"]
        os.execve(args[0], args, {**os.environ, **environment})
    if request["kind"] == "metrics":
        # The lock must survive if the process restarts in a new interpreter.
        os.set_inheritable(lock.descriptor, True)
    spec = {**request["spec"], "plain_sockets": tuple(sockets)}
    with closing(claim) if claim else nullcontext():
        entry_points[request["kind"]](spec, Path(request["log"]), claim.core if claim else None)
    return 0


def _redirect_output(log: Path) -> None:
    descriptor = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    os.dup2(descriptor, 1)
    os.dup2(descriptor, 2)
    os.close(descriptor)


def _disable_core_dumps() -> None:
    """Disable core dumps. A process counts as alive until its dump is written, so a dump of several gigabytes
    would delay the replacement process.

    The limit is one byte, because 0 only prevents dumps to files, not dumps piped to a handler program.
    """
    _, hard = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (0 if hard == 0 else 1, hard))


def _describe(kind: str, spec: Mapping[str, Any]) -> str:
    """Return a process's role and ports. The proxy and the metrics process add their ports themselves."""
    if kind == "node":
        plain_port = f" for port {spec['plain_port']}" if spec["plain_port"] else ""
        return f"node {spec['port']}{plain_port}"
    return f"bus {spec['bus_port']}" if kind == "bus" and spec["bus_port"] else kind


def _exec_relay(spec: dict[str, Any], descriptors: list[int]) -> NoReturn:
    """Exec the relay, which inherits the lock on its pid record and the plain port sockets."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as control:
        control.setblocking(False)
        bind_privately(control, Path(spec["control"]))
        for descriptor in (control.fileno(), *descriptors):
            os.set_inheritable(descriptor, True)
        numbers = [str(descriptor) for descriptor in (control.fileno(), *descriptors[1:])]
        os.execv(spec["program"], ["pycluster-relay", *numbers])
