"""Measures the CPU time that the database hooks add to queries outside cached functions.

Hooks cannot be removed, so the laps alternate between a process with hooks and a process without.
"""

import contextlib
import importlib
import itertools
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

import sqlalchemy as sa
from sqlalchemy import orm

from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Database

DRIVERS = ("psycopg", "psycopg2")
ORM_QUERIES = ("Django", "Django in atomic", "Django write", "SQLAlchemy", "SQLAlchemy session")
RAW_QUERIES = ("raw", "raw in a transaction", "raw write")
LAPS, QUERIES_PER_LAP = 200, 10
_SELECT = "SELECT id, user_id, status FROM orders WHERE id = %s"


def overhead_percent(dsn: str, address: tuple[str, int], driver: str, scale: float) -> dict[str, float]:
    """Return the median overhead of each kind of query, over laps that alternate between the processes."""
    with contextlib.ExitStack() as stack:
        command = [sys.executable, "-m", __name__, dsn, driver]
        environment = os.environ | {"PYTHONHASHSEED": "0"}  # both processes get the same collisions
        workers = [
            stack.enter_context(
                subprocess.Popen(args, stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=environment)
            )
            for args in ([*command, address[0], str(address[1])], command)
        ]

        def cpu_s(side: int, name: str) -> float:
            requests, replies = workers[side].stdin, workers[side].stdout
            assert requests is not None
            assert replies is not None
            requests.write(f"{name}\n".encode())
            requests.flush()
            return float(replies.readline())

        def measure(name: str) -> float:
            orders = itertools.islice(itertools.cycle([(0, 1), (1, 0)]), 1 + int(LAPS * scale))
            _warm_up, *turns = ({side: cpu_s(side, name) for side in order} for order in orders)
            return 100 * (statistics.median(one[0] / one[1] for one in turns) - 1)

        return {name: measure(name) for name in (*ORM_QUERIES, *RAW_QUERIES)}


def _queries(url: sa.URL) -> dict[str, tuple[Callable[[], Any], Callable[[int], object]]]:
    """Return the context of a lap and the query, for each name."""
    from django.db import connection, models, transaction

    fields = {"user_id": models.IntegerField(), "status": models.TextField(), "__module__": __name__}
    meta = type("Meta", (), {"app_label": "bench", "db_table": "orders"})
    manager = type("Order", (models.Model,), {**fields, "Meta": meta}).objects  # type: ignore[attr-defined]

    class Base(orm.DeclarativeBase):
        pass

    class Order(Base):
        __tablename__ = "orders"
        id: orm.Mapped[int] = orm.mapped_column(primary_key=True)
        user_id: orm.Mapped[int]
        status: orm.Mapped[str]

    engine = sa.create_engine(url)
    session = orm.Session(engine)
    connection.ensure_connection()

    def select(source: orm.Session, number: int) -> object:
        return source.scalars(sa.select(Order).where(Order.id == number)).one()

    def in_new_session(number: int) -> object:
        with orm.Session(engine) as own:
            return select(own, number)

    def raw(sql: str, number: int) -> object:
        with connection.connection.cursor() as cursor:
            cursor.execute(sql, [number])
            return cursor.description and cursor.fetchall()

    plain, update = contextlib.nullcontext, "UPDATE orders SET status = 'open' WHERE id = %s"
    return {
        "Django": (plain, lambda number: manager.get(id=number)),
        "Django in atomic": (transaction.atomic, lambda number: manager.get(id=number)),
        "Django write": (plain, lambda number: manager.filter(id=number).update(status="open")),
        "SQLAlchemy": (session.begin, lambda number: select(session, number)),
        "SQLAlchemy session": (plain, in_new_session),
        "raw": (plain, lambda number: raw(_SELECT, number)),
        "raw in a transaction": (transaction.atomic, lambda number: raw(_SELECT, number)),
        "raw write": (plain, lambda number: raw(update, number)),
    }


def _serve_laps(dsn: str, driver: str, *address: str) -> None:
    """Run a lap for each name on stdin, and print its CPU time. With an address, install all hooks first."""
    import django
    from django.conf import settings

    if driver == "psycopg2":
        sys.modules["psycopg"] = None  # type: ignore[assignment]  # Django would prefer it
    importlib.import_module(driver)
    url = sa.make_url(dsn).set(drivername=f"postgresql+{driver}")
    server = {"NAME": url.database, "USER": url.username, "HOST": url.host, "PORT": url.port}
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **server}})
    django.setup()
    if address:
        db = Database(cache := Cache(Cluster(address[0], int(address[1]))), str(url.database))
    queries = _queries(url)
    if address:
        cache.get_or_load(f"hooks:{time.time()}", lambda: str(queries["Django"][1](1)), 1, depends=db)
    for line in sys.stdin:
        context, query = queries[line.strip()]
        started_s = time.process_time()
        with context():
            for number in range(QUERIES_PER_LAP):
                query(number)
        print(time.process_time() - started_s, flush=True)


if __name__ == "__main__":
    _serve_laps(*sys.argv[1:])
