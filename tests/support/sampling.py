"""The seeded sample of slow tests that CI runs. `scripts/test --all` also runs the remaining tests."""

import os
import random
from collections import defaultdict
from collections.abc import Iterable

import pytest

SEED = os.environ.get("PYCLUSTER_SAMPLE_SEED", "273")
"""The default spreads the runbooks' sample over the guides."""


def unsampled(items: Iterable[pytest.Item]) -> list[pytest.Item]:
    """Return the tests that their `sample` marker leaves out.

    `sample(cases=N)` keeps N cases of a parametrised test. `sample(share=P)` keeps a test function with the
    probability P. Neither choice depends on other test functions.
    """
    functions: defaultdict[str, list[pytest.Item]] = defaultdict(list)
    for item in items:
        functions[item.nodeid.partition("[")[0]].append(item)
    left_out = []
    for function, cases in functions.items():
        if (marker := cases[0].get_closest_marker("sample")) is None:
            continue
        if "cases" in marker.kwargs:
            left_out += sorted(cases, key=lambda case: _draw(case.name))[marker.kwargs["cases"] :]
        elif _draw(function.rpartition("::")[2]) >= marker.kwargs["share"]:
            left_out += cases
    return left_out


def _draw(name: str) -> float:
    return random.Random(f"{SEED} {name}").random()
