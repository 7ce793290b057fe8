"""Tests of Django's ORM, which `test_django_orm.py` runs in a separate process."""
# mypy: allow-subclassing-any, allow-untyped-decorators

import asyncio
import contextlib
import datetime
import functools
import itertools
import json
import os
import pickle
import sys
import types
import uuid
from concurrent.futures import ThreadPoolExecutor

import django
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from django.conf import settings
from django.core.cache import cache, caches
from django.core.cache.backends.base import BaseCache
from django.db import DataError, connection, connections, models, transaction
from django.test.utils import setup_test_environment, teardown_test_environment
from django.utils.functional import SimpleLazyObject
from django.utils.translation import gettext_lazy
from support.cached_reads import MAX_LAG_S, CountedReads, suspended

from pycluster.client.errors import UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import Database
from pycluster.client.patterns.cache.loading import holders
from pycluster.client.patterns.database import transactions
from pycluster.client.patterns.freshness import commits
from pycluster.client.patterns.values.comparison import has_same_content

SITE = json.loads(os.environ["TEST_SITE"])
DATABASE = {
    "ENGINE": "django.db.backends.postgresql",
    "NAME": SITE["name"],
    "USER": "postgres",
    "HOST": "127.0.0.1",
    "PORT": SITE["port"],
}
# Unpickling a QuerySet looks up its model's app.
sys.modules["shop"] = app = types.ModuleType("shop")
app.__file__ = __file__
settings.configure(
    INSTALLED_APPS=["shop"],
    DATABASES={
        "default": DATABASE,
        "sqlite": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"},
        "option": DATABASE | {"OPTIONS": {"isolation_level": 3}},
        "server": DATABASE | {"OPTIONS": {"options": "-c default_transaction_isolation=serializable"}},
    },
    CACHES={
        "default": {
            "BACKEND": "pycluster.client.patterns.django.ClusterCache",
            "LOCATION": SITE["url"],
            "KEY_PREFIX": SITE["name"],
            "OPTIONS": {"serializer": "pickle", "timeout_s": 60},
        },
        "local": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"},
        "dummy": {"BACKEND": "django.core.cache.backends.dummy.DummyCache"},
    },
)
django.setup()
get_bound_before_the_hooks = caches["local"].get


class Base(models.Model):
    class Meta:
        abstract, app_label = True, "shop"


class Order(Base):
    user_id = models.IntegerField()
    item = models.TextField()

    class Meta(Base.Meta):
        db_table = "orders"


class Place(Base):
    code = models.UUIDField(db_column="Code", unique=True, default=uuid.uuid4)

    class Meta(Base.Meta):
        db_table = '"Sales"."Places"'


class Visit(Base):
    day = models.DateField()

    class Meta(Base.Meta):
        db_table = "visits"


class Cafe(Place):
    seats = models.IntegerField()

    class Meta:
        app_label, db_table = "shop", "cafes"


class SmallCafe(Cafe):
    class Meta:
        app_label, proxy = "shop", True


class PrefixedField(models.TextField):
    def get_prep_value(self, value):
        return f"prefix:{value}"


class LowercaseField(models.TextField):
    def get_placeholder_sql(self, value, compiler, connection):
        return "lower(%s)", (value,)


class Label(Base):
    text = LowercaseField()


class Review(Base):
    place = models.ForeignKey(Place, models.DO_NOTHING, to_field="code", related_name="+")
    cafe = models.ForeignKey(Cafe, models.DO_NOTHING, related_name="+")
    text = PrefixedField()
    orders = models.ManyToManyField(Order, related_name="+")


# The hooks are installed while this transaction is open.
with transaction.atomic():
    Order.objects.create(user_id=0, item="rolled back")
    db = Database(cache, SITE["name"], max_lag=MAX_LAG_S)
    STATE_OF_EARLIER_TRANSACTION = db._tracker.transaction_state().name
    transaction.set_rollback(True)

reads, users = CountedReads(), itertools.count(1)


@cache.cached(600, key="items:{user}", depends=[db.rows(Order, user_id="{user}")])
def items(user, alias="default"):
    return reads.loaded([order.item for order in Order.objects.using(alias).filter(user_id=user)])


