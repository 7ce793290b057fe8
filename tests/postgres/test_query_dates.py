"""With `depends=db`, the dates and times of a query must be arguments of the call, or be declared."""

import dataclasses
from datetime import UTC, date, datetime, time, timedelta

import psycopg
import pytest
from psycopg.types.range import Range
from support.cached_reads import CountedReads
from support.followed_shop import COUNTER, assert_not_cached

DAY = date(2020, 2, 3)


@dataclasses.dataclass(frozen=True)
class Period:
    start: date
    end: date


@pytest.fixture
def count(shop):
    return lambda value: len(shop.connection.execute(f"{COUNTER} WHERE %s::text <> ''", [value]).fetchall())


def with_argument(shop, loader, key="{value}", **options):
    reads = CountedReads()
    cached = shop.cache.cached(600, key=f"dates:{next(shop.numbers)}:{key}", depends=shop.db, **options)
    reads.function = cached(lambda value: reads.loaded(loader(value)))
    return reads


@pytest.mark.parametrize(
    "value",
    [DAY, datetime.now(UTC) - timedelta(minutes=15), datetime(2020, 2, 3), time(9), [DAY], Range(DAY, None)],
    ids=["date", "recent", "naive", "time", "list", "range"],
)
def test_date_that_is_no_argument_is_cached_only_with_a_declaration(shop, count, caplog, value):
    assert_not_cached(shop.cached(lambda: count(value)), caplog, "fixed_dates=True")
    shop.cached(lambda: count(value), fixed_dates=True).warm()
    shop.cached(lambda: count(value), depends=[shop.db.rows("counters")]).warm()


def test_date_counts_as_an_argument_only_if_the_key_identifies_it(shop, count):
    period = Period(DAY, DAY + timedelta(1))
    with_argument(shop, count).warm(DAY)
    with_argument(shop, count).warm([DAY, date.today()])
    with_argument(shop, lambda text: count(date.fromisoformat(text))).warm("2020-02-03")
    with_argument(shop, lambda one: count(one.end)).warm(period)
    with_argument(shop, lambda one: count(one.end), "{value.end}").warm(period)
    for key in ("{value.start}", "{value.end:%Y-%m}", "any"):
        reads = with_argument(shop, lambda one: count(one.end), key)
        assert not any(reads.is_hit(period) for _ in range(3))


def test_formatted_date_in_a_key_is_no_argument(shop, count):
    reads = with_argument(shop, count, "{value:%Y-%m-01}")
    assert not any(reads.is_hit(DAY.replace(day=1)) for _ in range(3))


@pytest.mark.parametrize("days", [0, 7])
@pytest.mark.parametrize("is_nested", [False, True])
def test_date_from_the_clock_that_equals_an_argument_is_not_cached(shop, count, days, is_nested):
    query = with_argument(shop, count).function if is_nested else count
    start = date.today() - timedelta(days)
    reads = with_argument(shop, lambda one: query([one, date.today() - timedelta(days)]))
    assert not any(reads.is_hit(start) for _ in range(3))
    with_argument(shop, query).warm(start)


@pytest.mark.parametrize(("argument", "parameter"), [(str, date.fromisoformat), (date.fromisoformat, str)])
def test_todays_date_is_not_matched_as_text(shop, count, argument, parameter):
    today = str(date.today())
    reads = with_argument(shop, lambda _: count(parameter(today)))
    assert not any(reads.is_hit(argument(today)) for _ in range(3))


def test_date_in_the_key_of_get_or_load_is_an_argument(shop, count):
    reads = CountedReads()
    reads.function = lambda key: shop.cache.get_or_load(
        key, lambda: reads.loaded(count(DAY)), 600, depends=shop.db
    )
    reads.warm(f"sales:{DAY}")
    assert not any(reads.is_hit("sales") for _ in range(3))


def test_todays_date_is_detected_in_text(shop, count, caplog):
    def literal(day):
        return shop.rows(psycopg.sql.SQL(COUNTER + " WHERE {} IS NOT NULL").format(day))

    shop.cached(lambda: [literal(DAY), count(str(DAY))]).warm()
    assert_not_cached(shop.cached(lambda: literal(date.today())), caplog, "fixed_dates=True")
    reads = shop.cached(lambda: count(str(date.today())))
    assert not any(reads.is_hit() for _ in range(3))


@pytest.mark.parametrize("is_inner_hit", [False, True])
@pytest.mark.parametrize("fixed_dates", [False, True])
def test_date_for_an_inner_call_must_be_an_argument_of_the_outer_call(shop, count, is_inner_hit, fixed_dates):
    inner = with_argument(shop, count, fixed_dates=fixed_dates)
    if is_inner_hit:
        inner.warm(DAY)
    outer = shop.cached(lambda: inner.function(DAY))
    assert not any(outer.is_hit() for _ in range(3))
    with_argument(shop, inner.function).warm(DAY)


def test_declaration_of_an_inner_call_covers_its_queries_for_the_outer_call(shop, count):
    outer = shop.cached(shop.cached(lambda: count(DAY), fixed_dates=True).function)
    outer.function()
    assert outer.is_hit()
