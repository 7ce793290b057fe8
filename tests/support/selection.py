"""A pytest plugin that selects the tests of a run: by tier, by the `extended` marker, and by part.

The selection depends only on the tests and the options, so every commit runs the same gate.
"""

import re
import zlib
from collections import Counter
from collections.abc import Generator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from support.tiers import RUN_ALL, tier_of, tiers_in

TESTS = Path(__file__).parents[1]


class Part(NamedTuple):
    """Part `number` of `total`, counted from 1."""

    number: int
    total: int


def parse_part(text: str) -> Part:
    """Parse `K/N`. Raises `pytest.UsageError`."""
    found = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
    if found is None or not 1 <= int(found[1]) <= int(found[2]):
        raise pytest.UsageError(f"--part must be K/N with K from 1 to N, not {text}")
    return Part(int(found[1]), int(found[2]))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier",
        choices=("1", "2", "both"),
        help="see tests/support/tiers.py (default: both if paths are given, otherwise 1)",
    )
    parser.addoption("--part", default="1/1", metavar="K/N", help="run part K of N parts of the tests")


def pytest_configure(config: pytest.Config) -> None:
    if config.option.tier is None:
        config.option.tier = "both" if config.getoption("file_or_dir", None) else "1"
    parse_part(config.option.part)
    config.addinivalue_line(
        "markers",
        "extended(reason): runs only in `scripts/test --all`; the reason can name a quicker test of the same "
        "behaviour",
    )
    config.addinivalue_line(
        "markers", "gate_cases(*ids): the gate runs these cases of a parametrised test; the rest are extended"
    )


def pytest_report_header(config: pytest.Config) -> str:
    return f"tier: {config.option.tier} (--tier selects 1, 2 or both), part: {config.option.part}"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Avoid importing the files that have no test in the chosen tier."""
    if (tier := config.option.tier) == "both" or TESTS not in collection_path.parents:
        return None
    return None if tier in tiers_in(str(collection_path.relative_to(TESTS))) else True


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, Any, Any]:
    """Mark the cases of a function as `extended` unless its `gate_cases` marker names them."""
    cases = yield
    if isinstance(cases, list) and cases and (marker := cases[0].get_closest_marker("gate_cases")):
        by_id = {case.callspec.id: case for case in cases}
        if unknown := [each for each in marker.args if each not in by_id]:
            pytest.fail(
                f"gate_cases of {cases[0].originalname} names {unknown}, but its cases are {list(by_id)}",
                pytrace=False,
            )
        for each in by_id.keys() - marker.args:
            by_id[each].add_marker(pytest.mark.extended)
    return cases


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the other tier, the other parts, and the extended tests unless `scripts/test --all` runs.

    A test that the command line names does not count as extended.
    """

    def is_selected(item: pytest.Item) -> bool:
        function = item.nodeid.partition("[")[0]
        if _is_extended(item) and not (RUN_ALL or item.nodeid in config.args or function in config.args):
            return False
        return config.option.tier in ("both", tier_of(function.removeprefix("tests/")))

    selected = _select_part([*filter(is_selected, items)], parse_part(config.option.part))
    config.hook.pytest_deselected(items=[*set(items).difference(selected)])
    items[:] = selected


def _select_part(items: list[pytest.Item], part: Part) -> list[pytest.Item]:
    """Assign the tests of each file to the parts round-robin, and return those of `part`.

    Neighbouring tests take a similar time, so the parts do too. The extended tests are the slowest, and are
    therefore counted separately. A file's first part depends only on its path, so the parts still cover the
    other files if one machine skips a whole file.
    """
    counts: Counter[str] = Counter()
    selected = []
    for item in items:
        group = f"{item.nodeid.partition('::')[0]} {_is_extended(item)}"
        if (zlib.crc32(group.encode()) + counts[group]) % part.total == part.number - 1:
            selected.append(item)
        counts[group] += 1
    return selected


def _is_extended(item: pytest.Item) -> bool:
    return item.get_closest_marker("extended") is not None
