"""Decides whether a failed start is retried on other ports."""

ATTEMPTS_MAX = 10


class PortRetries:
    """Bounds the retries of a start on automatically chosen ports, which another process may take first.

    The failure comes from a child process, so its cause is not available as a type. A failure that repeats
    unchanged on other ports does not depend on the ports, and is final.
    """

    def __init__(self, *, is_port_fixed: bool) -> None:
        self._retries_left = 0 if is_port_fixed else ATTEMPTS_MAX - 1
        self._last_failure: str | None = None

    def should_retry(self, failure: Exception) -> bool:
        """Record a failure, and return whether to try again."""
        is_repeated = str(failure) == self._last_failure
        self._last_failure = str(failure)
        self._retries_left -= 1
        return self._retries_left >= 0 and not is_repeated
