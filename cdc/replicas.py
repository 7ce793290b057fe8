"""The standbys that loaders read from, which must replay a commit before its tags are deleted."""

from pycluster.cdc.connection import Connection
from pycluster.cdc.errors import ConfigurationError, FollowerError
from pycluster.cdc.stream import WalHistory, identify_system, parse_lsn
from pycluster.client.patterns.freshness.subscription import SERVER_IDENTITY_SQL


class Replica:
    """A standby of the followed primary. Its constructor and methods raise FollowerError.

    Args:
        connection: A replication connection, because only that kind shows any role the current timeline.
        history: The primary's history.

    Attributes:
        identity: The result of `SERVER_IDENTITY_SQL`, which clients compare with their loaders' servers.
    """

    def __init__(self, connection: Connection, history: WalHistory) -> None:
        self.label, self._connection, self._history = connection.dsn.label, connection, history
        self.identity, self.replayed_lsn = connection.query(SERVER_IDENTITY_SQL)[0][0], 0
        self.poll()

    def poll(self) -> None:
        """Update `replayed_lsn`. A position counts only if the standby is still on the primary's timeline."""
        lsn, is_standby = self._connection.query("SELECT pg_last_wal_replay_lsn(), pg_is_in_recovery()")[0]
        history = identify_system(self._connection)
        if history.system != self._history.system or is_standby != "t":
            raise ConfigurationError(
                f"{self.label} is not a physical standby of the primary; correct or remove its --replica"
            )
        if history.timeline != self._history.timeline:
            raise FollowerError(
                f"{self.label} is on timeline {history.timeline}, but the primary is on timeline "
                f"{self._history.timeline}; check which server it replicates from"
            )
        self.replayed_lsn = parse_lsn(lsn)
