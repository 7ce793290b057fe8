"""The errors for calls without a key, and the remedies that they suggest."""

import functools
import itertools
import sqlite3
from typing import Annotated, Any

import numpy
import pytest
from fastapi import Depends, Query
from flask import Flask, current_app
from sqlalchemy.orm import Session

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.call_keys import CallKeys


class Client:
    id = 7


def orders(session: Any, user: Any, page: int = 1) -> None: ...


def error_of(function: Any, template: str | None, *args: Any) -> str:
    with pytest.raises(UsageError) as raised:
        CallKeys(function, template, (), supplied=[]).identify(args, {})
    return str(raised.value)


def test_default_without_an_encoding_matters_only_when_it_is_used() -> None:
    def route(tenant: int = Depends(int), page: int = Query(1)) -> None: ...

    def traced(function: Any) -> Any:
        return functools.wraps(function)(lambda *args, **kwargs: function(*args, **kwargs))

    for function in (route, traced(route), traced(traced(route))):
        assert CallKeys(function, None, (), supplied=[]).key((), {"tenant": 7, "page": 2}).endswith(":7,2")
        assert error_of(function, None, 7).endswith("pass a value for page, or use a default such as None")


def test_ignore_is_suggested_only_for_connections() -> None:
    assert 'ignore=["session"]' in error_of(orders, None, Session(), 7)
    assert 'ignore=["session"]' in error_of(orders, None, sqlite3.Connection.__new__(sqlite3.Connection), 7)
    identified, unidentified = (error_of(orders, None, Session(), user) for user in (Client(), object()))
    assert f'key="{__name__}.orders:{{user.id}}:{{page}}"' in identified
    assert unidentified.endswith("identify user, and has the other parameters except session")
    assert "ignore" not in identified + unidentified


def test_ignore_is_suggested_first_only_for_captured_connections() -> None:
    def capturing(source: Any) -> Any:
        return lambda: source

    assert '; pass ignore=["source"]' in error_of(capturing(Session()), None)
    first, _, second = error_of(capturing(Client()), None).partition(". If ")
    assert "ignore=" not in first
    assert second == 'the result never depends on source, pass ignore=["source"] instead'


def test_key_that_is_suggested_for_a_method_omits_its_connections() -> None:
    class Repository:
        id = 1

        def rows(self, session: Session, other: Annotated[Session | None, ""], page: int) -> None: ...

    template = error_of(Repository.rows, None).split('"')[1]
    key, _ = CallKeys(Repository.rows, template, ()).identify((Repository(), Session(), None, 2), {})
    assert key.endswith("Repository:1:2")


def test_str_is_not_suggested() -> None:
    for template in ("{session}", "{session!s}"):
        assert "remove the placeholder" in error_of(orders, template, Session(), 7)
    assert error_of(orders, "{user}", None, Client()).endswith("identify it, such as {user.id}")
    assert "!s" not in error_of(orders, "{user}", None, numpy.array([None] * 2_000))


def test_template_asks_for_a_value_instead_of_the_str_of_a_default() -> None:
    def route(tenant: int, page: int = Query(1)) -> None: ...

    assert error_of(route, "{tenant}:{page}", 7).endswith(
        "pass a value for page, or use a default such as None"
    )


def test_key_that_is_suggested_for_a_closure_separates_its_captured_values() -> None:
    def make(app: Any, client: Any, currency: str) -> Any:
        def price(number: int) -> Any:
            return app, client, currency

        return price

    app, other = Flask(__name__), Client()
    other.id = 8
    message = error_of(make(app, Client(), "EUR"), None)
    assert "Set app_id to a string that identifies app" in message
    suggestion, keys = 'f"' + message.split('"')[1] + '"', set[str]()
    for app_id, client, currency, number in itertools.product(
        "ab", (Client(), other), ("EUR", "USD"), (1, 2)
    ):
        template = eval(suggestion, {"app_id": app_id, "client": client, "currency": currency})
        keys.add(CallKeys(make(app, client, currency), template, ()).key((number,), {}))
    assert len(keys) == 16


def test_captured_proxy_needs_a_key_outside_its_context() -> None:
    app = current_app
    assert "depends on app," in error_of(lambda: app.name, None)
