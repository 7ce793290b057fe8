"""``scripts/bench follow``: invalidation from PostgreSQL, and the cost of the database hooks."""
