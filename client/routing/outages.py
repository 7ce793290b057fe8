"""Decides which errors are outages, for every pattern and for Django."""

import logging
from typing import Final

import attrs

from pycluster.client.errors import (
    ClusterDownError,
    ClusterError,
    ConnectionLostError,
    DeadlineExceededError,
    LoadingError,
    LockUnavailableError,
    MasterDownError,
    NodeError,
    NoNodeReachableError,
    ProtocolError,
    RedirectError,
    ResponseError,
    SlotNotCoveredError,
    TlsError,
    TooManyRedirectsError,
    TryAgainError,
    is_local_timeout,
)

log = logging.getLogger(__name__)

_UNAVAILABLE_ERRORS: Final = (
    RedirectError,  # raised only if the timeout expires before the redirect can be followed
    TooManyRedirectsError,
    TryAgainError,
    NodeError,
    NoNodeReachableError,
    SlotNotCoveredError,
    DeadlineExceededError,
    ClusterDownError,
    LoadingError,
    MasterDownError,
)
_WRITE_REFUSAL_CODES: Final = frozenset({"OOM", "MISCONF", "NOREPLICAS", "NOACK", "READONLY"})
_INCOMPLETE_INDEX: Final = "LOADING The search index "


@attrs.frozen(kw_only=True)
class Verdict:
    """The consequences of an error.

    Attributes:
        opens_breaker: Whether the shard serves neither reads nor writes, so that other callers fail fast.
        falls_back: Whether this call uses its fallback, if it has one, instead of raising the error.
    """

    opens_breaker: bool
    falls_back: bool


def assess_failure(error: BaseException, *, is_admission: bool = False) -> Verdict:
    """Decide whether a command's final error opens the circuit breaker, and whether its call falls back.

    Args:
        error: The error.
        is_admission: Whether the fallback decides on a lock or a rate limit. After a local timeout the
            cluster still admits other callers, so such a call must not fall back.
    """
    # A write that may have run reports its lost connection, even if its retry has timed out locally.
    if is_local_timeout(error.__cause__ if isinstance(error, ConnectionLostError) else error):
        return Verdict(opens_breaker=False, falls_back=not is_admission)
    is_unavailable = isinstance(error, _UNAVAILABLE_ERRORS)
    if isinstance(error, ResponseError):
        is_refusal = error.code in _WRITE_REFUSAL_CODES or isinstance(error, LockUnavailableError)
        if is_refusal or error.message.startswith(_INCOMPLETE_INDEX):
            return Verdict(opens_breaker=False, falls_back=True)  # the node still serves other commands
        is_unavailable |= error.code == "BUSY"
    return Verdict(opens_breaker=is_unavailable, falls_back=is_unavailable)


def tolerate_startup_outage(error: ClusterError) -> None:
    """Log a connection error at startup if it is only an outage, and raise any other error."""
    causes = [cause for _, cause in error.causes] if isinstance(error, NoNodeReachableError) else [error]
    for cause in causes:
        if isinstance(cause, (TlsError, ProtocolError)) or not assess_failure(cause).falls_back:
            raise error
    log.warning("the cluster is unavailable at startup; continuing without it: %s", error)