reads.function = items


@pytest.fixture
def user():
    """A user with one order, whose items are cached. The follower is suspended."""
    user = next(users)
    Order.objects.create(user_id=user, item="old")
    db.sync(connection)
    with suspended(SITE["follower"]):
        reads.warm(user)
        yield user


def execute(sql, *params, alias="default"):
    with connections[alias].cursor() as cursor:
        cursor.execute(sql, params or None)


def execute_elsewhere(sql):
    with contextlib.closing(connection.Database.connect(**connection.get_connection_params())) as other:
        other.cursor().execute(sql)
        other.commit()


def in_thread(function, *args):
    def run():
        with contextlib.closing(connections["default"]):
            return function(*args)

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(run).result()


def copy(user):
    with connection.cursor() as cursor, cursor.copy("COPY orders (user_id, item) FROM STDIN") as rows:
        rows.write_row((user, "new"))


def bulk_update(user):
    Order.objects.bulk_update([Order(id=Order.objects.get(user_id=user).id, item="new")], ["item"])


def commit_manually(user):
    transaction.set_autocommit(False)
    execute(INSERT, user)
    transaction.commit()
    execute("SELECT 1")
    assert "new" in in_thread(items, user)
    transaction.rollback()
    transaction.set_autocommit(True)


INSERT = "INSERT INTO orders (user_id, item) VALUES (%s, 'new')"
WRITES = {
    "create": lambda user: Order.objects.create(user_id=user, item="new"),
    "bulk_update": bulk_update,
    "raw": lambda user: execute(INSERT, user),
    "executemany": lambda user: connection.cursor().executemany(INSERT, [(user,)]),
    "callproc": lambda user: connection.cursor().callproc("add_order", [user]),
    "function": lambda user: execute("SELECT add_order(%s)", user),
    "cte": lambda user: execute(f"WITH added AS ({INSERT} RETURNING id) SELECT * FROM added", user),
    "copy": copy,
    "driver": lambda user: connection.connection.execute(INSERT, [user]),
}
COMMITS = {
    "manual": commit_manually,
    "sql": lambda user: [execute("BEGIN"), execute(INSERT, user), execute("COMMIT")],
    "thread": lambda user: in_thread(execute, INSERT, user),
}


@pytest.mark.parametrize("name", WRITES | COMMITS)
def test_process_reads_its_own_commit(user, name):
    (WRITES | COMMITS)[name](user)
    assert "new" in items(user)


@pytest.mark.parametrize("name", WRITES)
def test_uncommitted_write_is_seen_only_by_its_transaction(user, name):
    with transaction.atomic():
        WRITES[name](user)
        assert "new" in items(user)
        assert in_thread(reads.is_hit, user)
        transaction.set_rollback(True)
    db._tracker.last_commit = None  # as in another process
    commits.table_times_ns.clear()
    assert items(user) == ["old"]


def test_transaction_that_predates_the_hooks_counts_as_writing():
    assert STATE_OF_EARLIER_TRANSACTION == "WRITING"


def test_on_commit_callback_reads_the_commit(user):
    seen = []
    with transaction.atomic():
        transaction.on_commit(lambda: seen.extend(items(user)))
        execute(INSERT, user)
    assert "new" in seen


def test_read_only_transaction_reads_and_fills_the_cache(user):
    with transaction.atomic(), transaction.atomic():
        assert reads.is_hit(user)
        Order.objects.filter(item__iexact="a", id__in=[1]).aggregate(models.Count("id"))
        assert [reads.is_hit(one) for one in (user, -user, -user)] == [True, False, True]


@pytest.mark.parametrize(
    ("alias", "sql"),
    [("option", ""), ("server", ""), ("default", "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")],
)
def test_snapshot_transaction_bypasses_the_cache(user, alias, sql):
    with transaction.atomic(alias):
        if sql:
            execute(sql)
        assert [reads.is_hit(user, alias) for _ in range(2)] == [False, False]
    assert reads.is_hit(user, alias)


