"""Renders the Helm chart in deploy/chart into Kubernetes objects."""

import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
import yaml

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy" / "chart"
INSTALLED = ROOT / "build" / "helm" / "bin" / "helm"
"""The path at which `scripts/lib/conda_forge.sh` installs helm."""
FIRST_RENDER = ("--set", "allowNewSecrets=true")

type Objects = Mapping[tuple[str, str], Any]
"""Kubernetes objects by kind and name."""


def helm(*args: str) -> subprocess.CompletedProcess[str]:
    """Run helm, or skip the test if it is not installed."""
    program = shutil.which("helm") or shutil.which(INSTALLED)
    if program is None:
        pytest.skip("helm is missing; `scripts/test --only pytest` installs it with micromamba")
    return subprocess.run([program, *args], capture_output=True, text=True, check=False, timeout=60)


def render(*args: str, release: str = "pycluster") -> Objects:
    """Render a release with these helm options, such as `--set replicas=1`, and return its objects."""
    result = helm("template", release, str(CHART), *FIRST_RENDER, *args)
    assert result.returncode == 0, result.stderr
    return {
        (each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(result.stdout) if each
    }


def render_error(*args: str) -> str:
    """Assert that helm rejects these options, and return its error output."""
    result = helm("template", "pycluster", str(CHART), *FIRST_RENDER, *args)
    assert result.returncode != 0, "helm accepted the options"
    return result.stderr


def job(objects: Objects, purpose: str) -> Any:
    """Return the only Job with this purpose, such as `restore`."""
    [found] = [each for (kind, name), each in objects.items() if kind == "Job" and f"-{purpose}-" in name]
    return found


def environment(workload: Any) -> dict[str, str]:
    """Return the environment variables with literal values of a Job or StatefulSet."""
    [container] = workload["spec"]["template"]["spec"]["containers"]
    return {each["name"]: each["value"] for each in container["env"] if "value" in each}
