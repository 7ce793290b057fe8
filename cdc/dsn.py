"""Connection strings, parsed so that no message or traceback shows their passwords."""

import getpass
import os
import re
from collections.abc import Mapping
from typing import Final

import attrs
import psycopg
from psycopg.conninfo import conninfo_to_dict

from pycluster.cdc.errors import ConfigurationError

_ENV_VARS: Final = {
    "host": "PGHOST",
    "hostaddr": "PGHOSTADDR",
    "port": "PGPORT",
    "dbname": "PGDATABASE",
    "user": "PGUSER",
    "service": "PGSERVICE",
    "options": "PGOPTIONS",
}
# libpq ends the password at its first "@" or "/", and would report the rest as a host or a database.
_MATCH_UNESCAPED_PASSWORD: Final = re.compile(r"\w+://[^@/]*[@/][^?]*@").match


@attrs.frozen
class Dsn:
    """A libpq connection string.

    Attributes:
        label: Names the server in messages.
        parameters: The libpq parameters.
    """

    label: str
    parameters: Mapping[str, str] = attrs.field(repr=False)

    @classmethod
    def parse(cls, text: str, label: str) -> Dsn:
        """Parse a URL or `key=value` pairs. Raises ConfigurationError."""
        try:
            parsed = {name: str(value) for name, value in conninfo_to_dict(text).items()}
        except psycopg.Error, UnicodeError:
            parsed = None  # libpq's message quotes the string, so it must not become the error's context
        if (
            parsed is None
            or "\0" in text
            or _MATCH_UNESCAPED_PASSWORD(text)
            or not re.fullmatch(r"[0-9,]*", parsed.get("port", ""))
        ):
            raise ConfigurationError(
                f"the connection string of {label} is invalid; use postgresql://USER@HOST:PORT/DATABASE or "
                "'host=HOST dbname=DATABASE', and percent-encode special characters in a URL's password"
            )
        return cls(label, parsed)

    def get(self, name: str) -> str:
        """Return a parameter, or else the value of its environment variable, or else an empty string."""
        return self.parameters.get(name) or os.environ.get(_ENV_VARS[name], "")

    @property
    def has_several_hosts(self) -> bool:
        """Whether libpq chooses among several servers."""
        return "," in self.get("host") + self.get("hostaddr")

    def database_name(self) -> str:
        """Return the name of the database without connecting. Raises ConfigurationError."""
        if self.get("service") and "dbname" not in self.parameters:
            raise ConfigurationError("with a connection service, give the database a name with --name")
        try:
            return self.get("dbname") or self.get("user") or getpass.getuser()
        except (KeyError, OSError) as exc:
            raise ConfigurationError(
                "the current UID has no account, so name the database in the DSN"
            ) from exc

    def updated(self, **parameters: str) -> Dsn:
        """Return a copy with other values for some parameters."""
        return Dsn(self.label, {**self.parameters, **parameters})
