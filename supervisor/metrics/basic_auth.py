"""Authorizes HTTP requests: a page is served to users who may run INFO on this host's nodes."""

import enum
from collections.abc import Callable
from http import HTTPStatus

from pycluster.runtime.user_lines import DEFAULT_USER
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.open_users import is_protected
from pycluster.supervisor.directory.node_settings import host_settings
from pycluster.supervisor.metrics.credentials import Credentials, as_user, is_auth_error
from pycluster.supervisor.metrics.http_server import Response
from pycluster.supervisor.metrics.outsiders import Peer
from pycluster.supervisor.monitoring.collector import NodeConnections
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict
from pycluster.supervisor.monitoring.queries import FULL_INFO
from pycluster.supervisor.monitoring.sample import all_nodes

TIMEOUT_S = 2.0
_LOGIN_TEXT = b"log in with the name and password of a user who may run INFO\n"
_PROTECTED_TEXT = (
    b"protected mode is on and no password is set: log in as a user that has a password, present a client "
    b"certificate, set a password (--requirepass), or pass --protected-mode no if all clients are trusted\n"
)


class AuthResult(enum.Enum):
    """The result of an authorization check."""

    ALLOWED = enum.auto()
    DENIED = enum.auto()
    PROTECTED = enum.auto()
    """Protected mode refuses the client, because it has not logged in with a real password."""
    UNKNOWN = enum.auto()
    """No node responded."""

    def refusal(self) -> Response:
        """Return the response that requests a login, for `DENIED` or `PROTECTED`."""
        text = _PROTECTED_TEXT if self is AuthResult.PROTECTED else _LOGIN_TEXT
        headers = {"WWW-Authenticate": 'Basic realm="pycluster", charset="UTF-8"'}
        return Response(body=text, status=HTTPStatus.UNAUTHORIZED, headers=headers)


class BasicAuth:
    """Checks each request with all nodes of this host. Nothing is cached, so a revocation applies at once.

    The connections stay open between checks, so that monitoring continues when a node reaches ``maxclients``.

    Args:
        config: Returns the current cluster configuration.
    """

    def __init__(self, config: Callable[[], ClusterConfig]) -> None:
        self._config = config
        # A login replaces a connection's user, so it must not share the connections that read the ACL rules.
        self._links = NodeConnections(TIMEOUT_S)
        self._member_links = NodeConnections(TIMEOUT_S)

    async def aclose(self) -> None:
        """Close the connections to the nodes."""
        await self._links.aclose()
        await self._member_links.aclose()

    async def authorize(self, authorization: str, peer: Peer) -> AuthResult:
        """Authorize a request; ``authorization`` is the header's value, empty if there is none."""
        try:
            credentials = Credentials.parse(authorization)
        except ValueError:
            return AuthResult.DENIED
        if peer.is_outsider and is_protected(host_settings(self._config()).values):
            protection = await self._check_protected_mode(credentials or Credentials())
            if protection is not AuthResult.ALLOWED:
                return protection
        return await self._check(credentials)

    async def _check_protected_mode(self, credentials: Credentials) -> AuthResult:
        """Apply the nodes' rule: while the default user is open, a user without a password is refused."""
        default, user = (("ACL", "GETUSER", name) for name in (DEFAULT_USER, credentials.name))

        def has_real_password(replies: Replies) -> bool:
            return not ({"on", "nopass"} <= _flags(replies[default]) and "nopass" in _flags(replies[user]))

        query = Query([*dict.fromkeys((default, user))], has_real_password)
        return await self._vote(self._member_links, query, AuthResult.PROTECTED)

    async def _check(self, credentials: Credentials | None) -> AuthResult:
        query = as_user(credentials, Query([FULL_INFO], _may_run_info))
        return await self._vote(self._links, query, AuthResult.DENIED)

    async def _vote[F](self, links: NodeConnections, query: Query[F], refusal: AuthResult) -> AuthResult:
        """A page combines the data of all nodes, so every node that answers must grant access."""
        answers = await links.query(all_nodes(self._config(), None), query)
        granted = [answer.reply for answer in answers if not answer.problem]
        if not granted:
            return AuthResult.UNKNOWN
        return AuthResult.ALLOWED if all(granted) else refusal


def _flags(reply: object) -> set[str]:
    """Return the flags in a reply to ACL GETUSER; a missing user has none."""
    if reply is None:
        return set()
    if not isinstance(flags := reply_to_dict(reply).get("flags"), list):
        raise ProbeError(str(reply))
    return set(flags)


def _may_run_info(replies: Replies) -> bool:
    """Check that the connection's user may run INFO. A rule such as ``+info|server`` is not enough."""
    reply = replies[FULL_INFO]
    if not isinstance(reply, str) and not is_auth_error(reply):
        raise ProbeError(str(reply))
    return isinstance(reply, str)
