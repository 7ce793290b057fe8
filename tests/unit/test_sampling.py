"""The seeded sample of slow tests."""

import os
import shutil
import subprocess
from types import SimpleNamespace
from typing import Any

import pytest
from support import sampling
from support.sampling import default_seed, unsampled


def _left_out(names, **options):
    marker = pytest.mark.sample(**options).mark if options else None
    items: list[Any] = [
        SimpleNamespace(name=name, nodeid=f"test_file.py::{name}", get_closest_marker=lambda _name: marker)
        for name in names
    ]
    return {item.name for item in unsampled(items)}


def test_each_function_keeps_the_same_cases_in_any_order():
    names = [f"test_{function}[{case}]" for function in "ab" for case in range(10)]
    left_out = _left_out(names, cases=3)
    assert sorted(name[:6] for name in set(names) - left_out) == ["test_a"] * 3 + ["test_b"] * 3
    assert _left_out(reversed(names), cases=3) == left_out
    assert _left_out(names) == set()


def test_group_has_a_fixed_size_and_seeds_reach_all_its_tests(monkeypatch):
    names, reached = {f"test_{number}" for number in range(10)}, set[str]()
    for seed in range(50):
        monkeypatch.setattr(sampling, "SEED", str(seed))
        kept = names - _left_out(names, cases=2, group="runbooks")
        assert len(kept) == 2
        reached |= kept
    assert reached == names


@pytest.mark.skipif(shutil.which("git") is None, reason="git is not installed")
def test_seed_depends_only_on_the_committed_contents(tmp_path, monkeypatch):
    def commit(text):
        (tmp_path / "file").write_text(text)
        git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.com"]
        for args in (["init"], ["add", "."], ["commit", "--message", text]):
            subprocess.run([*git, *args], cwd=tmp_path, env={"PATH": os.environ["PATH"]}, check=True)
        return default_seed(tmp_path)

    (tmp_path / "CHANGELOG.md").write_text("changes")
    fallback, first = default_seed(tmp_path), commit("first")
    assert len({fallback, first, commit("second")}) == 3
    assert commit("first") == first
    monkeypatch.setenv("GIT_TEST_ASSUME_DIFFERENT_OWNER", "1")
    assert default_seed(tmp_path) == first
    monkeypatch.setenv("PATH", str(tmp_path))
    assert default_seed(tmp_path) == fallback
