"""The pinned versions that the scripts install."""

import tomllib
from itertools import chain
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

CHECKOUT = Path(__file__).parents[3]
PYPROJECT = tomllib.loads((CHECKOUT / "pyproject.toml").read_text())
PROJECT = PYPROJECT["project"]
PYTHONS = [each.split()[-1] for each in PROJECT["classifiers"] if "Python :: 3." in each]


def _applicable(lines: list[str], python: str) -> list[Requirement]:
    environment = {"python_version": python, "python_full_version": f"{python}.0"}
    parsed = [Requirement(line) for line in lines if not line.startswith(("#", "pycluster["))]
    return [each for each in parsed if each.marker is None or each.marker.evaluate(environment)]


@pytest.mark.parametrize("python", PYTHONS)
def test_every_requirement_is_pinned_within_its_range(python: str) -> None:
    # An index URL or any other option would fail to parse.
    lines = (CHECKOUT / "scripts/constraints.txt").read_text().splitlines()
    pins = {each.name: str(each.specifier).removeprefix("==") for each in _applicable(lines, python)}
    declared = chain(
        PYPROJECT["build-system"]["requires"],
        PROJECT["dependencies"],
        *PROJECT["optional-dependencies"].values(),
        (CHECKOUT / "scripts/lib/build-tools.txt").read_text().splitlines(),
    )
    for each in _applicable(list(declared), python):
        pin = pins.get(canonicalize_name(each.name))
        assert pin is not None, f"{each} is not pinned: run scripts/tools/update-constraints"
        assert pin in each.specifier
