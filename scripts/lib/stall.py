"""Run a command while pausing its processes at random, to expose tests that depend on timing.

A loaded machine delays processes too, but so rarely that a flaky test fails once in many runs. The pauses use
the cgroup v2 freezer, because SIGSTOP is visible to a parent process and would disturb tests that send it.
"""

import math
import os
import random
import signal
import subprocess
import sys
import threading
import time
from contextlib import suppress
from pathlib import Path

import click

GROUP_COUNT = 24
"""Each process is assigned to one of this many cgroups, which are paused independently."""

TICK_S = 0.01
PAUSE_MIN_S = 0.02


class Group:
    """A cgroup that alternates between running and being paused."""

    def __init__(self, path: Path) -> None:
        path.mkdir()
        self.path = path
        self.is_paused = False
        self.change_at_s = 0.0

    def pids(self) -> set[int]:
        """Return the processes in the group."""
        return set(map(int, (self.path / "cgroup.procs").read_text().split()))

    def add(self, pid: int) -> None:
        """Move a process into the group, unless it has exited."""
        with suppress(ProcessLookupError):
            (self.path / "cgroup.procs").write_text(str(pid))

    def set_paused(self, is_paused: bool) -> None:
        """Pause or resume all processes in the group."""
        (self.path / "cgroup.freeze").write_text(str(int(is_paused)))
        self.is_paused = is_paused


def _own_cgroup() -> Path:
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    roots = [Path(mount[1]) for mount in mounts if mount[2] == "cgroup2"]
    own = [line[4:] for line in Path("/proc/self/cgroup").read_text().splitlines() if line.startswith("0::/")]
    if not roots or not own or not os.access(roots[0] / own[0], os.W_OK):
        raise click.ClickException("a writable cgroup v2 hierarchy is required; run this as root")
    return roots[0] / own[0]


def _distribute_until_exit(process: subprocess.Popen[bytes], groups: list[Group]) -> None:
    """Move each new process out of its parent's group. A move can block for long, so this needs a thread."""
    known: set[int] = set()
    while process.returncode is None:
        present = set[int]().union(*(group.pids() for group in groups))
        for pid in present - known:
            random.choice(groups).add(pid)
        known = present
        time.sleep(5 * TICK_S)


def _pause_until_exit(
    process: subprocess.Popen[bytes], groups: list[Group], pause_max_s: float, share: float
) -> None:
    pause_mean_s = (pause_max_s - PAUSE_MIN_S) / math.log(pause_max_s / PAUSE_MIN_S)
    while process.poll() is None:
        now_s = time.monotonic()
        for group in groups:
            if now_s < group.change_at_s:
                continue
            group.set_paused(not group.is_paused)
            if group.is_paused:
                group.change_at_s = now_s + PAUSE_MIN_S * (pause_max_s / PAUSE_MIN_S) ** random.random()
            else:
                group.change_at_s = now_s + random.expovariate(share / (1 - share) / pause_mean_s)
        time.sleep(TICK_S)


def _remove(parent: Path, groups: list[Group]) -> None:
    for group in groups:
        group.set_paused(False)
        while pids := group.pids():
            for pid in pids:
                with suppress(ProcessLookupError):
                    (parent.parent / "cgroup.procs").write_text(str(pid))
        group.path.rmdir()
    parent.rmdir()


@click.command(context_settings={"allow_interspersed_args": False}, help=__doc__)
@click.option(
    "--pause-ms", type=click.IntRange(30), default=300, show_default=True, help="The longest pause."
)
@click.option(
    "--share",
    type=click.FloatRange(0.01, 0.9),
    default=0.15,
    show_default=True,
    help="The share of the time for which each process is paused.",
)
@click.argument("command", nargs=-1, required=True)
def main(pause_ms: int, share: float, command: tuple[str, ...]) -> None:
    """Exit with the status of the command."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    parent = _own_cgroup() / f"pycluster-stall-{os.getpid()}"
    parent.mkdir()
    groups = [Group(parent / str(number)) for number in range(GROUP_COUNT)]
    process = subprocess.Popen(command, preexec_fn=lambda: groups[0].add(os.getpid()))
    distributor = threading.Thread(target=_distribute_until_exit, args=(process, groups))
    distributor.start()
    try:
        _pause_until_exit(process, groups, pause_ms / 1_000, share)
    finally:
        for group in groups:
            group.set_paused(False)
        process.send_signal(signal.SIGINT)
        process.wait()
        distributor.join()
        _remove(parent, groups)
    sys.exit(process.returncode)


if __name__ == "__main__":
    main()
