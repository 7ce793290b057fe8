"""Identifies the HTTP clients that protected mode applies to, like `crates/config/src/protected_mode.rs`."""

from collections.abc import Mapping

import attrs
import trio

from pycluster.runtime.bind import is_loopback
from pycluster.supervisor.configuration.open_users import restricts_system_users
lazy from pycluster.node._engine import is_tcp_peer_owner


@attrs.frozen(kw_only=True)
class Peer:
    """The client of a connection.

    Attributes:
        is_local: Whether it runs on this machine.
        is_outsider: Whether it needs a real password in protected mode.
        has_certificate: Whether it has presented a TLS client certificate.
    """

    is_local: bool
    is_outsider: bool
    has_certificate: bool = False


def identify(
    connection: trio.socket.SocketType, settings: Mapping[str, str], *, has_certificate: bool
) -> Peer:
    """Identify the client of an accepted connection. Raises `OSError` if it has disconnected."""
    local, peer = connection.getsockname()[:2], connection.getpeername()[:2]
    is_local = local[0] == peer[0] or is_loopback(peer[0])
    # HTTP does not log a client in by its certificate, which may name a restricted or deleted user.
    if has_certificate and settings.get("tls-auth-clients-user", "off").lower() == "off":
        return Peer(is_local=is_local, is_outsider=False, has_certificate=True)
    is_trusted = is_local and (not restricts_system_users(settings) or is_tcp_peer_owner(local, peer))
    return Peer(is_local=is_local, is_outsider=not is_trusted, has_certificate=has_certificate)