def test_result_from_a_snapshot_that_the_hooks_missed_is_not_stored(user):
    execute("SELECT set_config(%s, 'repeatable read', false)", "default_transaction_isolation")
    try:
        with transaction.atomic():
            execute("SELECT 1")
            execute_elsewhere(INSERT % -user)
            assert items(-user) == []
        assert items(-user) == ["new"]
    finally:
        connection.close()


def test_failed_statement_keeps_its_error_and_the_savepoint(user):
    with transaction.atomic():
        with pytest.raises(DataError), transaction.atomic():
            execute("SELECT 1 / 0")
        assert reads.is_hit(user)


def test_sync_rejects_only_uncommitted_writes():
    with transaction.atomic():
        execute("SELECT pg_current_wal_lsn()")
        db.sync(connection)
        execute(INSERT, 0)
        with pytest.raises(UsageError, match="uncommitted writes"):
            db.sync(connection)
        with pytest.raises(UsageError, match="uncommitted writes"):
            async_to_sync(db.sync_async)(connection)
    asyncio.run(db.sync_async(connection))


def test_async_function_caches_a_queryset_and_follows_transactions(user):
    counted = CountedReads()

    @cache.cached(600, key="async:{user}", depends=[db.rows(Order, user_id="{user}")])
    async def async_items(user):
        return counted.loaded(Order.objects.filter(user_id=user).values_list("item", flat=True))

    async def read_and_write():
        assert [await counted.is_hit_async(user) for _ in range(2)] == [False, True]
        await sync_to_async(transaction.set_autocommit)(False)
        await Order.objects.filter(user_id=user).aupdate(item="new")
        assert list(await async_items(user)) == ["new"]
        await sync_to_async(transaction.commit)()
        await sync_to_async(transaction.set_autocommit)(True)
        assert list(await async_items(user)) == ["new"]

    counted.function = async_items
    asyncio.run(read_and_write())


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    ("key", "options", "is_cached"),
    [
        ("{tenant}:{day}", {"schema": "{tenant}"}, True),
        ("{tenant}:{day}", {}, False),
        ("{tenant}", {"schema": "{tenant}"}, False),
        ("{tenant}", {"schema": "{tenant}", "fixed_dates": True}, True),
    ],
)
def test_schema_and_dates_must_be_declared(key, options, is_cached, is_async):
    counted = CountedReads()

    def visits(tenant, day):
        return counted.loaded(Visit.objects.filter(day__gte=day).count())

    async def visits_async(tenant, day):
        return counted.loaded(await Visit.objects.filter(day__gte=day).acount())

    cached = cache.cached(600, key=f"visits{next(users)}:{key}", depends=db, **options)
    function, arguments = cached(visits_async if is_async else visits), ("public", datetime.date.today())
    counted.function = async_to_sync(function) if is_async else function
    db.sync()
    assert [counted.is_hit(*arguments) for _ in range(3)][-1] == is_cached


def test_calls_bypass_the_cache_while_django_tests_use_another_database(user, monkeypatch):
    monkeypatch.setattr(transactions, "test_databases", {})
    setup_test_environment()
    try:
        execute("SELECT 1")
        assert reads.is_hit(user)
        monkeypatch.setitem(connection.settings_dict, "NAME", f"test_{SITE['name']}")
        execute("SELECT 1")
        assert not reads.is_hit(user)
    finally:
        teardown_test_environment()


def test_global_queryset_is_evaluated_again_for_each_load():
    query = Order.objects.filter(user_id=-1_000).values_list("item", flat=True)
    function = cache.cached(600, key="global", depends=[db.rows(Order)])(lambda: query)
    assert list(function()) == []
    execute(INSERT, -1_000)
    assert list(function()) == ["new"]


@pytest.mark.parametrize("field", ["pk", "code", "seats"])
def test_inherited_model_is_invalidated_by_each_of_its_tables(field):
    cafe, counted = Cafe.objects.create(seats=next(users)), CountedReads()
    lookup = {field: getattr(cafe, field)}
    counted.function = cache.cached(600, key=f"cafe:{field}", depends=[db.rows(SmallCafe, **lookup)])(
        lambda: counted.loaded(SmallCafe.objects.filter(**lookup).count())
    )
    for sql in ("cafes SET seats = seats WHERE place_ptr_id", '"Sales"."Places" SET id = id WHERE id'):
        counted.warm()
        execute_elsewhere(f"UPDATE {sql} = {cafe.pk}")
        db.sync()
        assert not counted.is_hit()


