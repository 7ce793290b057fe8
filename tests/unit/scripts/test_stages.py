"""`scripts/test`: the stages and tiers that its options select, and the builds that they need."""

import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

Run = Callable[..., subprocess.CompletedProcess[str]]

TOOLS = "build/requirements.txt"
PROJECT = ".[dev]"


@pytest.fixture(autouse=True)
def _fake_tools(builder: Callable[..., None]) -> None:
    builder("")


def _installs(checkout: Path) -> list[str]:
    record = checkout / "installs"
    return [line.split()[0] for line in record.read_text().splitlines()] if record.exists() else []


@pytest.mark.parametrize(
    ("stages", "installs"),
    [
        ("cargo-fmt,fuzz-check,cargo-test", []),
        ("clippy", [TOOLS]),
        ("ruff,ruff-format,mypy", [TOOLS]),
        ("docs", [PROJECT]),
        ("ruff,pytest", [PROJECT]),
    ],
)
def test_stages_build_only_what_they_need_and_only_once(
    checkout: Path, run: Run, stages: str, installs: list[str]
) -> None:
    for _ in range(2):
        result = run("test", "--only", stages)
        assert result.returncode == 0, result.stderr
        assert _installs(checkout) == installs


def test_lints_do_not_rebuild_an_outdated_engine(checkout: Path, run: Run) -> None:
    for stage in ("ruff", "pytest"):
        run("test", "--only", stage)
    (checkout / "Cargo.lock").touch()
    assert run("test", "--only", "ruff,clippy,cargo-test").returncode == 0
    assert _installs(checkout) == [TOOLS, PROJECT]


@pytest.mark.parametrize(
    ("args", "tier", "runs_every_stage"),
    [
        ("", "1", True),
        ("--tier 2", "2", False),
        ("--tier both", "both", True),
        ("--tier both --tier 2", "2", False),
        ("--all", "both", True),
        ("--only pytest -- tests/hosts/test_tls.py", "both", False),
    ],
)
def test_options_select_tier_and_stages(run: Run, args: str, tier: str, runs_every_stage: bool) -> None:
    result = run("test", *args.split())
    assert result.returncode == 0, result.stderr
    assert re.findall(r"--tier=(\w+)", result.stdout) == [tier]
    stages = run("test", "--list").stdout.split() if runs_every_stage else ["pytest"]
    assert re.findall(r"^(\S+) +\d+ s  ok$", result.stderr, re.MULTILINE) == stages


def test_unknown_tier_is_rejected(run: Run) -> None:
    result = run("test", "--tier", "3")
    assert (result.returncode, result.stderr) == (2, "pycluster: --tier must be 1, 2 or both\n")


@pytest.mark.parametrize("stage", ["cargo-test", "clippy"])
def test_named_package_replaces_the_workspace(run: Run, stage: str) -> None:
    assert "--workspace" in run("test", "--only", stage).stdout
    output = run("test", "--only", stage, "--", "-p", "pycluster-json").stdout
    assert "-p pycluster-json" in output
    assert "--workspace" not in output


def test_tools_include_nested_extras_but_not_the_project(checkout: Path) -> None:
    output = subprocess.check_output(
        [sys.executable, checkout / "scripts/lib/requirements.py", "dev"], text=True
    )
    names = set(re.findall(r"^[\w.-]+", output, re.MULTILINE))
    assert {"trio", "msgpack", "ruff", "mypy"} <= names
    assert "pycluster" not in names
