"""Authorizes HTTP requests: a page is served to users who may run INFO on this host's nodes."""

import enum
from collections.abc import Callable

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.metrics.credentials import Credentials, as_user, is_auth_error
from pycluster.supervisor.monitoring.collector import NodeConnections
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.queries import FULL_INFO
from pycluster.supervisor.monitoring.sample import all_nodes

TIMEOUT_S = 2.0


class AuthResult(enum.Enum):
    """The result of an authorization check."""

    ALLOWED = enum.auto()
    DENIED = enum.auto()
    UNKNOWN = enum.auto()
    """No node responded."""


class BasicAuth:
    """Checks each request with all nodes of this host. Nothing is cached, so a revocation applies at once.

    The connections stay open between checks, so that monitoring continues when a node reaches ``maxclients``.

    Args:
        config: Returns the current cluster configuration.
    """

    def __init__(self, config: Callable[[], ClusterConfig]) -> None:
        self._config = config
        self._links = NodeConnections(TIMEOUT_S, as_member=False)

    async def aclose(self) -> None:
        """Close the connections to the nodes."""
        await self._links.aclose()

    async def authorize(self, authorization: str, *, is_local: bool) -> AuthResult:
        """Authorize a request; ``authorization`` is the header's value, empty if there is none."""
        try:
            credentials = Credentials.parse(authorization)
        except ValueError:
            return AuthResult.DENIED
        is_protected = self._config().settings.get("protected-mode") == "yes"
        if is_protected and not is_local:
            # In protected mode, nodes without a password reject all remote clients.
            anonymous = await self._check(None)
            if anonymous is not AuthResult.DENIED:
                return AuthResult.DENIED if anonymous is AuthResult.ALLOWED else anonymous
        return await self._check(credentials)

    async def _check(self, credentials: Credentials | None) -> AuthResult:
        """A page combines the data of all nodes, so every node that answers must grant access."""
        query = as_user(credentials, Query([FULL_INFO], _may_run_info))
        answers = await self._links.query(all_nodes(self._config(), None), query)
        granted = [answer.reply for answer in answers if not answer.problem]
        if not granted:
            return AuthResult.UNKNOWN
        return AuthResult.ALLOWED if all(granted) else AuthResult.DENIED


def _may_run_info(replies: Replies) -> bool:
    """Check that the connection's user may run INFO. A rule such as ``+info|server`` is not enough."""
    reply = replies[FULL_INFO]
    if not isinstance(reply, str) and not is_auth_error(reply):
        raise ProbeError(str(reply))
    return isinstance(reply, str)
