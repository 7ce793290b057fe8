"""Dependencies on a table that exists in several schemas."""

import contextlib
import uuid

import psycopg
import pytest
import sqlalchemy as sa
from support.cached_reads import MAX_LAG_S, CountedReads
from support.followed_database import FollowedDatabase

from pycluster.client import UsageError
from pycluster.client.patterns import Cache, Database
from pycluster.client.patterns.freshness import checks

SCHEMAS = ("public", "first", "second", "unfollowed")
PRODUCT = sa.Table("product", sa.MetaData(), sa.Column("id", sa.Integer), sa.Column("price", sa.Integer))


@pytest.fixture(scope="module")
def tenants(postgres, cache_cluster, tmp_path_factory):
    directory = tmp_path_factory.mktemp("follower")
    with contextlib.closing(FollowedDatabase(postgres, cache_cluster.url, directory)) as database:
        for schema in SCHEMAS:
            database.execute(f"CREATE SCHEMA IF NOT EXISTS {schema}")
            for table in ("product", "stock", "invoice")[: 2 if schema == "public" else 3]:
                database.execute(f"CREATE TABLE {schema}.{table} (id int PRIMARY KEY, price int)")
                database.execute(f"INSERT INTO {schema}.{table} VALUES (1, 0)")
        products = [f"{schema}.product:id" for schema in SCHEMAS[:3]]
        database.follow(*products, "public.stock:id", "first.invoice:id", "second.invoice:id")
        yield database


@pytest.fixture
def process(tenants, monkeypatch):
    """Returns a function that creates the state of a process, whose cached function takes a schema."""
    monkeypatch.setattr(checks, "BARRIER_TIMEOUT_MS", 60_000)
    prefix = f"{tenants.name}:{uuid.uuid4().hex}:"
    engine = sa.create_engine(tenants.dsn.replace("postgresql", "postgresql+psycopg"))

    def create(
        table,
        how="SET search_path = {}, public",
        key="price:{schema}",
        is_automatic=False,
        schema="{schema}",
        **options,
    ):
        cache, reads = Cache(tenants.client, prefix=prefix), CountedReads()
        db = Database(cache, tenants.name, max_lag=MAX_LAG_S, **options)

        @cache.cached(600, key=key, schema=schema, depends=db if is_automatic else [db.rows(table, id=1)])
        def price(schema):
            if how == "unwatched":
                return reads.loaded(tenants.execute(f"SELECT price FROM {schema}.{table}")[0][0])
            with engine.connect() as connection:
                if how == "translate":
                    connection.execution_options(schema_translate_map={None: schema})
                    return reads.loaded(connection.scalar(sa.select(PRODUCT.c.price)))
                connection.exec_driver_sql(how.format(schema))
                return reads.loaded(connection.exec_driver_sql(f"SELECT price FROM {table}").scalar())

        reads.function = price
        return db, reads

    yield create
    engine.dispose()


def raise_price(tenants, db, table):
    ((price,),) = tenants.execute(f"UPDATE {table} SET price = price + 1 RETURNING price")
    db.sync()
    return price


@pytest.mark.extended
@pytest.mark.parametrize(
    ("table", "how"),
    [
        ("product", "SET search_path = {}, public"),
        ("product", "SELECT set_config('search_path', '{}', true)"),
        ("product", "translate"),
        ("invoice", "SET LOCAL search_path = {}"),
    ],
)
def test_value_depends_on_the_table_that_its_loader_has_read(tenants, process, table, how):
    db, reads = process(table, how)
    for schema in ("first", "second"):
        reads.warm(schema)
    assert process(table, how)[1].is_hit("first")
    price = raise_price(tenants, db, f"first.{table}")
    assert reads.function("first") == price
    assert [reads.is_hit("first"), reads.is_hit("second")] == [True, True]


@pytest.mark.parametrize("table", ["product", "stock"])
def test_unfollowed_table_that_hides_a_followed_one_is_not_cached(process, table, caplog):
    _, reads = process(table)
    reads.warm("public")
    assert not any(reads.is_hit("unfollowed") for _ in range(3))
    assert f"table unfollowed.{table} is not followed" in caplog.text
    assert reads.is_hit("public")


def test_ambiguous_name_is_not_cached_without_a_watched_connection(process, caplog):
    _, reads = process("product", "unwatched")
    assert not any(reads.is_hit("first") for _ in range(3))
    assert "pass SCHEMA.product" in caplog.text


def test_outer_value_depends_on_the_tables_of_an_inner_hit(tenants, process):
    (db, inner), outer = process("product"), CountedReads()
    inner.warm("first")
    cached = db._cache.cached(600, key="outer:first", schema="first", depends=[db.rows("product")])
    outer.function = cached(lambda: outer.loaded(inner.function("first")))
    outer.warm()
    assert raise_price(tenants, db, "first.product") == outer.function()


