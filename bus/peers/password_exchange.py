"""Derives a strong shared secret from a shared password (SPAKE2, RFC 9382).

Each side sends a share and derives the secret from the peer's share. Different passwords yield different
secrets. An attacker gets one guess per connection and cannot use the messages for offline guessing.
"""

lazy from spake2 import SPAKE2_Symmetric, SPAKEError

from pycluster.bus.peers.handshake import PeerError

SPAKE2_IDENTITY = b"pycluster meeting"


class PasswordExchange:
    """One side of the exchange. Send :attr:`share`, then call :meth:`derive_secret` once. Each step takes on
    the order of 10 ms.
    """

    def __init__(self, password: str) -> None:
        self._exchange = SPAKE2_Symmetric(password.encode(), idSymmetric=SPAKE2_IDENTITY)
        self.share: bytes = self._exchange.start()

    def derive_secret(self, share: bytes) -> str:
        """Derive the shared secret. Raises `PeerError` if `share` is not a valid peer share."""
        try:
            secret: bytes = self._exchange.finish(share)
        except (SPAKEError, ValueError) as exc:
            raise PeerError("the peer sent an invalid password exchange message") from exc
        return secret.hex()
