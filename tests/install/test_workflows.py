"""The GitHub workflows."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

CHECKOUT = Path(__file__).parents[2]
WORKFLOWS = CHECKOUT / ".github" / "workflows"


def test_actionlint_accepts_the_workflows() -> None:
    actionlint = shutil.which("actionlint", path=f"{CHECKOUT}/build/actionlint/bin")
    if actionlint is None:
        pytest.skip("actionlint is not installed (scripts/test installs it with micromamba)")
    result = subprocess.run(
        [actionlint, *WORKFLOWS.iterdir()], cwd=CHECKOUT, capture_output=True, text=True, check=False
    )
    assert (result.returncode, result.stdout + result.stderr) == (0, "")


@pytest.mark.parametrize(("name", "seed"), [("test.yml", ""), ("weekly.yml", " --seed ${{ github.run_id }}")])
def test_workflow_runs_all_parts_and_only_the_weekly_one_changes_the_seed(name: str, seed: str) -> None:
    job = yaml.safe_load((WORKFLOWS / name).read_text())["jobs"]["part"]
    [parts] = job["strategy"]["matrix"].values()
    assert parts == [*range(1, len(parts) + 1)]
    options = job["steps"][-1]["with"]["options"]
    assert options == "--all --part ${{ matrix.part }}/${{ strategy.job-total }}" + seed


def test_publishing_waits_for_the_tests_of_the_arm_wheel() -> None:
    jobs = yaml.safe_load((WORKFLOWS / "release.yml").read_text())["jobs"]
    assert "arm" in jobs["publish"]["needs"]
    assert jobs["arm"]["runs-on"].endswith("-arm")
