"""Challenge-response authentication between the cluster's own processes and a node.

The client sends a fresh nonce and the node replies with its own. Each side then proves that it knows the
cluster secret with an HMAC over both nonces, so the secret is never sent and a recorded login cannot be
replayed. The server side is ``clients/challenge.rs`` in the engine.

A server without a valid proof is not a node of this cluster, whichever port it listens on: it is sent no
further commands, and its replies are not trusted.
"""

lazy import hmac

from pycluster.runtime import clock

INTERNAL_USER = "internal connection"
"""The username of the cluster's own processes. No ACL user can have this name."""
WRONG_SECRET_MESSAGE = "it failed to authenticate with the cluster secret"

NONCE_DIGITS = 64

Args = tuple[str, ...]


def secrets_of(secret: str) -> list[str]:
    """Return the valid secrets, the current secret first.

    A cluster normally has one. During secret rotation, a second line holds the previous secret, which peers
    may still be using.
    """
    return secret.split("\n")


def new_login(secret: str) -> MemberLogin:
    """Start a login with a fresh nonce, for a new connection."""
    return MemberLogin(secret, clock.new_secret())


class MemberLogin:
    """The sans-I/O state machine of one login.

    Send :attr:`challenge_command`, then each command that :meth:`feed` returns, until it returns None.

    Args:
        secret: The cluster secret, in the format of :func:`secrets_of`.
        nonce: A nonce of 64 hex digits.
    """

    def __init__(self, secret: str, nonce: str) -> None:
        self._secrets = secrets_of(secret)
        self._nonce = nonce
        self._expected = ""
        self.is_authenticated = False
        """Whether the node accepted the login and proved that it also knows the secret."""

    @property
    def challenge_command(self) -> Args:
        """The command to send first."""
        return ("AUTH", INTERNAL_USER, "CHALLENGE", self._nonce)

    def feed(self, reply: str) -> Args | None:
        """Process the reply to the last command ("" for an error). Return the next command, or None when
        done.
        """
        if self._expected:
            self.is_authenticated = reply == self._expected
            self._expected = ""
            del self._secrets[0]
            return self.challenge_command if not reply and self._secrets else None
        if len(reply) != NONCE_DIGITS:
            return None
        nonces = self._nonce + reply
        self._expected = self._compute_proof("login of the node", nonces)
        return ("AUTH", INTERNAL_USER, "PROOF", self._compute_proof("login of who calls", nonces))

    def _compute_proof(self, purpose: str, nonces: str) -> str:
        message = f"pycluster {purpose} {nonces}"
        return hmac.digest(self._secrets[0].encode(), message.encode(), "sha256").hex()
