"""Cached queries on a followed database, which are checked against the database itself."""

from typing import Any

from support.followed_database import FollowedDatabase

from pycluster.client.patterns import Cache, Database

MAX_LAG_S = 60
"""Long enough that only an invalidation, and never an expired lease, makes a query run again."""
ORDERS = """
CREATE TABLE orders (id int PRIMARY KEY, user_id int, note text);
ALTER TABLE orders REPLICA IDENTITY FULL;
INSERT INTO orders VALUES (1, 1, 'a'), (2, 2, 'b');
"""


class CachedQuery:
    """`SELECT * FROM table WHERE column = value`, cached with the matching dependency."""

    def __init__(
        self,
        database: FollowedDatabase,
        table: str = "orders",
        *,
        max_lag: float = MAX_LAG_S,
        schema: str | None = None,
        **equal: Any,
    ) -> None:
        self.database, self.loads, self._values = database, 0, tuple(equal.values())
        self._cache = Cache(database.client, prefix=f"{database.name}:")
        self.db = Database(self._cache, database.name, max_lag=max_lag)
        self._key, self._depends = f"{schema or ''}{table}:{equal}", [self.db.rows(table, **equal)]
        self._schema = schema
        conditions = "".join(f" AND {_quote(column)} IS NOT DISTINCT FROM %s" for column in equal)
        name = ".".join(map(_quote, table.split(".")))
        self.sql = f"SELECT left(t::text, 100) FROM {name} t WHERE true{conditions} ORDER BY 1 LIMIT 100"

    def query(self) -> list[str]:
        """Return the rows from the database."""
        return [row for (row,) in self.database.execute(self.sql, *self._values)]

    def read(self) -> list[str]:
        """Return the rows through the cache."""
        rows: list[str] = self._cache.get_or_load(
            self._key, self._load, 600, depends=self._depends, schema=self._schema
        )
        return rows

    def is_hit(self) -> bool:
        """Wait for the follower, check the cached result, and return whether it was a hit."""
        self.db.sync()
        loads = self.loads
        assert self.read() == self.query()
        return self.loads == loads

    def warm(self) -> CachedQuery:
        """Load the value, and check that it is then served from the cache."""
        self.is_hit()
        assert self.is_hit()
        return self

    def _load(self) -> list[str]:
        self.loads += 1
        return self.query()


def _quote(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'
