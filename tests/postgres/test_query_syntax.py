"""Compares the client's reading of a query's text and names with a real server's."""

import pytest
from support.followed_shop import COUNTER, INCREMENT, assert_not_cached

from pycluster.client.patterns.database.references import RESERVED

# Like postgis_topology: a composite type whose implicit cast and functions read tables.
EXTENSION_SQL = """
CREATE TYPE shape AS (id int);
CREATE FUNCTION extent(shape) RETURNS int8 LANGUAGE sql AS 'SELECT count(*) FROM orders';
CREATE FUNCTION new_shape(int) RETURNS shape IMMUTABLE LANGUAGE sql AS 'SELECT $1';
CREATE CAST (shape AS int8) WITH FUNCTION extent AS IMPLICIT;
ALTER EXTENSION citext ADD TYPE shape;
ALTER EXTENSION citext ADD FUNCTION extent;
ALTER EXTENSION citext ADD FUNCTION new_shape;
CREATE DOMAIN shapes AS shape[];
CREATE TYPE plan AS (parts shapes);
CREATE TABLE parcels (id int PRIMARY KEY, outline shape, plan plan);
CREATE TABLE estates (id int PRIMARY KEY, layout plan);
CREATE VIEW outlines AS SELECT outline FROM parcels;
"""


def test_reserved_words_are_the_servers(shop):
    reserved = {
        word for (word,) in shop.rows("SELECT word FROM pg_get_keywords() WHERE catcode IN ('R', 'T')")
    }
    assert reserved - {"system_user"} == RESERVED  # reserved since PostgreSQL 16


def test_continued_escape_string_hides_no_table(shop):
    query = "SELECT E'a'\n'\\'', (SELECT n FROM counters) --'\nFROM (SELECT count(*) FROM cats) AS one"
    shop.assert_tracks(shop.cached(query), INCREMENT, lambda: shop.rows(query))


def test_table_that_only_a_nonconforming_string_reveals_is_in_doubt(shop, caplog):
    query = "SELECT 'a\\'', (SELECT n FROM counters) --'\nFROM (SELECT count(*) FROM cats) AS one"
    with shop.connect(options="-c standard_conforming_strings=off") as connection:
        assert shop.rows(query, connection) == [["a'", *shop.rows(COUNTER)[0]]]
        reads = shop.cached(lambda: shop.rows(query, connection))
        assert_not_cached(reads, caplog, "depends on standard_conforming_strings")


@pytest.fixture(scope="module")
def extension(module_shop):
    module_shop.write(EXTENSION_SQL + "CREATE TABLE plots (id int PRIMARY KEY);")
    # The follower may invalidate values until it follows the new tables, of which only this one is cacheable.
    module_shop.cached("SELECT id FROM plots").warm()


@pytest.mark.usefixtures("extension")
def test_cast_of_an_extension_does_not_affect_queries_without_its_type(shop):
    query = "SELECT n::int8 AS extent FROM counters"
    (reads := shop.cached(query)).warm()
    shop.assert_tracks(reads, INCREMENT, lambda: shop.rows(query))


@pytest.mark.usefixtures("extension")
@pytest.mark.parametrize(
    "query",
    [
        "SELECT int8abs(outline) FROM parcels",
        "SELECT int8abs(outline) FROM outlines",
        "SELECT int8abs((layout).parts[1]) FROM estates",
        "SELECT int8abs(new_shape(n)) FROM counters",
        "SELECT ('(1)'::shape).extent FROM counters",
    ],
)
def test_cast_of_an_extension_is_in_doubt_if_the_query_can_have_its_type(shop, caplog, query):
    assert_not_cached(shop.cached(query), caplog, "calls extent(), which is not immutable")
