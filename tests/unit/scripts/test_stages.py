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
SECOND_TIER = "cargo-fmt clippy fuzz-check docs mypy released cargo-test pytest"


@pytest.fixture(autouse=True)
def _fake_tools(builder: Callable[..., None], checkout: Path, archive: Path) -> None:
    builder("")
    (checkout / "CHANGELOG.md").write_text("## 0.3.0 (unreleased)\n## 0.2.0 (b2)\n## 0.1.0 (a1)\n")
    for commit in ("a1", "b2"):
        (archive / commit).mkdir(parents=True)
        (archive / commit / "surface.json").touch()


@pytest.fixture
def archive(checkout: Path) -> Path:
    return checkout.parent / "shared" / "released"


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
        ("ruff,pytest", [".", TOOLS]),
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
    for stage in ("ruff", "docs"):
        run("test", "--only", stage)
    (checkout / "Cargo.lock").touch()
    assert run("test", "--only", "ruff,clippy,cargo-test").returncode == 0
    assert _installs(checkout) == [TOOLS, PROJECT]


@pytest.mark.parametrize(
    ("args", "tier", "expected"),
    [
        ("", "1", "ruff ruff-format mypy pytest"),
        ("--tier 2", "2", SECOND_TIER),
        ("--tier both", "both", None),
        ("--tier both --tier 2", "2", SECOND_TIER),
        ("--all", "both", None),
        ("--quick", "both", None),
        ("--only pytest -- tests/hosts/test_tls.py", "both", "pytest"),
    ],
)
def test_options_select_tier_and_stages(run: Run, args: str, tier: str, expected: str | None) -> None:
    result = run("test", *args.split())
    assert result.returncode == 0, result.stderr
    assert re.findall(r"--tier=(\w+)", result.stdout) == [tier]
    stages = (expected or run("test", "--list").stdout).split()
    assert re.findall(r"^(\S+) +\d+ s  ok$", result.stderr, re.MULTILINE) == stages


def test_every_stage_is_in_a_tier(run: Run) -> None:
    output = run("test").stderr + run("test", "--tier", "2").stderr
    assert set(re.findall(r"(\S+) +\d+ s  ok", output)) == set(run("test", "--list").stdout.split())


@pytest.mark.parametrize("count", [2, 3])
def test_each_check_runs_in_one_part_and_the_tests_run_in_every_part(run: Run, count: int) -> None:
    stages = []
    for part in range(1, count + 1):
        result = run("test", "--all", "--part", f"{part}/{count}")
        assert f"--part={part}/{count} " in result.stdout
        assert f"shard-tests', '{part}', '{count}']" in result.stdout
        stages += re.findall(r"(\S+) +\d+ s  ok", result.stderr)
    expected = [*run("test", "--list").stdout.split(), *["cargo-test", "pytest"] * (count - 1)]
    assert sorted(stages) == sorted(expected)


@pytest.mark.parametrize(
    "args", ["--part", "--part 0/2", "--part 3/2", "--part 1", "--seed", "--seed -1", "--seed x"]
)
def test_invalid_part_or_seed_is_rejected(run: Run, args: str) -> None:
    result = run("test", *args.split())
    assert result.returncode == 2
    assert result.stderr.startswith(f"pycluster: {args.split()[0]} must be ")


def test_seed_reaches_the_tests_of_both_languages(run: Run, program: Callable[..., Path]) -> None:
    program("cargo", 'echo "seeds: $PROPTEST_RNG_SEED $PYCLUSTER_TEST_SEED"')
    output = run("test", "--seed", "77", "--only", "cargo-test,pytest").stdout
    assert "seeds: 77 77" in output
    assert "--hypothesis-seed=77 " in output


@pytest.mark.parametrize(("args", "commits"), [("", ["b2"]), ("--all", ["a1", "b2"])])
def test_names_of_every_release_and_data_of_the_latest_or_of_all_are_checked(
    run: Run, args: str, commits: list[str]
) -> None:
    surfaces, data = run("test", "--only", "released", *args.split()).stdout.split("data.py")
    assert re.findall(r"(\w+)/surface.json", surfaces) == ["a1", "b2"]
    assert [Path(each).name for each in data.split()] == commits


def test_missing_archive_of_releases_is_not_reported_as_ok(run: Run) -> None:
    result = run("test", "--only", "released", PYCLUSTER_RELEASES="elsewhere")
    assert re.findall(r"^released +\d+ s  (.*)", result.stderr, re.MULTILINE) == ["not run"]


def test_default_reuses_the_quick_start_build_and_reports_what_it_left_out(checkout: Path, run: Run) -> None:
    run("pycluster", "up")
    result = run("test")
    assert _installs(checkout) == [".", TOOLS]
    assert (checkout / TOOLS).read_text() == "ran scripts/lib/requirements.py test\n"
    assert "cargo" not in result.stdout + result.stderr
    assert "micromamba" not in result.stderr
    assert "scripts/test --tier 2" in result.stderr.splitlines()[-2]


def test_generate_rejects_an_unknown_target_before_it_builds(checkout: Path, run: Run) -> None:
    result = run("generate", "settings", "setings")
    assert (result.returncode, _installs(checkout)) == (2, [])
    assert "unknown target setings" in result.stderr


def test_timeout_of_a_lint_includes_its_wait_for_the_rust_tests(
    run: Run, program: Callable[..., Path]
) -> None:
    program("timeout", '[[ "$1" != --foreground ]] || shift; echo "limit of $4: $2"')

    def limits_s(stages: str) -> dict[str, int]:
        result = run("test", "--only", stages)
        found = re.findall(r"limit of (\w+): (\d+)", result.stdout + result.stderr)
        return {command: int(limit) for command, limit in found}

    limits = limits_s("cargo-fmt,cargo-test")
    assert limits_s("cargo-fmt")["fmt"] < limits["test"] < limits["fmt"]


def test_unknown_tier_is_rejected(run: Run) -> None:
    result = run("test", "--tier", "3")
    assert (result.returncode, result.stderr) == (2, "pycluster: --tier must be 1, 2 or both\n")


@pytest.mark.parametrize("stage", ["cargo-test", "clippy"])
def test_named_package_replaces_the_workspace(run: Run, stage: str) -> None:
    assert "--workspace" in run("test", "--only", stage).stdout
    output = run("test", "--only", stage, "--", "-p", "pycluster-json").stdout
    assert "-p pycluster-json" in output
    assert "--workspace" not in output


@pytest.mark.parametrize("stage", ["clippy", "fuzz-check"])
def test_lints_are_errors(run: Run, stage: str) -> None:
    assert "-- --deny=warnings\n" in run("test", "--only", stage).stdout


def test_tools_include_nested_extras_but_not_the_project(checkout: Path) -> None:
    output = subprocess.check_output(
        [sys.executable, checkout / "scripts/lib/requirements.py", "dev"], text=True
    )
    names = set(re.findall(r"^[\w.-]+", output, re.MULTILINE))
    assert {"trio", "msgpack", "ruff", "mypy"} <= names
    assert "pycluster" not in names
