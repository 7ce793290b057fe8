"""Builds by the launcher scripts: when they run, their progress output and their error messages."""

import fcntl
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
from click.testing import CliRunner

from pycluster.cli.commands import bench as bench_cli
from pycluster.cli.main import COMMANDS

Run = Callable[..., subprocess.CompletedProcess[str]]

# Abridged output of pip and cargo.
SUCCESS = """
Collecting trio>=0.27 (from pycluster==0.1.0)
  Running command Building editable for pycluster (pyproject.toml)
     Compiling libc v0.2.186
       Running `rustc --crate-name libc`
     Compiling pycluster-engine v0.1.0 (/checkout/crates/engine)
Successfully installed pycluster-0.1.0
"""
FAILURE = """
     Compiling pycluster-engine v0.1.0 (/checkout/crates/engine)
  error[E0425]: cannot find value `nothing` in this scope
    --> crates/engine/src/lib.rs:3:5
     |

  For more information about this error, try `rustc --explain E0425`.
  error: could not compile `pycluster-engine` (lib) due to 1 previous error
  error: `cargo rustc --lib` failed with code 101
  error: subprocess-exited-with-error
  note: This error originates from a subprocess, and is likely not a problem with pip.
  ERROR: Failed building editable for pycluster
ERROR: Could not build wheels for pycluster, which is required to install pyproject.toml-based projects
"""


def test_build_prints_log_path_and_progress_and_runs_only_once(
    checkout: Path, run: Run, builder: Callable[..., None]
) -> None:
    builder(SUCCESS)
    result = run("pycluster", "up")
    assert result.returncode == 0, result.stderr
    assert result.stdout == "ran -m pycluster.supervisor up\n"
    log = checkout / "build" / "install.log"
    lines = result.stderr.splitlines()
    assert lines[1] == f"pycluster: the build's log is {log}"
    # The later steps follow too soon to get a line.
    assert [line.partition(" s, ")[2] for line in lines[2:-1]] == ["collecting trio"]
    assert lines[-1].startswith("pycluster: built in ")
    assert "Running `rustc" in log.read_text()
    assert run("pycluster", "up").stderr == ""


def test_progress_includes_the_share_of_the_build(run: Run, builder: Callable[..., None]) -> None:
    builder("   Compiling pycluster-engine v0.1.0\n")
    assert re.search(r" s, about [5-9]\d %, compiling pycluster-engine\n", run("pycluster", "up").stderr)


def test_failed_build_output_ends_with_the_cause(
    checkout: Path, run: Run, builder: Callable[..., None]
) -> None:
    builder(FAILURE, status=1)
    result = run("pycluster", "up")
    assert result.returncode == 2
    assert result.stdout == ""
    lines = result.stderr.splitlines()
    assert lines[-1] == (
        "pycluster: the build failed: error[E0425]: cannot find value `nothing` in this scope"
        f" (all of its output is in {checkout}/build/install.log)"
    )
    assert lines[-4:-1] == FAILURE.splitlines()[2:5]
    builder(SUCCESS)
    assert "pycluster: built in" in run("pycluster", "up").stderr


def test_install_error_omits_list_of_available_versions(run: Run, builder: Callable[..., None]) -> None:
    builder("ERROR: Could not find trio>=99 (from versions: 0.1, 0.2)\nERROR: No matching distribution\n", 1)
    last = run("pycluster", "up").stderr.splitlines()[-1]
    assert last.startswith("pycluster: the build failed: Could not find trio>=99 (all of")


def test_failed_build_keeps_test_dependencies_for_next_build(
    checkout: Path, run: Run, builder: Callable[..., None]
) -> None:
    builder(SUCCESS)
    run("test", "--only", "pytest", "--tier", "2")
    (checkout / "Cargo.toml").write_text((checkout / "Cargo.toml").read_text() + "\n")
    builder(FAILURE, status=1)
    assert run("pycluster", "up").returncode == 2
    builder(SUCCESS)
    assert "with test dependencies" in run("pycluster", "up").stderr


