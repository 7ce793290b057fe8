"""The program of `test_generated_queries.py`. Its few distinct values make most writes matter to a query."""
# mypy: allow-subclassing-any, allow-untyped-decorators

import functools
import json
import random
import sys
from typing import Any, NamedTuple

import django
import psycopg
import sqlalchemy as sa
from django.conf import settings
from django.core.cache import cache, caches
from django.db import models
from django.db.models import Count, Exists, F, OuterRef, Q, Subquery, Window
from django.db.models.functions import RowNumber
from sqlalchemy import orm
from support.cached_reads import MAX_LAG_S

from pycluster.client.patterns import Database
from pycluster.client.patterns.django.clients import CLIENTS

QUERIES_PER_FORM = 2
SITE = json.loads(sys.argv[1])
DSN = f"postgresql://postgres@127.0.0.1:{SITE['port']}/{SITE['name']}"
DATABASE = {"NAME": SITE["name"], "USER": "postgres", "HOST": "127.0.0.1", "PORT": SITE["port"]}
settings.configure(
    DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **DATABASE}},
    CACHES={
        alias: {
            "BACKEND": "pycluster.client.patterns.django.ClusterCache",
            "LOCATION": SITE["url"],
            "KEY_PREFIX": SITE["name"],
            "OPTIONS": {"serializer": "pickle", "timeout_s": 60} | options,
        }
        for alias, options in {"default": {}, "verifying": {"verify_hits": 1}}.items()
    },
    INSTALLED_APPS=["__main__"],
    TIME_ZONE="Asia/Tokyo",  # a new connection then runs a query of its own
    USE_TZ=False,
)
django.setup()
rng, engine = random.Random(SITE["seed"]), sa.create_engine(DSN.replace("postgresql", "postgresql+psycopg"))
db = Database(cache, SITE["name"], max_lag=MAX_LAG_S)


class Customer(models.Model):
    region = models.TextField()

    class Meta:
        app_label, db_table = "__main__", "customers"


class Product(models.Model):
    price = models.IntegerField()

    class Meta:
        app_label, db_table = "__main__", "products"


class Order(models.Model):
    customer = models.ForeignKey(Customer, models.DO_NOTHING, related_name="orders")
    product = models.ForeignKey(Product, models.DO_NOTHING, null=True)
    status = models.TextField()

    class Meta:
        app_label, db_table, ordering = "__main__", "orders", ("id",)


class Base(orm.DeclarativeBase):
    pass


class CustomerRow(Base):
    __tablename__ = "customers"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    region: orm.Mapped[str]
    orders: orm.Mapped[list[OrderRow]] = orm.relationship(order_by="OrderRow.id", viewonly=True)


class ProductRow(Base):
    __tablename__ = "products"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    price: orm.Mapped[int]


class OrderRow(Base):
    __tablename__ = "orders"
    id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
    customer_id: orm.Mapped[int] = orm.mapped_column(sa.ForeignKey("customers.id"))
    product_id: orm.Mapped[int | None] = orm.mapped_column(sa.ForeignKey("products.id"))
    status: orm.Mapped[str]
    customer: orm.Mapped[CustomerRow] = orm.relationship(viewonly=True)
    product: orm.Mapped[ProductRow | None] = orm.relationship(viewonly=True)


class Filter(NamedTuple):
    """A condition on orders, for both ORMs."""

    django: Any
    sqlalchemy: Any


def key():
    return rng.randint(1, 4)


def status():
    return rng.choice(["open", "paid"])


def equality():
    column, draw = rng.choice(
        [("customer_id", key), ("product_id", key), ("id", lambda: rng.randint(1, 10)), ("status", status)]
    )
    first, second, attribute = draw(), draw(), getattr(OrderRow, column)
    if rng.random() < 0.3:
        return Filter(Q(**{f"{column}__in": [first, second]}), attribute.in_([first, second]))
    return Filter(Q(**{column: first}), attribute == first)


