"""When a build tool is missing, the launcher scripts print one line naming what to install."""

import os
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from subprocess import CompletedProcess

import pytest

Run = Callable[..., CompletedProcess[str]]


@pytest.mark.parametrize("script", ["pycluster", "test", "bench"])
@pytest.mark.parametrize(
    ("present", "message"),
    [
        ((), "Python 3.15 or later is needed: install it, for example with `uv python install 3.15`"),
        (("python3",), "a Rust toolchain is missing: install it from https://rustup.rs"),
        (("python3", "cargo", "rustc"), "a C compiler is missing"),
    ],
)
def test_missing_tool_is_reported_in_one_line(
    checkout: Path,
    tools: Path,
    run: Run,
    program: Callable[..., Path],
    script: str,
    present: tuple[str, ...],
    message: str,
) -> None:
    for name in present:
        if name == "python3":
            (tools / name).symlink_to(os.path.realpath(sys.executable))
        else:
            program(name, "echo rustc 1.100.0")
    result = run(script)
    assert result.returncode == 2
    assert result.stderr.startswith(f"pycluster: {message}")
    assert len(result.stderr.splitlines()) == 1
    assert not (checkout / ".venv").exists()


@pytest.mark.parametrize(
    ("version", "message"),
    [
        ("echo 'rustc 1.99.0'", "Rust 1.100 or later is needed, and this is 1.99: "),
        ("echo 'error: no default toolchain'; exit 1", "rustc does not run: error: no default toolchain"),
    ],
)
def test_old_or_broken_rustc_is_reported_before_build(
    tools: Path, run: Run, program: Callable[..., Path], version: str, message: str
) -> None:
    (tools / "python3").symlink_to(os.path.realpath(sys.executable))
    program("cargo", "exit 1")
    program("rustc", version)
    result = run("pycluster", "up")
    assert result.returncode == 2
    assert result.stderr.startswith(f"pycluster: {message}")
    assert len(result.stderr.splitlines()) == 1


def test_help_and_unknown_command_need_no_build(checkout: Path, run: Run) -> None:
    commands = checkout / "cli" / "main.py"
    commands.parent.mkdir()
    commands.write_text((Path(__file__).parents[3] / "cli" / "main.py").read_text())
    help_result = run("pycluster", "--help")
    assert help_result.returncode == 0
    assert "add-node" in help_result.stdout
    typo_result = run("pycluster", "pu")
    assert typo_result.returncode == 2
    assert typo_result.stderr.startswith("pycluster: unknown command 'pu'; valid commands are up down")


def test_unknown_build_profile_is_rejected(run: Run) -> None:
    result = run("pycluster", PYCLUSTER_BUILD="fast")
    assert result.returncode == 2
    assert result.stderr == "pycluster: PYCLUSTER_BUILD must be 'quick', 'unoptimised' or unset, not fast\n"


@pytest.mark.parametrize(
    ("rustc", "message"),
    [
        (None, "Rust 1.100 or later, which was not found on PATH: install it from https://rustup.rs"),
        (
            "echo 'rustc 1.63.0 (4b91a6ea7 2022-08-08)'",
            "Rust 1.100 or later, but {rustc} is version 1.63: see https://rustup.rs",
        ),
        ("exit 1", "Rust 1.100 or later, but {rustc} failed to run: see https://rustup.rs"),
        ("echo rustc 1.100.0", "a C compiler: install one (Debian: apt install gcc libc6-dev)"),
    ],
)
def test_setup_py_reports_missing_tool_in_one_line(
    checkout: Path, tools: Path, program: Callable[..., Path], rustc: str | None, message: str
) -> None:
    if rustc is not None:
        program("cargo", "exit 1")
        program("rustc", rustc)
    result = subprocess.run(
        [sys.executable, "setup.py", "bdist_wheel"],
        cwd=checkout,
        env={"PATH": str(tools)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 1
    assert result.stdout == ""
    assert result.stderr.startswith("pycluster: there is no wheel for this platform (")
    assert result.stderr.endswith(
        f"), and building from source requires {message.format(rustc=tools / 'rustc')}\n"
    )
