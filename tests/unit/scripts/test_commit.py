"""Building other commits for comparison with the current checkout."""

import shutil
import subprocess
from pathlib import Path

import pytest

CHECKOUT = Path(__file__).resolve().parents[3]
BUILD = 'cd "$root/scripts/lib"; source venv.sh; source commit.sh; build_commit "$@"; echo "$commit_root"'
VENV = 'fail() { echo "$*" >&2; exit 2; }\nensure_venv() { echo built >>"$root/builds"; }\n'


def git(folder: Path, *args: str) -> str:
    author = ("-c", "user.name=test", "-c", "user.email=test@example.org")
    result = subprocess.run(["git", *author, *args], cwd=folder, capture_output=True, text=True, check=True)
    return result.stdout.strip()


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A git repository whose fake build appends a line to a file."""
    root = tmp_path / "checkout"
    (root / "scripts" / "lib").mkdir(parents=True)
    (root / "scripts" / "lib" / "venv.sh").write_text(VENV)
    shutil.copy(CHECKOUT / "scripts" / "lib" / "commit.sh", root / "scripts" / "lib")
    git(tmp_path, "init", "--quiet", str(root))
    for subject in ("first", "second"):
        git(root, "add", "--all")
        git(root, "commit", "--quiet", "--allow-empty", f"--message={subject}")
    return root


def build(root: Path, *arguments: str, **variables: str) -> subprocess.CompletedProcess[str]:
    args = ["bash", "-c", BUILD, "bash", *arguments]
    return subprocess.run(
        args, env={"PATH": "/usr/bin:/bin", "root": str(root), **variables}, capture_output=True, text=True
    )


def test_each_commit_has_one_build_directory_across_worktrees(checkout: Path) -> None:
    before = git(checkout, "rev-parse", "HEAD~1")
    build_dir = checkout / "build" / "commits" / before
    assert build(checkout, "HEAD~1").stdout.strip() == str(build_dir)
    assert git(build_dir, "rev-parse", "HEAD") == before
    other = checkout.parent / "other"
    git(checkout, "worktree", "add", "--quiet", "--detach", str(other))
    assert build(other, before).stdout.strip() == str(build_dir)
    assert not (other / "build").exists()


def commit_build(checkout: Path, command: str) -> None:
    (checkout / "scripts" / "lib" / "venv.sh").write_text(f"{VENV}ensure_venv() {{ {command}; }}\n")
    git(checkout, "commit", "--quiet", "--all", "--message=third")


def test_build_that_fails_within_a_pipeline_is_reported(checkout: Path) -> None:
    commit_build(checkout, "false | cat")
    result = build(checkout, "HEAD")
    assert result.returncode == 2
    assert result.stderr.endswith("cannot be built\n")


def test_commit_is_built_without_the_callers_cargo_profile(checkout: Path) -> None:
    commit_build(checkout, 'echo "${PYCLUSTER_BUILD:-}${SETUPTOOLS_RUST_CARGO_PROFILE:-release}" >&2')
    result = build(checkout, "HEAD", PYCLUSTER_BUILD="quick", SETUPTOOLS_RUST_CARGO_PROFILE="quick")
    assert result.stderr == "release\n"


def test_build_with_another_python_has_its_own_directory(checkout: Path) -> None:
    (python := checkout.parent / "python").write_text('#!/bin/sh\nmkdir "$3"\n')
    python.chmod(0o755)
    other, usual = (Path(build(checkout, "HEAD", *each).stdout.strip()) for each in ([str(python)], []))
    assert ((other / ".venv").exists(), (usual / ".venv").exists()) == (True, False)


def test_unknown_revision_exits_with_status_2(checkout: Path) -> None:
    result = build(checkout, "nothing")
    assert (result.returncode, result.stderr) == (2, "there is no commit nothing\n")