def selected(model, **equal):
    return {
        one.table: [(each.column, each.convert and each.convert(each.value)) for each in one.conditions]
        for one in db.rows(model, **equal).selections
    }


def test_lookups_are_translated_to_columns_and_database_values():
    cafe = Cafe(id=3, place_ptr_id=3)
    assert selected(SmallCafe, id="3") == {"cafes": [("place_ptr_id", 3)], "Sales.Places": [("id", 3)]}
    assert selected(Cafe, code=cafe.code.hex) == {"cafes": [], "Sales.Places": [("Code", cafe.code)]}
    assert selected(Review, place=SimpleLazyObject(lambda: cafe), cafe=cafe, cafe_id__exact=4, text="a") == {
        "shop_review": [("place_id", cafe.code), ("cafe_id", 3), ("cafe_id", 4), ("text", "prefix:a")]
    }
    assert selected(Review.orders.through, order=Order(id=5)) == {"shop_review_orders": [("order_id", 5)]}
    assert db.rows(Order, pk__in=range(2)).selections[0].conditions[0].value == [0, 1]
    with pytest.raises(ValueError, match="not a single value"):
        selected(Order, item=models.F("id"))
    with pytest.raises(ValueError, match="does not compare"):
        selected(Label, text="A")


@pytest.mark.parametrize(
    ("model", "keyword", "message"),
    [
        (Order, "id__gt", "only by equality"),
        (Order, "item__iexact", "only by equality"),
        (Review, "cafe__seats", "each related model"),
        (Review, "orders", "Review.orders.through"),
        (Order, "name", "use one of id, user_id, item"),
        (Base, "id", "abstract"),
        (Order(), "id", "a Django model"),
    ],
)
def test_unsupported_lookup_is_rejected(model, keyword, message):
    with pytest.raises(UsageError, match=message):
        db.rows(model, **{keyword: 1})


def test_only_a_thread_with_a_connection_may_hold_one():
    execute("SELECT 1")
    assert holders.may_hold_connection()
    assert not in_thread(holders.may_hold_connection)

    async def check():
        return holders.may_hold_connection()

    assert in_thread(asyncio.run, check())


@pytest.mark.parametrize("kind", ["new connection", "atomic", "async"])
def test_automatic_dependency_is_on_the_filtered_rows(kind):
    def load(user):
        return counted.loaded([order.item for order in Order.objects.filter(user_id=user)])

    async def load_async(user):
        return counted.loaded([order.item async for order in Order.objects.filter(user_id=user)])

    def call():
        connection.close()
        with transaction.atomic() if kind == "atomic" else contextlib.nullcontext():
            return async_to_sync(cached)(user) if kind == "async" else cached(user)

    counted, user = CountedReads(), next(users)
    cached = cache.cached(600, key=f"automatic:{kind}:{{user}}", depends=db)(
        load_async if kind == "async" else load
    )
    counted.function = call
    counted.warm()
    for buyer, expected in ((next(users), (True, [])), (user, (False, ["tea"]))):
        execute_elsewhere(f"INSERT INTO orders (user_id, item) VALUES ({buyer}, 'tea')")
        db.sync()
        assert (counted.is_hit(), call()) == expected


@pytest.mark.parametrize("kind", ["extra", "RawSQL", "template"])
def test_raw_sql_that_escapes_the_conjunction_prevents_narrowing(kind):
    counted, user, other = CountedReads(), next(users), next(users)
    orders, escape = Order.objects.filter(user_id=user), f"true) or (user_id = {other}"
    flag = models.BooleanField()
    orders = {
        "extra": orders.extra(where=[escape]),
        "RawSQL": orders.filter(models.expressions.RawSQL(escape, [], flag)),
        "template": orders.filter(models.Func(template=f"true OR user_id = {other}", output_field=flag)),
    }[kind]
    cached = cache.cached(600, key=f"raw:{user}", depends=db)
    counted.function = cached(lambda: counted.loaded([order.item for order in orders.all()]))
    counted.warm()
    execute_elsewhere(f"INSERT INTO orders (user_id, item) VALUES ({other}, 'tea')")
    db.sync()
    assert counted.function() == ["tea"]


