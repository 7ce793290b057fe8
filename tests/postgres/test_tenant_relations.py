"""A function must declare the schema of a name that is a view or a partition in some schema."""

import contextlib
import itertools

import psycopg
import pytest
from support.cached_reads import MAX_LAG_S, CountedReads
from support.followed_shop import assert_not_cached
from support.waiting import wait_until

from pycluster.client.patterns import Database

TENANTS_SQL = """
CREATE SCHEMA acme; CREATE SCHEMA beta;
CREATE TABLE shared (name text PRIMARY KEY); INSERT INTO shared VALUES ('acme'), ('beta');
CREATE VIEW acme.own AS SELECT * FROM shared WHERE name = 'acme';
CREATE VIEW beta.own AS SELECT * FROM shared WHERE name = 'beta';
CREATE VIEW acme.single AS TABLE acme.own;
CREATE TABLE root (name text PRIMARY KEY) PARTITION BY LIST (name);
CREATE TABLE acme.part PARTITION OF root FOR VALUES IN ('acme');
CREATE TABLE beta.part PARTITION OF root FOR VALUES IN ('beta');
INSERT INTO root TABLE shared;
CREATE TABLE tenant.mixed (name text PRIMARY KEY); INSERT INTO tenant.mixed VALUES ('tenant');
CREATE VIEW acme.mixed AS TABLE acme.own;
CREATE FUNCTION acme.who() RETURNS text LANGUAGE sql AS 'SELECT name FROM acme.own';
CREATE FUNCTION beta.who() RETURNS text LANGUAGE sql AS 'SELECT name FROM beta.own';
CREATE FUNCTION public.dynamic() RETURNS SETOF text LANGUAGE plpgsql
    AS $$ BEGIN RETURN QUERY EXECUTE format('TABLE %I', 'own'); END $$;
"""
CASES = [("own", "acme", "beta"), ("part", "acme", "beta"), ("mixed", "acme", "tenant")]


@pytest.fixture(scope="module")
def db(module_shop):
    module_shop.write(TENANTS_SQL)
    db = Database(module_shop.cache, module_shop.database.name, max_lag=MAX_LAG_S)

    def is_listed():
        db.sync()
        subscription = db._tracker.subscription
        return subscription is not None and set(subscription.tenant_relations) == {"own", "part", "mixed"}

    wait_until(is_listed, "the follower to list the tenants' relations")
    return db


@pytest.fixture
def cached(shop, db):
    """Returns a function that caches a query for a relation, with the schema as its argument."""
    with shop.connect() as connection:

        def create(relation, key, depends=db):
            reads = CountedReads()

            declared = key if key == "{schema}" else None

            @shop.cache.cached(600, key=f"{next(shop.numbers)}:{key}", schema=declared, depends=depends)
            def name(schema):
                connection.execute(f"SET search_path = {schema}")
                return reads.loaded(shop.rows(f"TABLE {relation}", connection)[0][0])

            reads.function = name
            return reads

        yield create


def declared_rows(db):
    return [db.rows(table) for table in ("public.shared", "public.root", "tenant.mixed")]


@pytest.mark.parametrize(("relation", "first", "second"), CASES)
def test_result_is_cached_only_if_its_function_declares_the_schema(cached, relation, first, second):
    named, unnamed = cached(relation, "{schema}"), cached(relation, "any")
    for schema in (first, second):
        named.warm(schema)
    schemas = [first, second] * 3
    assert [unnamed.function(schema) for schema in schemas] == schemas


@pytest.mark.parametrize(("relation", "first", "second"), CASES)
def test_outer_call_needs_the_schema_of_an_inner_hit(shop, db, cached, relation, first, second):
    inner, named = cached(relation, "{schema}"), CountedReads()
    named.function = shop.cache.cached(600, key=f"{relation}:{{schema}}", schema="{schema}", depends=db)(
        lambda schema: named.loaded(inner.function(schema))
    )
    unnamed = shop.cache.cached(600, key=relation, depends=db)(lambda schema: named.function(schema))
    for schema in (first, second):
        inner.warm(schema)
        named.warm(schema)
    schemas = [first, second] * 3
    assert [unnamed(schema) for schema in schemas] == schemas