def condition(depth=2):
    kind = rng.choice(["and", "and", "or", "not", "equality"] if depth else ["equality", "equality", "other"])
    if kind == "equality":
        return equality()
    if kind == "other":
        number, region, twin = key(), rng.choice(["eu", "us"]), orm.aliased(OrderRow)
        buyers = Order.objects.filter(product_id=number).values("customer_id")
        buyer_rows = sa.select(twin.customer_id).where(twin.product_id == number)
        return rng.choice(
            [
                Filter(Q(product=None), OrderRow.product_id.is_(None)),
                Filter(Q(customer_id__gt=number), OrderRow.customer_id > number),
                Filter(Q(customer_id=F("product_id")), OrderRow.customer_id == OrderRow.product_id),
                Filter(Q(customer__region=region), OrderRow.customer.has(region=region)),
                Filter(Q(product__price=number), OrderRow.product.has(price=number)),
                Filter(Q(customer_id__in=buyers), OrderRow.customer_id.in_(buyer_rows)),
            ]
        )
    left, right = condition(depth - 1), condition(depth - 1)
    if kind == "not":
        return Filter(~left.django, ~left.sqlalchemy)
    if kind == "or":
        return Filter(left.django | right.django, left.sqlalchemy | right.sqlalchemy)
    return Filter(left.django & right.django, left.sqlalchemy & right.sqlalchemy)


def django_forms(where, other, number):
    orders, customers = Order.objects.filter(where), Customer.objects.order_by("id")
    own = Order.objects.filter(customer=OuterRef("customer")).order_by("-id")
    ranked = orders.annotate(rank=Window(RowNumber(), order_by="id"))
    return {
        "rows": lambda: list(orders.values_list()),
        "aggregate": lambda: orders.aggregate(Count("product")),
        "count of a slice": lambda: orders[:3].count(),
        "select_related": lambda: [
            (one.customer.region, one.product and one.product.price)
            for one in orders.select_related("customer", "product")
        ],
        "lazy relation": lambda: [one.customer.region for one in orders.all()],
        "prefetch_related": lambda: [
            [order.id for order in one.orders.all()]
            for one in customers.filter(id=number).prefetch_related("orders")
        ],
        "self-join": lambda: sorted(orders.values_list("id", "customer__orders__id")),
        "correlated subquery": lambda: list(orders.values_list("id", Subquery(own.values("id")[:1]))),
        "anti-join": lambda: list(customers.exclude(Exists(orders.filter(customer=OuterRef("id")))).values()),
        "outer join": lambda: list(
            customers.filter(Q(orders__product_id=number) | Q(orders=None)).values_list("id")
        ),
        "filtered aggregate": lambda: list(
            customers.annotate(n=Count("orders", filter=~Q(orders__product_id=number))).values_list("n")
        ),
        "union": lambda: sorted(
            orders.values_list("id").union(Order.objects.filter(other).values_list("id"))
        ),
        "window": lambda: list(ranked.filter(Q(rank=1) | Q(customer_id=number)).values_list("id")),
        "iterator": lambda: [one.status for one in orders.iterator()],
        "evaluated by pickle": lambda: {"lazy": orders.values_list("id", "status")},
    }


def sqlalchemy_forms(where, other, number):
    orders, twin = sa.select(OrderRow).where(where).order_by(OrderRow.id), orm.aliased(OrderRow)
    ids, customers = sa.select(OrderRow.id).where(where), sa.select(CustomerRow).filter_by(id=number)
    joined = sa.and_(OrderRow.customer_id == CustomerRow.id, OrderRow.product_id == number)

    def rows(statement):
        return lambda session: sorted(map(repr, map(tuple, session.execute(statement))))

    def prices(statement):
        return lambda session: [one.product and one.product.price for one in session.scalars(statement)]

    def order_ids(statement):
        return lambda session: [[row.id for row in one.orders] for one in session.scalars(statement).unique()]

    forms = {
        "columns": rows(ids.add_columns(OrderRow.status)),
        "lazy relationship": prices(orders),
        "joinedload": prices(orders.options(orm.joinedload(OrderRow.product))),
        "lazy collection": order_ids(customers),
        "selectinload": order_ids(customers.options(orm.selectinload(CustomerRow.orders))),
        "joinedload with a limit": order_ids(customers.options(orm.joinedload(CustomerRow.orders)).limit(1)),
        "self-join": rows(ids.add_columns(twin.id).join(twin, twin.customer_id == OrderRow.customer_id)),
        "outer join": rows(sa.select(CustomerRow.id, OrderRow.id).outerjoin(OrderRow, joined)),
        "union": rows(sa.union(ids, sa.select(OrderRow.id).where(other))),
        "cte": rows(sa.select(sa.func.count()).select_from(ids.cte())),
        "get": lambda session: session.get(ProductRow, number).price,
    }
    return {name: functools.partial(in_session, read) for name, read in forms.items()}


