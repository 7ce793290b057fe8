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
def temp_dir() -> Iterator[Path]:
    """A temporary folder whose path is short enough for Unix sockets."""
    with tempfile.TemporaryDirectory() as folder:
        yield Path(folder)


def _start(temp_dir: Path, *args: str, command_prefix: tuple[str, ...] = ()) -> subprocess.Popen[str]:
    """Start a chaos run that keeps its temporary files in the given folder."""
    return subprocess.Popen(
        [*command_prefix, *pycluster(), "chaos", "--hosts", "3", *args],
        env={**os.environ, "TMPDIR": str(temp_dir)},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def _has_leftovers(temp_dir: Path) -> bool:
    """Return whether the folder contains files, or any process has it in its command line."""
    lines = (process.info["cmdline"] or () for process in psutil.process_iter(["cmdline"]))
    return any(temp_dir.iterdir()) or any(str(temp_dir) in word for line in lines for word in line)


@pytest.mark.extended("test_writes_resume_on_other_hosts_when_a_host_is_lost[_cut_off] in test_lost_hosts.py")
def test_partition_with_clients_on_both_sides_loses_no_acknowledged_write(lan: Lan, temp_dir: Path) -> None:
    output, errors = _start(temp_dir, "--scenario", "clients_on_both_sides").communicate()
    assert errors == ""
    assert "failover complete" in output
    assert "0 keys lost an acknowledged write, 0 histories are not linearizable" in output
    assert not _has_leftovers(temp_dir)


@pytest.mark.extended
def test_plain_and_memcached_ports_never_expose_unacknowledged_writes(lan: Lan, temp_dir: Path) -> None:
    output, errors = _start(temp_dir, "--scenario", "dirty_read_at_plain_port").communicate()
    assert errors == "", output
    assert "read during an unacknowledged SET" in output
    assert all(f" at {kind} ports" in output for kind in ("cluster", "plain", "memcached"))


@pytest.mark.extended
def test_interrupted_run_leaves_no_files_or_processes(lan: Lan, temp_dir: Path) -> None:
    with _start(temp_dir) as run:
        assert run.stdout is not None
        assert run.stdout.readline().startswith("seed")
        wait_until(lambda: any(temp_dir.glob("*/1")), "the first host's startup")
        run.send_signal(signal.SIGTERM)
        assert run.communicate()[1].strip() == ""
    assert run.returncode == 130
    assert not _has_leftovers(temp_dir)


def test_missing_namespace_privileges_give_a_one_line_error(temp_dir: Path) -> None:
    if UNPRIVILEGED and shutil.which(UNPRIVILEGED[0]) is None:
        pytest.skip("setpriv is needed to drop root's privileges")
    with _start(temp_dir, command_prefix=UNPRIVILEGED) as run:
        errors = run.communicate()[1]
    assert errors.startswith("pycluster: a multi-host cluster needs network namespaces, which require root")
    assert errors.count("\n") == 1
    assert run.returncode == 1
    assert not _has_leftovers(temp_dir)
