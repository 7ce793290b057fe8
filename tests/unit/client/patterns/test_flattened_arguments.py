"""The search for dates in a call's arguments and a query's parameters."""

import datetime

from pycluster.client.patterns.freshness.dates import flatten


def test_date_is_found_in_an_argument_that_contains_itself() -> None:
    day = datetime.date(2020, 2, 3)
    parent: dict[str, object] = {}
    parent["children"] = [{"parent": parent, "day": day}]
    assert any(value is day for value in flatten([parent]))


def test_list_that_is_passed_twice_is_expanded_twice() -> None:
    words = ["now"]
    assert flatten([words, words]).count("now") == 2
