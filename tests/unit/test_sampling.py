"""The seeded sample of slow tests."""

from types import SimpleNamespace
from typing import Any

import pytest
from support.sampling import unsampled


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


def test_share_of_functions_does_not_depend_on_the_other_functions():
    names = [f"test_{number}" for number in range(1_000)]
    left_out = _left_out(names, share=1 / 4)
    assert 650 < len(left_out) < 850
    assert _left_out(names[:100], share=1 / 4) == left_out & set(names[:100])