def in_session(read):
    with orm.Session(engine) as session:
        return read(session)


def raw_write():
    row, product = rng.randint(1, 10), rng.choice([key(), key(), "NULL"])
    return rng.choice(
        [
            f"INSERT INTO orders VALUES ({row}, {key()}, {product}, '{status()}') ON CONFLICT DO NOTHING",
            f"UPDATE orders SET customer_id = {key()} WHERE id = {row}",
            f"UPDATE orders SET product_id = {product} WHERE customer_id = {key()}",
            f"UPDATE new_orders SET status = '{status()}' WHERE product_id = {key()}",
            f"DELETE FROM orders WHERE id = {11 - row}; UPDATE orders SET id = 11 - id WHERE id = {row}",
            f"UPDATE customers SET region = CASE region WHEN 'eu' THEN 'us' ELSE 'eu' END WHERE id = {key()}",
            f"UPDATE products SET price = {key()} WHERE id = {key()}",
            f"TRUNCATE old_orders; INSERT INTO orders VALUES ({key()}, {key()}, {product}, 'paid')",
        ]
    )


def generate_queries():
    """Return the uncached queries by their descriptions, and the descriptions of those that select by key."""
    queries, narrow = {}, set()
    for index, forms in enumerate((django_forms, sqlalchemy_forms)):
        for name in forms(equality()[index], equality()[index], 1):
            for copy in range(QUERIES_PER_FORM):
                where, other, number = (condition() if copy else equality())[index], condition()[index], key()
                description = f"{forms.__name__} {name} {copy}: {where}, {other}, {number}"
                queries[description] = forms(where, other, number)[name]
                if not copy and name in NARROW_FORMS:
                    narrow.add(description)
    return queries, narrow


NARROW_FORMS = {
    *("rows", "aggregate", "select_related", "lazy relation", "prefetch_related", "iterator", "columns"),
    *("evaluated by pickle", "lazy relationship", "joinedload", "lazy collection", "selectinload", "get"),
}


def comparable(result):
    return list(result["lazy"]) if isinstance(result, dict) and "lazy" in result else result


def main():
    (queries, narrow), loaded = generate_queries(), set()
    names = list(queries)

    @cache.cached(600, key="query:{index}", depends=db)
    def cached(index):
        loaded.add(names[index])
        return queries[names[index]]()

    verifying = caches["verifying"]
    verified = verifying.cached(600, key="query:{index}", depends=db)(
        cached.__wrapped__
    )  # it shares the values of `cached`

    def reloaded_after(sql, *, compare=True):
        writer.execute(sql.encode())
        db.sync()
        loaded.clear()
        for index, name in enumerate(names):
            result = comparable(cached(index))
            assert not compare or result == comparable(queries[name]()), f"stale after {sql}: {name}"
        return loaded

    with psycopg.connect(DSN, autocommit=True) as writer:
        assert reloaded_after("SELECT 1") == set(names)
        for step in range(SITE["writes"]):
            if step % 5 == 0:
                assert not reloaded_after("INSERT INTO audit DEFAULT VALUES", compare=False), loaded
                unrelated = "INSERT INTO orders VALUES (99, 99, 99, 'x'); DELETE FROM orders WHERE id = 99"
                assert not narrow & reloaded_after(unrelated, compare=False), narrow & loaded
            reloaded_after(raw_write())
        for index in range(len(names)):
            verified(index)
            writer.execute(raw_write().encode())  # the next hit races with the follower
            verified(index)
    counts = CLIENTS.blocking_cache(verifying._config, verifying._cache_options).counts
    assert (counts.stale, counts.unverified) == (0, 0), counts
    assert counts.verified > len(names) / 4, counts


if __name__ == "__main__":
    main()
