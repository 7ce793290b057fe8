"""Selects the hooks for a connection that an ORM has opened, and installs only those of its driver."""

from typing import Any

from pycluster.client.patterns.database.dbapi_hooks import DbapiConnection, is_psycopg, unwrap
from pycluster.client.patterns.database.installation import require
from pycluster.client.patterns.database.watched_connection import WatchedConnection


def watch(connection: Any, driver: Any) -> WatchedConnection | None:
    """Start watching a connection. The caller must keep the result for as long as the connection.

    Return None if the driver is not supported.

    Args:
        connection: The DB-API connection.
        driver: The driver's own connection. It differs if SQLAlchemy adapts an async driver.
    """
    watched: WatchedConnection | None
    if is_psycopg(driver := unwrap(driver)):
        watched = (hooks := require("psycopg", "psycopg_hooks.install")) and hooks.watch(driver)
    elif hasattr(driver, "pgconn_ptr"):
        watched = (hooks := require("psycopg2", "psycopg2_hooks.install")) and hooks.watch(driver)
    else:
        name = type(driver).__module__.partition(".")[0]
        if name in ("asyncpg", "pg8000") and not require(name, f"raw_statements.install_for_{name}"):
            return None
        watched = DbapiConnection(connection, driver)
    return watched
