"""HTTP Basic credentials, and queries that run on a node with the permissions of those credentials."""

import base64
from collections.abc import Sequence
from typing import Generic, Self, TypeVar

import attrs
import hiredis

from pycluster.runtime.user_lines import DEFAULT_USER
from pycluster.supervisor.report.node_replies import ProbeError, pack_command
from pycluster.supervisor.stats.collector import Query

F = TypeVar("F")


@attrs.frozen
class Credentials:
    """A user name and password. The defaults authenticate only if the default user needs no password."""

    name: str = DEFAULT_USER
    password: str = attrs.field(default="", repr=False)

    @classmethod
    def parse(cls, authorization: str) -> Self | None:
        """Parse an ``Authorization`` header; None if it is empty. Raises ValueError if it is invalid."""
        if not authorization:
            return None
        scheme, _, text = authorization.partition(" ")
        name, colon, password = base64.b64decode(text, validate=True).decode().partition(":")
        if scheme.lower() != "basic" or not colon:
            raise ValueError("expected Basic authentication")
        return cls(name or DEFAULT_USER, password)


class AuthenticatedQuery(Generic[F]):
    """Runs ``query`` as the user of ``credentials``, or without AUTH if they are None.

    RESET comes first, so nothing remains of the connection's previous user. The result is None if the node
    rejects the credentials.
    """

    def __init__(self, credentials: Credentials | None, query: Query[F]) -> None:
        login: list[tuple[str, ...]] = [("RESET",)]
        if credentials is not None:
            login.append(("AUTH", credentials.name, credentials.password))
        self._login_count = len(login)
        self._query = query
        self.request = b"".join(map(pack_command, login)) + query.request
        self.reply_count = len(login) + query.reply_count
        self.decode_errors = query.decode_errors

    def parse(self, replies: Sequence[object]) -> F | None:
        """Parse the replies; raises ProbeError if the login fails for a reason other than access control."""
        # After a failed AUTH the remaining commands have run as the default user: discard their replies.
        for reply in replies[: self._login_count]:
            if is_auth_error(reply):
                return None
            if isinstance(reply, hiredis.ReplyError):
                raise ProbeError(str(reply))
        return self._query.parse(replies[self._login_count :])


def is_auth_error(reply: object) -> bool:
    """True if a reply is an authentication or ACL error."""
    return isinstance(reply, hiredis.ReplyError) and str(reply).startswith(("NOAUTH", "NOPERM", "WRONGPASS"))
