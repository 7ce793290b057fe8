"""Password authentication on the bus port, for hosts that lack the cluster secret, as after CLUSTER MEET."""

from pathlib import Path

import trio

from pycluster.bus.peers.handshake import PeerError
from pycluster.bus.peers.password_exchange import PasswordExchange
from pycluster.runtime.sockets.supervisor_request import RefusedError, request_supervisor

ATTEMPT_INTERVAL_S = 0.1
"""Minimum interval between password attempts, across all peers. This rate-limits guessing."""


class PasswordAuthenticator:
    """Serializes and rate-limits password authentication attempts.

    Args:
        directory: The cluster directory, used to query the supervisor for the current password.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._lock = trio.Lock()

    async def start_exchange(self, address: str) -> PasswordExchange:
        """Create the local side of a password exchange with the peer at `address`.

        Raises:
            PeerError: password authentication from that address is not allowed.
        """
        async with self._lock:
            await trio.sleep(ATTEMPT_INTERVAL_S)
            try:
                reply = await request_supervisor(self._directory, {"t": "GuestPassword", "address": address})
            except RefusedError as exc:
                raise PeerError(str(exc)) from exc
            return await trio.to_thread.run_sync(PasswordExchange, str(reply["password"]))
