"""Challenge-response authentication between the cluster's own processes and a node.

The client sends a fresh nonce and the node replies with its own. Each side then proves that it knows the
cluster secret with an HMAC over both nonces, so the secret is never sent and a recorded login cannot be
replayed. The server side is ``server/challenge.rs`` in the engine.

A server without a valid proof is not a node of this cluster, whichever port it listens on: it is sent no
further commands, and its replies are not trusted.
"""

from pycluster.runtime import clock

INTERNAL_USER = "internal connection"
"""The username of the cluster's own processes. No ACL user can have this name."""
IMPOSTOR = "it does not know the cluster's secret"

NUMBER_DIGITS = 64

Args = tuple[str, ...]


def secrets_of(secret: str) -> list[str]:
    """Return the valid secrets, the current secret first.

    A cluster normally has one. During secret rotation, a second line holds the previous secret, which peers
    may still be using.
    """
    return secret.split("\n")


def new_login(secret: str) -> "MemberLogin":
    """Start a login with a fresh nonce, for a new connection."""
    return MemberLogin(secret, clock.new_secret())


class MemberLogin:
    """The sans-I/O state machine of one login.

    Send :attr:`question`, then each command that :meth:`feed` returns, until it returns None.

    Args:
        secret: The cluster secret, in the format of :func:`secrets_of`.
        number: A nonce of 64 hex digits.
    """

    def __init__(self, secret: str, number: str) -> None:
        self._secrets = secrets_of(secret)
        self._number = number
        self._expected = ""
        self.is_let_in = False
        """Whether the node accepted the login and proved that it also knows the secret."""

    @property
    def question(self) -> Args:
        """The command to send first."""
        return ("AUTH", INTERNAL_USER, "CHALLENGE", self._number)

    def feed(self, reply: str) -> Args | None:
        """Process the reply to the last command ("" for an error). Return the next command, or None when
        done.
        """
        if self._expected:
            self.is_let_in = reply == self._expected
            self._expected = ""
            del self._secrets[0]
            return self.question if not reply and self._secrets else None
        if len(reply) != NUMBER_DIGITS:
            return None
        numbers = self._number + reply
        self._expected = self._digits("login of the node", numbers)
        return ("AUTH", INTERNAL_USER, "PROOF", self._digits("login of who calls", numbers))

    def _digits(self, purpose: str, numbers: str) -> str:
        # Imported lazily to keep startup fast: most clients and commands do not need it.
        import hmac

        about = f"pycluster {purpose} {numbers}"
        return hmac.digest(self._secrets[0].encode(), about.encode(), "sha256").hex()
