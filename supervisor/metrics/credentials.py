"""HTTP Basic credentials, and queries that run on a node with the permissions of those credentials."""

import base64
from typing import Self

import attrs
import hiredis

from pycluster.runtime.user_lines import DEFAULT_USER
from pycluster.supervisor.monitoring.connections.exchange import Command, ProbeError, Query, Replies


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


def as_user[F](credentials: Credentials | None, query: Query[F]) -> Query[F | None]:
    """Wrap ``query`` to run as the user of ``credentials``, or without AUTH if they are None.

    RESET comes first, so nothing remains of the connection's previous user. The result is None if the node
    rejects the credentials. Any other failure of the login raises `ProbeError`.
    """
    login: list[Command] = [("RESET",)]
    if credentials is not None:
        login.append(("AUTH", credentials.name, credentials.password))

    def parse(replies: Replies) -> F | None:
        # After a failed AUTH the remaining commands have run as the default user: discard their replies.
        for reply in (replies[command] for command in login):
            if is_auth_error(reply):
                return None
            if isinstance(reply, hiredis.ReplyError):
                raise ProbeError(str(reply))
        return query.parse({command: reply for command, reply in replies.items() if command not in login})

    return Query((*login, *query.commands), parse, query.text_errors)


def is_auth_error(reply: object) -> bool:
    """True if a reply is an authentication or ACL error."""
    codes = ("DENIED", "NOAUTH", "NOPERM", "WRONGPASS")
    return isinstance(reply, hiredis.ReplyError) and str(reply).startswith(codes)
