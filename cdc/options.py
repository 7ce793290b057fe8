"""The follower's options. Parsing them does not require psycopg."""

import logging
import stat
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import attrs

from pycluster.cdc.errors import ConfigurationError
from pycluster.runtime.secret_settings import read_secret_text

if TYPE_CHECKING:
    from pycluster.cdc.dsn import Dsn
    from pycluster.client.patterns.freshness.subscription import DatabaseKeys

log = logging.getLogger(__name__)


@attrs.frozen
class Scope:
    """The tables and schemas to follow.

    Attributes:
        tables: The columns to follow, by the table's name as the user gave it.
        schemas: The schemas in which all tables are followed that are safe to publish.
    """

    tables: Mapping[str, tuple[str, ...]]
    schemas: tuple[str, ...] = ()


@attrs.frozen(kw_only=True)
class FollowerOptions:
    """The arguments of `pycluster follow`.

    Attributes:
        database: The name under which clients find the database.
        primary: The server to follow.
        replicas: The standbys that loaders read from.
        scope: The tables and schemas.
        partitions: The number of partitions of the tags.
    """

    database: DatabaseKeys
    primary: Dsn
    replicas: tuple[Dsn, ...]
    scope: Scope
    partitions: int


def parse_scope(tables: Iterable[str], schemas: Iterable[str]) -> Scope:
    """Parse the values of `--table` and `--schema`. Raises ConfigurationError."""
    scope = Scope(parse_tables(tables), tuple(dict.fromkeys(schemas)))
    for name in scope.schemas:
        if "://" in name:
            raise ConfigurationError("--schema needs the name of a schema, not a connection string")
        if not name or not name.isprintable():
            raise ConfigurationError(f"invalid --schema {name!r}: use a name, such as public")
        if name.startswith("pg_") or name == "information_schema":
            raise ConfigurationError(f"invalid --schema {name}: PostgreSQL does not publish system schemas")
    if not scope.tables and not scope.schemas:
        raise ConfigurationError("no table to follow; add --schema public, or --table orders:id,user_id")
    return scope


def parse_tables(values: Iterable[str]) -> dict[str, tuple[str, ...]]:
    """Parse `--table NAME[:COLUMN,...]` values, and merge those of one table. Raises ConfigurationError."""
    tables: dict[str, tuple[str, ...]] = {}
    for value in values:
        name, colon, listed = value.partition(":")
        columns = listed.split(",") if colon else []
        if "://" in value:
            raise ConfigurationError("--table needs the name of a table, not a connection string")
        if not name or "" in columns or not value.isprintable():
            raise ConfigurationError(
                f"invalid --table {value!r}: use NAME or NAME:COLUMN,..., such as orders:id,user_id"
            )
        tables[name] = tuple(dict.fromkeys([*tables.get(name, ()), *columns]))
    return tables


def read_dsn_file(path: Path) -> list[str]:
    """Return the connection strings in a file, one per line. Raises SecretFileError."""
    text = read_secret_text(path)
    # Only a warning, because container platforms mount secrets with this mode by default.
    if (mode := path.stat().st_mode) & stat.S_IROTH and stat.S_ISREG(mode):
        log.warning("all users can read %s, which may contain a password; run `chmod o-r` on it", path)
    return split_dsn_lines(text)


def split_dsn_lines(text: str) -> list[str]:
    """Return the lines of `text`, without blank lines and comments."""
    return [line for line in map(str.strip, text.split("\n")) if line and not line.startswith("#")]
