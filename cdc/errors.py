"""The follower's errors, with one class for each way in which it reacts. Messages contain no secrets."""


class FollowerError(Exception):
    """The follower cannot continue with its current connections. It connects again after a delay."""


class ConfigurationError(FollowerError):
    """An argument, or the database's configuration, must be fixed. A follower that is starting exits."""


class NotPrimaryError(ConfigurationError):
    """The only server in the primary's connection string is a standby."""


class QueryError(FollowerError):
    """PostgreSQL has rejected a statement.

    Attributes:
        sqlstate: PostgreSQL's error code, or an empty string if the connection was lost.
    """

    def __init__(self, message: str, sqlstate: str) -> None:
        super().__init__(message)
        self.sqlstate = sqlstate


class SchemaChangedError(FollowerError):
    """DDL or a setting requires a new session."""


class SupersededError(FollowerError):
    """A live follower with another subscription has the same name. This follower waits on standby."""


class NameInUseError(SupersededError):
    """A live follower of another PostgreSQL database has the same name."""
