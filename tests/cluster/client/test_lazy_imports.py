"""Cached functions work in modules that use `lazy` imports."""

import importlib
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pycluster.client import Cluster
from pycluster.client.patterns import Cache

MONEY = """
import dataclasses
@dataclasses.dataclass
class Money:
    cents: int
"""
SHOP = """
{future}
import dataclasses, functools
lazy from lazy_shop.not_installed import Missing
lazy {statement}

loads = []

@dataclasses.dataclass
class Derived:
    cents: int
    def __post_init__(self):
        self.total = {money}(self.cents)

class Declared:  # `dataclass` would evaluate the annotation
    total: {money}
    def __init__(self, total):
        self.total = total
    def __eq__(self, other):
        return self.total == other.total

def derived(cents: int, other: {money} | None = None) -> Derived:
    loads.append(cents)
    return Derived(cents)

def declared(cents: int, other: Missing = None) -> Declared:
    loads.append(cents)
    return Declared({money}(cents))

def direct(cents: int, other: Missing = None) -> {money}:
    loads.append(cents)
    return {money}(cents)

@functools.cache
def nested(cents: int, other: Missing = None) -> list[{money}]:
    loads.append(cents)
    return [{money}(cents)]
"""


def forget_modules() -> None:
    for name in [name for name in sys.modules if name.partition(".")[0] == "lazy_shop"]:
        del sys.modules[name]


@pytest.fixture
def package(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    (folder := tmp_path / "lazy_shop").mkdir()
    (folder / "__init__.py").touch()
    (folder / "money.py").write_text(MONEY)
    monkeypatch.syspath_prepend(tmp_path)
    yield folder
    forget_modules()


@pytest.mark.parametrize("future", ["", "from __future__ import annotations"], ids=["deferred", "strings"])
@pytest.mark.parametrize(
    ("statement", "money"),
    [
        ("from lazy_shop.money import Money", "Money"),
        ("from lazy_shop import money", "money.Money"),
        ("import lazy_shop.money", "lazy_shop.money.Money"),
    ],
)
@pytest.mark.parametrize("serializer", ["json", "pickle"])
def test_decoration_imports_nothing_and_a_first_call_can_be_a_hit(
    pycluster_address: tuple[str, int],
    package: Path,
    future: str,
    statement: str,
    money: str,
    serializer: str,
) -> None:
    (package / "shop.py").write_text(SHOP.format(future=future, statement=statement, money=money))
    with Cluster(*pycluster_address) as cluster:
        for name in ("derived", "declared", "direct", "nested"):
            for expected_loads in ([7], []):
                forget_modules()
                shop: Any = importlib.import_module("lazy_shop.shop")
                cache, function = (
                    Cache(cluster, prefix=f"{package}:", serializer=serializer),
                    getattr(shop, name),
                )
                cached = cache.cached(600, early=0)(function)
                cache.cached(600, key="unused:{cents}")(function)
                assert "lazy_shop.money" not in sys.modules
                result = cached(7)
                assert shop.loads == expected_loads, name
                assert result == function(7)
