"""Selects the hooks for a connection that an ORM has opened, and imports only those of its driver."""

from __future__ import annotations

from typing import Any

from pycluster.client.patterns.database.dbapi_hooks import DbapiConnection, is_psycopg
from pycluster.client.patterns.database.transactions import WatchedConnection


def watch(connection: Any, driver: Any) -> WatchedConnection:
    """Start watching a connection. The caller must keep the result for as long as the connection.

    Args:
        connection: The DB-API connection.
        driver: The driver's own connection. It differs if SQLAlchemy adapts an async driver.
    """
    if is_psycopg(driver):
        from pycluster.client.patterns.database import psycopg_hooks

        return psycopg_hooks.watch(driver)
    if hasattr(driver, "pgconn_ptr"):
        from pycluster.client.patterns.database.psycopg2_hooks import Psycopg2Connection

        return Psycopg2Connection(connection, driver)
    return DbapiConnection(connection, driver)