def test_load_generator_is_built_on_first_use_and_then_kept_up_to_date(
    checkout: Path, run: Run, builder: Callable[..., None]
) -> None:
    builder(SUCCESS)
    for command in ("up", "bench", "bench", "up"):
        run("pycluster", command)
    (checkout / "Cargo.toml").write_text((checkout / "Cargo.toml").read_text() + "\n")
    run("pycluster", "up")
    run("test", "--only", "pytest", "--tier", "2")
    run("pycluster", "bench")
    installs = (checkout / "installs").read_text().splitlines()
    assert installs == [". skip=1", "--inplace skip=", "--inplace skip=", ".[dev] skip="]


def test_changed_rust_sources_are_built_without_pip_even_after_a_compile_error(
    checkout: Path, run: Run, builder: Callable[..., None]
) -> None:
    builder(SUCCESS)
    run("pycluster", "up")
    (checkout / "Cargo.lock").touch()
    builder(FAILURE, status=1)
    assert "cannot find value `nothing`" in run("pycluster", "up").stderr
    builder(SUCCESS)
    assert run("pycluster", "up").returncode == 0
    assert (checkout / "installs").read_text().splitlines() == [". skip=1", *["--inplace skip=1"] * 2]


@pytest.mark.parametrize(
    "changed", ["pyproject.toml", "setup.py", "scripts/constraints.txt", "new_package/__init__.py"]
)
def test_changed_packaging_is_installed_with_pip_until_that_succeeds(
    checkout: Path, run: Run, builder: Callable[..., None], changed: str
) -> None:
    builder(SUCCESS)
    run("pycluster", "up")
    (checkout / changed).parent.mkdir(exist_ok=True)
    (checkout / changed).write_text("")
    builder(FAILURE, status=1)
    assert run("pycluster", "up").returncode == 2
    builder(SUCCESS)
    assert run("pycluster", "up").returncode == 0
    assert (checkout / "installs").read_text().splitlines() == [". skip=1"] * 3


def test_changed_rust_file_is_rebuilt_with_busybox(
    checkout: Path, tools: Path, run: Run, builder: Callable[..., None]
) -> None:
    if (busybox := shutil.which("busybox")) is None:
        pytest.skip("BusyBox is not installed")
    for name in ("find", "stat"):
        (tools / name).unlink()
        (tools / name).symlink_to(busybox)
    builder(SUCCESS)
    for text in ("", "mod new;"):
        (checkout / "crates" / "lib.rs").write_text(text)
        assert "built in" in run("pycluster", "up").stderr
        assert run("pycluster", "up").stderr == ""


def test_failure_to_list_the_sources_is_an_error(tools: Path, run: Run, builder: Callable[..., None]) -> None:
    builder(SUCCESS)
    (tools / "stat").unlink()
    result = run("pycluster", "up")
    assert result.returncode == 2
    assert "cannot list the build's inputs" in result.stderr


def test_bench_command_builds_a_missing_load_generator_without_the_launcher(
    checkout: Path, tools: Path, builder: Callable[..., None], monkeypatch: pytest.MonkeyPatch
) -> None:
    builder(FAILURE, status=1)
    monkeypatch.setenv("PATH", str(tools))
    assert (bench_cli.CHECKOUT / "scripts" / "lib" / "venv.sh").exists()
    monkeypatch.setattr(bench_cli, "CHECKOUT", checkout)
    monkeypatch.setitem(sys.modules, "pycluster.bench._loadgen", None)
    assert CliRunner().invoke(bench_cli.bench, ["127.0.0.1:1"]).exit_code == 2
    assert (checkout / "installs").read_text() == ". skip=\n"


# Whether each command runs the engine from the current sources, and so must rebuild an outdated engine first.
USES_ENGINE = {
    "up": True,
    "down": False,
    "status": False,
    "cli": False,
    "doctor": False,
    "restart": False,
    "add-node": False,
    "remove-node": False,
    "remove-host": False,
    "move-slots": False,
    "rebalance": False,
    "config": False,
    "acl": False,
    "recover": False,
    "witness": False,
    "history": False,
    "logs": False,
    "top": False,
    "hotkeys": False,
    "usage": False,
    "backup": False,
    "restore": False,
    "node": True,
    "import": True,
    "follow": False,
    "check": True,
    "bench": True,
    "chaos": False,
    "systemd": False,
    "completion": False,
}


