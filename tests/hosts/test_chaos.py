"""`pycluster chaos --hosts` creates a multi-host cluster, injects faults, checks the results and cleans
up.
"""

import os
import shutil
import signal
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest
from support.command_line import pycluster
from support.waiting import wait_until

from pycluster.chaos.namespaces import Lan

UNPRIVILEGED = ("setpriv", "--bounding-set=-sys_admin") if os.geteuid() == 0 else ()


@pytest.fixture
def place() -> Iterator[Path]:
    """A temporary folder whose path is short enough for Unix sockets."""
    with tempfile.TemporaryDirectory() as folder:
        yield Path(folder)


def _start(place: Path, *words: str, before: tuple[str, ...] = ()) -> subprocess.Popen[str]:
    """Start a chaos run that keeps its temporary files in the given folder."""
    return subprocess.Popen(
        [*before, *pycluster(), "chaos", "--hosts", "3", *words],
        env={**os.environ, "TMPDIR": str(place)},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def _is_used(place: Path) -> bool:
    """Return whether the folder contains files, or any process has it in its command line."""
    lines = (process.info["cmdline"] or () for process in psutil.process_iter(["cmdline"]))
    return any(place.iterdir()) or any(str(place) in word for line in lines for word in line)


def test_no_confirmed_write_is_lost_with_clients_on_both_sides_of_a_cut(lan: Lan, place: Path) -> None:
    told, problem = _start(place, "--scenario", "clients_on_both_sides").communicate()
    assert problem == ""
    assert "others lead in its place" in told
    assert "0 keys have lost a confirmed write, 0 histories are not linearizable" in told
    assert not _is_used(place)


def test_plain_and_memcached_ports_show_no_unacknowledged_write(lan: Lan, place: Path) -> None:
    output, errors = _start(place, "--scenario", "dirty_read_at_plain_port").communicate()
    assert errors == "", output
    assert "read during an unacknowledged SET" in output
    assert all(f" at {kind} ports" in output for kind in ("cluster", "plain", "memcached"))


def test_a_run_that_is_ended_early_leaves_nothing_behind(lan: Lan, place: Path) -> None:
    with _start(place) as run:
        assert run.stdout is not None
        assert run.stdout.readline().startswith("seed")
        wait_until(lambda: any(place.glob("*/1")), "the first host starts")
        run.send_signal(signal.SIGTERM)
        assert run.communicate()[1].strip() == ""
    assert run.returncode == 130
    assert not _is_used(place)


def test_who_may_not_make_networks_is_told_so_in_one_line(place: Path) -> None:
    if UNPRIVILEGED and shutil.which(UNPRIVILEGED[0]) is None:
        pytest.skip("nothing takes root's rights away")
    with _start(place, before=UNPRIVILEGED) as run:
        problem = run.communicate()[1]
    assert problem.startswith("pycluster: several hosts need networks of their own, and these need root")
    assert problem.count("\n") == 1
    assert run.returncode == 1
    assert not _is_used(place)