def test_query_in_a_pipeline_is_cached_only_with_the_full_name(tenants, process):
    db, reads = process("stock")
    with db.watch(psycopg.connect(tenants.dsn, autocommit=True)) as connection:

        def load():
            with connection.pipeline():
                return reads.loaded(connection.execute("SELECT price FROM stock").fetchall()[0][0])

        reads.function = lambda name: db._cache.get_or_load(name, load, 600, depends=[db.rows(name)])
        reads.warm("public.stock")
        assert not any(reads.is_hit("stock") for _ in range(2))


def test_query_in_a_pipeline_must_name_the_schema_of_a_repeated_table(tenants, process, caplog):
    db, reads = process("product")
    with db.watch(psycopg.connect(tenants.dsn, autocommit=True)) as connection:

        def load(table):
            with connection.pipeline():
                return reads.loaded(connection.execute(f"SELECT price FROM {table}").fetchall()[0][0])

        reads.function = lambda table: db._cache.get_or_load(
            table, lambda: load(table), 600, schema="public", depends=[db.rows("public.product")]
        )
        reads.warm("public.product")
        assert not any(reads.is_hit("product") for _ in range(2))
    assert "the tenant's schema is unknown" in caplog.text


@pytest.mark.parametrize("is_automatic", [True, False])
@pytest.mark.parametrize("how", ["SET search_path = {}", "translate"])
def test_schema_in_the_key_is_not_cached_without_a_declaration(process, caplog, how, is_automatic):
    process("product", how, is_automatic=is_automatic)[1].warm("first")
    _, reads = process("product", how, is_automatic=is_automatic, schema=None)
    assert not any(reads.is_hit(schema) for schema in ("first", "first", "first", "second"))
    assert 'schema="{tenant}"' in caplog.text


@pytest.mark.parametrize("is_automatic", [True, False])
def test_load_that_reads_another_schema_than_it_declares_is_not_cached(process, caplog, is_automatic):
    _, reads = process("product", is_automatic=is_automatic, schema="first")
    reads.warm("first")
    assert not any(reads.is_hit("second") for _ in range(3))
    assert "names a different schema" in caplog.text


def test_calls_with_one_key_and_different_schemas_share_no_result(process):
    first, second = (process("product", key="any", is_automatic=True, schema=one)[1] for one in SCHEMAS[1:3])
    first.warm("first")
    assert not second.is_hit("second")


def test_unchecked_result_is_not_served_to_a_function_without_a_schema(process):
    process("product", is_automatic=True, schema=None, keys_identify_tenant=True)[1].warm("first")
    assert not process("product", is_automatic=True, schema=None)[1].is_hit("first")


def test_invalid_schema_raises_at_decoration(process):
    db, _ = process("product")
    for options, remedy in [
        ({"key": "price", "depends": db}, r"add \{tenant\} to the key"),
        ({"ignore": ["tenant"], "depends": db}, "remove 'tenant' from ignore"),
        ({}, "add depends"),
    ]:
        with pytest.raises(UsageError, match=remedy):
            db._cache.cached(600, schema="{tenant}", **options)(lambda tenant: tenant)


@pytest.mark.parametrize("is_automatic", [True, False])
def test_function_needs_no_schema_if_the_table_is_qualified_or_the_user_vouches_for_it(process, is_automatic):
    process("first.product", key="qualified", is_automatic=is_automatic, schema=None)[1].warm("second")
    process("product", key="tenant:1", is_automatic=is_automatic, schema=None, keys_identify_tenant=True)[
        1
    ].warm("first")


@pytest.mark.parametrize("is_automatic", [True, False])
@pytest.mark.parametrize("schema", [None, "second"])
def test_outer_call_without_the_schema_of_an_inner_hit_is_not_cached(process, is_automatic, schema):
    (db, inner), outer = process("product", is_automatic=is_automatic), CountedReads()
    inner.warm("first")
    cached = db._cache.cached(
        600, key="outer:first", schema=schema, depends=db if is_automatic else [db.rows("product")]
    )
    outer.function = cached(lambda: outer.loaded(inner.function("first")))
    assert not any(outer.is_hit() for _ in range(4))


def test_outer_call_does_not_inherit_the_statement_that_keys_identify_the_tenant(process):
    _, inner = process("product", is_automatic=True, schema=None, keys_identify_tenant=True)
    inner.warm("first")
    (db, _), outer = process("product"), CountedReads()
    cached = db._cache.cached(600, key="outer", depends=db)
    outer.function = cached(lambda: outer.loaded(inner.function("first")))
    assert not any(outer.is_hit() for _ in range(4))
