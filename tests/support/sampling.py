"""The seeded sample of slow tests that CI runs. `scripts/test --all` also runs the remaining tests."""

import os
import random
import shlex
import shutil
import subprocess
import zlib
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

import pytest
from support.tiers import RUN_ALL

SEED_VARIABLE = "PYCLUSTER_SAMPLE_SEED"


def default_seed(checkout: Path) -> str:
    """Return the hash of HEAD's tree, which commits with equal contents share.

    Without git or a repository, return a checksum of the changelog.
    """
    if shutil.which("git"):
        # With --git-dir, git accepts another user's repository, and does not search the parent directories.
        argv = ["git", f"--git-dir={checkout / '.git'}", "rev-parse", "--verify", "HEAD^{tree}"]
        tree = subprocess.run(argv, capture_output=True, text=True, check=False)
        if tree.returncode == 0:
            return tree.stdout[:8]
    return f"{zlib.crc32((checkout / 'CHANGELOG.md').read_bytes()):08x}"


SEED = os.environ.get(SEED_VARIABLE) or default_seed(Path(__file__).parents[2])
# The xdist workers inherit the seed, so they agree even if HEAD moves while they start.
os.environ[SEED_VARIABLE] = SEED

rotating = pytest.mark.sample(cases=10, group="slow end-to-end tests")
"""Marks a second-tier test that takes about 15 s or more, and that no quicker test covers."""


def unsampled(items: Iterable[pytest.Item]) -> list[pytest.Item]:
    """Return the tests that their `sample` marker leaves out.

    `sample(cases=N)` keeps N cases of a parametrised test. With `group=NAME`, it keeps N of all collected
    tests in that group. A test that is collected alone therefore always runs.
    """
    groups: defaultdict[tuple[str, int], list[pytest.Item]] = defaultdict(list)
    for item in items:
        if marker := item.get_closest_marker("sample"):
            group = marker.kwargs.get("group", item.nodeid.partition("[")[0])
            groups[group, marker.kwargs["cases"]].append(item)
    return [item for (_, count), cases in groups.items() for item in sorted(cases, key=_draw)[count:]]


def repeat_command(node_id: str) -> str:
    """Return the shell command that runs one test again with this run's seed and input sizes."""
    argv = ["scripts/test", *(["--all"] if RUN_ALL else []), "--only", "pytest", "--", node_id]
    return f"{SEED_VARIABLE}={shlex.quote(SEED)} {shlex.join(argv)}"


def _draw(item: pytest.Item) -> float:
    return random.Random(f"{SEED} {item.name}").random()