def test_every_command_declares_whether_it_needs_the_engine() -> None:
    assert COMMANDS.keys() == USES_ENGINE.keys()


@pytest.mark.parametrize("command", [*USES_ENGINE, "--help", "stauts"])
def test_only_commands_that_use_the_engine_trigger_rebuild(
    checkout: Path, run: Run, builder: Callable[..., None], command: str
) -> None:
    builder(SUCCESS)
    run("pycluster", "up")
    (checkout / "Cargo.toml").write_text((checkout / "Cargo.toml").read_text() + "\n")
    result = run("pycluster", command)
    assert result.returncode == 0
    assert ("built in" in result.stderr) == USES_ENGINE.get(command, False)


def test_rolling_restart_rebuilds_an_outdated_engine(
    checkout: Path, run: Run, builder: Callable[..., None]
) -> None:
    builder(SUCCESS)
    run("pycluster", "up")
    (checkout / "Cargo.toml").write_text((checkout / "Cargo.toml").read_text() + "\n")
    assert "built in" in run("pycluster", "restart", "--dir", "data", "--rolling").stderr


@pytest.mark.parametrize("args", [("--dir", "data"), ("--dir=data",)])
def test_up_on_running_cluster_skips_rebuild(
    checkout: Path, tmp_path: Path, run: Run, builder: Callable[..., None], args: tuple[str, ...]
) -> None:
    builder(SUCCESS)
    run("pycluster", "up")
    (checkout / "Cargo.toml").write_text((checkout / "Cargo.toml").read_text() + "\n")
    lock = tmp_path / "data" / "supervisor.lock"
    lock.parent.mkdir()
    with lock.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        assert "built in" not in run("pycluster", "up", *args).stderr
    assert "built in" in run("pycluster", "up", *args).stderr


def _start_up(checkout: Path, tools: Path) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [checkout / "scripts" / "pycluster", "up"],
        env={"PATH": str(tools), "HOME": str(tools.parent)},
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )


def test_waiting_for_concurrent_build_prints_notice(
    checkout: Path, tools: Path, builder: Callable[..., None]
) -> None:
    builder(SUCCESS)
    descriptor = os.open(checkout, os.O_RDONLY)
    fcntl.flock(descriptor, fcntl.LOCK_EX)
    with _start_up(checkout, tools) as waiting:
        assert waiting.stderr is not None
        assert waiting.stderr.readline().startswith("pycluster: waiting for a build that is running already")
        os.close(descriptor)
        assert "built in" in waiting.stderr.read()
    assert waiting.returncode == 0


def test_interrupted_build_exits_130_and_is_not_reported_as_failure(
    checkout: Path, tools: Path, builder: Callable[..., None], program: Callable[..., Path]
) -> None:
    builder(SUCCESS)
    # Like pip, catch SIGINT and exit with an ordinary error status.
    pip = f"trap 'exit 1' INT; echo '  Compiling libc v1'; {shutil.which('sleep')} 30"
    program(checkout / "python", pip)
    with _start_up(checkout, tools) as building:
        assert building.stderr is not None
        while "compiling libc" not in building.stderr.readline():
            assert building.poll() is None
        os.killpg(building.pid, signal.SIGINT)
        assert building.stderr.read().startswith("pycluster: the build was interrupted")
    assert building.returncode == 130


def test_environment_of_an_older_python_is_replaced_and_keeps_the_packages_of_running_processes(
    checkout: Path, run: Run, builder: Callable[..., None], program: Callable[..., Path]
) -> None:
    builder(SUCCESS)
    # This interpreter has pip, but fails the check of its version.
    program(checkout / ".venv/bin/python", '[[ "$1" != -c ]] && echo old')
    (packages := checkout / ".venv/lib/python3.11/site-packages").mkdir(parents=True)
    result = run("pycluster", "restart", "--rolling")
    assert result.stdout == "ran -m pycluster.supervisor restart --rolling\n"
    assert ".venv has an older Python and is replaced" in result.stderr
    assert packages.exists()