@pytest.mark.parametrize(
    ("condition", "is_cached", "warns"),
    [
        (models.Q(item="Today") | models.Q(item__icontains="buy now"), True, False),
        (
            models.Q(
                models.expressions.RawSQL("%s::date > '2000-01-01'", ["Today"], models.BooleanField()),
                item="Today",
            ),
            False,
            True,
        ),
        (models.Q(id__in=[]), False, False),
    ],
)
def test_time_word_in_a_text_filter_and_empty_filter_log_no_warning(caplog, condition, is_cached, warns):
    counted = CountedReads()
    cached = cache.cached(600, key=f"word:{next(users)}", depends=db)
    counted.function = cached(lambda: counted.loaded(Order.objects.filter(condition).count()))
    db.sync()
    counted.function()
    assert (counted.is_hit(), "not caching" in caplog.text) == (is_cached, warns)


@pytest.mark.parametrize(
    ("read", "reason"),
    [
        (lambda: execute("SELECT 1", alias="sqlite"), "a sqlite database"),
        (lambda: cache.get("any"), "cached value"),
        (lambda: "any" in cache, "cached value"),
        (lambda: cache.ttl("any"), "cached value"),
        (lambda: cache.add("added", 1), "cached value"),
        (lambda: cache.keys("any"), "cached value"),
        (lambda: caches["local"].get_or_set("any", 1), "Django's LocMemCache"),
        (lambda: get_bound_before_the_hooks("any"), "Django's LocMemCache"),
        (lambda: async_to_sync(caches["local"].aget_many)(["any"]), "Django's LocMemCache"),
    ],
)
def test_automatic_dependencies_are_in_doubt_with_another_source(caplog, read, reason):
    db._tracker._warned_ns.clear()
    counted = CountedReads()
    cached = cache.cached(600, key=f"other:{next(users)}", depends=db)
    counted.function = cached(lambda: counted.loaded([Order.objects.count(), read()]))
    assert (counted.is_hit(), counted.is_hit(), reason in caplog.text) == (False, False, True)


def test_backend_that_a_loader_imports_is_noticed_and_dummy_cache_is_harmless():
    @functools.cache
    def backend():
        class Late(BaseCache):
            async def aget(self, key):
                return key

        return Late({})

    for read, is_cached in (
        (lambda: async_to_sync(backend().aget)("any"), False),
        (lambda: caches["dummy"].get("any"), True),
    ):
        counted = CountedReads()
        loader = functools.partial(
            lambda one, extra: one.loaded([Order.objects.count(), extra()]), counted, read
        )
        counted.function = cache.cached(600, key=f"late:{next(users)}", depends=db)(loader)
        assert [counted.is_hit() for _ in range(3)] == [False, is_cached, is_cached]


def test_plain_read_in_a_loader_with_declared_rows_logs_a_warning(caplog):
    cache.cached(600, key="declared get", depends=[db.rows(Order)])(lambda: cache.get("inner"))()
    assert f"can stay stale (key {describe_key(cache.make_key('inner'))} at {__file__}" in caplog.text


def test_querysets_are_compared_by_their_rows_and_lazy_strings_by_their_text(user):
    def stored(ids, text="Yes"):
        return pickle.loads(pickle.dumps([Order.objects.filter(user_id__in=ids), gettext_lazy(text)]))

    assert has_same_content(stored([user, -7]), stored([-7, user]))
    assert not has_same_content(stored([user]), stored([-7]))
    assert not has_same_content(stored([user]), stored([user], "No"))


def test_raw_queryset_is_cached(user):
    query = Order.objects.raw(f"SELECT * FROM {Order._meta.db_table} WHERE user_id = %s", [user])
    function = cache.cached(600, key="raw queryset", depends=db)(lambda: query)
    assert [[one.item for one in function()] for _ in range(3)] == [["old"]] * 3
