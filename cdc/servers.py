"""Finds the primary and its standbys, whose roles a switchover exchanges."""

import contextlib
from collections.abc import Sequence

import attrs

from pycluster.cdc.connection import Connection
from pycluster.cdc.dsn import Dsn
from pycluster.cdc.errors import FollowerError, NotPrimaryError
from pycluster.cdc.options import FollowerOptions
from pycluster.cdc.replicas import Replica
from pycluster.cdc.stream import WalHistory, connect_for_replication, identify_system
from pycluster.client.patterns.freshness.subscription import SERVER_IDENTITY_SQL


@attrs.frozen(kw_only=True)
class Servers:
    """The replication connections of one session.

    Attributes:
        replication: The connection to the primary.
        identity: The primary's result of `SERVER_IDENTITY_SQL`.
        history: The primary's history.
        replicas: The listed servers that are standbys now.
    """

    replication: Connection
    identity: str
    history: WalHistory
    replicas: list[Replica]


def connect_to_primary(options: FollowerOptions) -> tuple[Connection, tuple[Dsn, ...]]:
    """Return a connection to the primary, and the servers that loaders may read from. Raises FollowerError.

    If the primary has become a standby, it exchanges roles with the replica that has been promoted. If it is
    unreachable, it may still accept writes, so no replica takes its place.
    """
    dsn = options.primary.updated(target_session_attrs="primary")
    try:
        return Connection(dsn), options.replicas
    except NotPrimaryError:
        for replica in options.replicas:
            with Connection(replica) as connection:
                if connection.query("SELECT pg_is_in_recovery()") == [["f"]]:
                    promoted = Connection(dsn.updated(**connection.address))
                    former = options.primary.updated(target_session_attrs="any")
                    others = (one for one in options.replicas if one is not replica)
                    return promoted, (attrs.evolve(former, label="the former primary"), *others)
        raise


def connect_to_servers(stack: contextlib.ExitStack, control: Connection, listed: Sequence[Dsn]) -> Servers:
    """Open the replication connections to the primary and to the `listed` servers. Raises FollowerError."""
    identity = control.query(SERVER_IDENTITY_SQL)
    replication = stack.enter_context(connect_for_replication(control.pinned_dsn()))
    require_server(replication, identity)
    history, replicas = identify_system(replication), []
    for dsn in listed:
        with contextlib.ExitStack() as opened:
            connection = opened.enter_context(connect_for_replication(dsn))
            if (connection.query(SERVER_IDENTITY_SQL), identify_system(connection)) != (identity, history):
                replicas.append(Replica(connection, history))
                stack.enter_context(opened.pop_all())
    return Servers(replication=replication, identity=identity[0][0], history=history, replicas=replicas)


def require_server(connection: Connection, identity: list[list[str]]) -> None:
    """Raise FollowerError unless the connection's server has this result of `SERVER_IDENTITY_SQL`."""
    if connection.query(SERVER_IDENTITY_SQL) != identity:
        raise FollowerError(
            "two connections to the primary have reached different servers; connect without a load balancer"
        )