@pytest.mark.parametrize("is_nested", [False, True])
@pytest.mark.parametrize(("relation", "first", "second"), CASES)
def test_declared_rows_do_not_hide_the_tenant_from_an_outer_call(
    shop, db, cached, relation, first, second, is_nested
):
    inner = cached(relation, "{schema}", db if is_nested else declared_rows(db))
    declared, prefix = inner.function, next(shop.numbers)
    if is_nested:

        @shop.cache.cached(600, key=f"{prefix}:in:{{schema}}", schema="{schema}", depends=declared_rows(db))
        def declared(schema):
            return inner.function(schema)

    for schema in (first, second):
        inner.warm(schema)
    schemas = [first, second] * 3
    assert [declared(schema) for schema in schemas] == schemas
    for index, depends in enumerate([db, declared_rows(db)]):
        outer = shop.cache.cached(600, key=f"{prefix}:{index}", depends=depends)(lambda one: declared(one))
        assert [outer(schema) for schema in schemas] == schemas


@pytest.mark.parametrize(
    ("how", "query"),
    [
        *itertools.product(["unwatched", "pipeline"], ["TABLE own"]),
        *itertools.product(["unwatched", "watched"], ["SELECT public.dynamic()", "SELECT who()"]),
    ],
)
def test_tenant_relation_that_cannot_be_looked_up_is_not_cached(shop, db, caplog, how, query):
    db._tracker._warned_ns.clear()  # the cases share a warning, which is logged once a minute
    with psycopg.connect(shop.database.dsn, autocommit=True) as connection:
        if how != "unwatched":
            db.watch(connection)

        def read(schema, query):
            connection.execute(f"SET search_path = {schema}")
            with connection.pipeline() if how == "pipeline" else contextlib.nullcontext():
                return reads.loaded(connection.execute(query).fetchall()[0][0])

        reads = CountedReads()
        key = f"{next(shop.numbers)}:{{query}}"
        reads.function = shop.cache.cached(600, key=key, depends=declared_rows(db))(read)
        reads.warm("acme", "SELECT min(name) FROM public.shared WHERE name IN ('acme')")
        schemas = ["acme", "beta"] * 3
        assert [reads.function(schema, query) for schema in schemas] == schemas
    assert "the tenant's schema is unknown" in caplog.text


def test_report_across_tenants_is_cached_once_it_follows_the_warning(shop, db, caplog):
    def report(**options):
        inner = shop.cache.cached(600, key=f"{next(shop.numbers)}:{{schema}}", depends=db, **options)(
            lambda schema: shop.rows(f"TABLE {schema}.own")
        )
        return shop.cached(lambda: inner("acme") + inner("beta"), depends=db)

    db._tracker._warned_ns.clear()
    assert_not_cached(report(schema="{schema}"), caplog, "remove that function's `schema=`")
    report().warm()


def test_get_or_load_is_cached_once_it_follows_the_warning(shop, db, caplog):
    reads = CountedReads()
    with shop.connect() as connection:
        connection.execute("SET search_path = acme")
        reads.function = lambda schema=None: shop.cache.get_or_load(
            "own:acme",
            lambda: reads.loaded(shop.rows("TABLE own", connection)),
            600,
            depends=db,
            schema=schema,
        )
        assert_not_cached(reads, caplog, "`schema=tenant`")
        reads.warm("acme")


def test_schema_counts_in_a_hashed_key_and_after_set_config(shop, db):
    reads = CountedReads()
    with shop.connect() as connection:

        @shop.cache.cached(600, ignore=["connection", "reads", "shop"], schema="{schema}", depends=db)
        def name(schema, padding):
            connection.execute("SELECT set_config('search_path', %s, false)", [schema])
            return reads.loaded(shop.rows("TABLE own", connection)[0][0])

        reads.function = name
        reads.warm("acme", list(range(100)))
        assert "acme" not in name.key("acme", list(range(100)))
        assert name("beta", list(range(100))) == "beta"


def test_declared_rows_are_cached_if_keys_identify_the_tenant(shop, cached):
    db = Database(shop.cache, shop.database.name, max_lag=MAX_LAG_S, keys_identify_tenant=True)
    cached("own", "any", declared_rows(db)).warm("acme")


@pytest.mark.parametrize("is_automatic", [True, False])
@pytest.mark.parametrize("relation", ["single", "acme.own"])
def test_unique_or_qualified_name_needs_no_schema(db, cached, relation, is_automatic):
    cached(relation, "any", db if is_automatic else declared_rows(db)).warm("acme")
