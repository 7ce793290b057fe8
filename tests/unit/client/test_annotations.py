"""Annotations are evaluated on demand: always successfully for tools, and never by the client's import."""

import importlib
import inspect
import pydoc
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any
from unittest import mock

import pytest
from unit.client.test_django_imports import modules_after

from pycluster.client import Cluster, patterns
from pycluster.client.commands import namespaces

if TYPE_CHECKING:
    from fractions import Fraction

PUBLIC_MODULES = ("", ".search", ".patterns", ".patterns.django")


def public_items() -> Iterator[Any]:
    for suffix in PUBLIC_MODULES:
        module = importlib.import_module(f"pycluster.client{suffix}")
        yield from (getattr(module, name) for name in module.__all__)
    yield from (value for name, value in vars(namespaces).items() if name.endswith("Namespace"))


def test_annotations_of_the_public_api_can_be_evaluated() -> None:
    signatures: list[inspect.Signature] = []
    for item in filter(callable, public_items()):
        for base in getattr(item, "__mro__", [item]):
            if base.__module__.startswith("pycluster."):
                inspect.get_annotations(base)
                members = (getattr(one, "fget", getattr(one, "__func__", one)) for one in vars(base).values())
                signatures += map(inspect.signature, filter(inspect.isfunction, (base, *members)))
    assert len(signatures) > 1_000


def test_help_and_autospec_show_the_signatures_of_commands() -> None:
    assert "get(self, name: Argument) -> V | None" in pydoc.plain(pydoc.render_doc(Cluster.get))
    client = mock.create_autospec(Cluster, instance=True)
    client.get(name="key")
    with pytest.raises(TypeError, match="name"):
        client.get()


def test_import_evaluates_no_annotation_that_needs_another_module() -> None:
    (modules,) = modules_after("from pycluster.client import Cluster")
    assert modules & {"ssl", "asyncio", "opentelemetry", "pycluster.client.commands.namespaces"} == set()


def test_cached_function_may_name_types_that_only_type_checkers_import() -> None:
    def price(amount: Fraction) -> Fraction:
        return amount

    cache = patterns.Cache(Cluster("127.0.0.1", 1), serializer="pickle")
    assert "price" in cache.cached(60)(price).key(1)  # type: ignore[arg-type]
