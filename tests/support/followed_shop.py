"""A schema that a real follower follows, for the tests of `depends=db`."""

import itertools

import psycopg
import sqlalchemy as sa
from sqlalchemy.orm import DeclarativeBase, Mapped, mapped_column
from support.cached_reads import MAX_LAG_S, ORDERS_SQL, CountedReads

from pycluster.client.patterns import Cache, Database

SCHEMA_SQL = """
CREATE INDEX ON orders (user_id);
CREATE TABLE counters (id int PRIMARY KEY, n int); INSERT INTO counters VALUES (1, 0);
CREATE TABLE audit (id serial PRIMARY KEY);
CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id);
CREATE TABLE events_low PARTITION OF events FOR VALUES FROM (0) TO (100);
CREATE TABLE events_high PARTITION OF events FOR VALUES FROM (100) TO (200);
CREATE TABLE animals (id int PRIMARY KEY); CREATE TABLE cats (PRIMARY KEY (id)) INHERITS (animals);
CREATE TABLE notes (id int PRIMARY KEY); INSERT INTO notes VALUES (1), (2);
CREATE TABLE shares (id int PRIMARY KEY);
CREATE TABLE private (id int PRIMARY KEY); ALTER TABLE private ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON private USING (id = current_setting('app.user')::int);
CREATE TABLE events_secured PARTITION OF events FOR VALUES FROM (200) TO (300);
ALTER TABLE events_secured ENABLE ROW LEVEL SECURITY;
CREATE VIEW late AS SELECT 'now'::text::date > '2000-01-01' FROM counters;
CREATE TABLE keyless (id int);
CREATE SCHEMA tenant; CREATE TABLE tenant.counters (id int PRIMARY KEY, n int);
INSERT INTO tenant.counters VALUES (1, 0);
CREATE MATERIALIZED VIEW totals AS SELECT count(*) FROM orders;
CREATE VIEW recent AS SELECT id FROM orders WHERE CURRENT_DATE > '2000-01-01';
CREATE FUNCTION order_count() RETURNS int8 IMMUTABLE LANGUAGE sql AS 'SELECT count(*) FROM orders';
CREATE FUNCTION doubled(counters) RETURNS int LANGUAGE sql AS 'SELECT 2 * $1.n';
CREATE FUNCTION plus_orders(int, int) RETURNS int LANGUAGE sql AS 'SELECT count(*)::int FROM orders';
CREATE OPERATOR ### (FUNCTION = plus_orders, LEFTARG = int, RIGHTARG = int);
CREATE AGGREGATE sum_orders(int) (SFUNC = plus_orders, STYPE = int);
CREATE VIEW counted AS SELECT order_count() FROM counters;
CREATE VIEW plain AS TABLE counters;
CREATE EXTENSION citext;
"""
COUNTER, INCREMENT = "SELECT n FROM counters", "UPDATE counters SET n = n + 1"


class Base(DeclarativeBase):
    pass


class Order(Base):
    __tablename__ = "orders"
    id: Mapped[int] = mapped_column(primary_key=True)
    user_id: Mapped[int]
    item: Mapped[str]


class Shop:
    """A followed schema, and a watched connection in autocommit mode."""

    def __init__(self, database):
        database.execute(ORDERS_SQL + SCHEMA_SQL)
        self.database, self.numbers = database, itertools.count(1)
        self.follower = database.follow(args=("--schema=public", "--schema=tenant")).process.pid
        self.cache = Cache(database.client, prefix=f"{database.name}:")
        self.db = Database(self.cache, database.name, max_lag=MAX_LAG_S, keys_identify_tenant=True)
        self.connection = self.connect()
        self.engine = sa.create_engine(self.url("psycopg"))
        self.cached(COUNTER).warm()  # with several databases, a process's first call is not stored

    def url(self, driver):
        return sa.make_url(self.database.dsn).set(drivername=f"postgresql+{driver}")

    def connect(self, autocommit=True, **options):
        return self.db.watch(psycopg.connect(self.database.dsn, autocommit=autocommit, **options))

    def rows(self, sql, connection=None):
        return [list(row) for row in (connection or self.connection).execute(sql)]

    def write(self, sql, *params):
        self.database.execute(sql, *params)
        self.db.sync()

    def cached(self, loader, **options):
        """Cache a function without arguments, or a query, under a new key."""
        reads = CountedReads()
        options.setdefault("depends", self.db)

        @self.cache.cached(600, key=f"value:{next(self.numbers)}", **options)
        def value():
            return reads.loaded(self.rows(loader) if isinstance(loader, str) else loader())

        reads.function = value
        return reads

    def assert_tracks(self, reads, write, uncached):
        """Assert that the first call is cached, that it survives an unrelated write, and reflects `write`."""
        before = reads.function()
        self.write("INSERT INTO audit DEFAULT VALUES")
        assert reads.is_hit()
        self.write(write)
        assert reads.function() == uncached() != before
        assert reads.is_hit()


def assert_not_cached(reads, caplog, reason):
    assert [reads.is_hit() for _ in range(3)] == [False] * 3
    assert sum(reason in message for message in caplog.messages) == 1, caplog.text
