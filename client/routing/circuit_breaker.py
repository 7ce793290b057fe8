"""A circuit breaker that lets callers with a fallback fail fast during an outage.

While a node or the entire cluster is down, every command would be retried until it times out. Callers that
can work without the cluster therefore check the breaker first. The first caller that hits an outage trips it.
While the breaker is open, one caller at a time probes for recovery and all other callers fail immediately.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import (
    FREE_CONNECTION,
    ClusterDownError,
    ClusterError,
    DeadlineExceededError,
    LoadingError,
    MasterDownError,
    NodeError,
    NoNodeReachableError,
    ProtocolError,
    SlotNotCoveredError,
    TlsError,
)
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.command_table import Access
from pycluster.client.routing.router import Router
from pycluster.client.slots import key_slot
from pycluster.runtime import clock

log = logging.getLogger(__name__)

REST_MS_MIN: Final = 1_000
REST_MS_MAX: Final = 10_000
REST_PER_LOOK: Final = 10
"""The cooldown after a failed probe, as a multiple of the probe's duration. This bounds the probing cost."""


@attrs.frozen
class Hurry:
    """A tighter timeout and retry limit, for a caller that has a fallback if the command fails.

    Attributes:
        limit_ms: Caps the client's timeout.
        retries_max: Overrides the client's retry limit.
    """

    limit_ms: int
    retries_max: int


def limit_s(hurry: Hurry | None, options: ClientOptions) -> float | None:
    """Return the timeout for a pipeline in seconds, or None to use the client's default."""
    return None if hurry is None else min(hurry.limit_ms / 1_000, options.timeout_s)


USING: Final = Hurry(1_000, 16)
"""The limits while the breaker is closed: long enough for a failover after a primary crashes."""
LOOKING: Final = Hurry(500, 2)
"""The limits for probing whether an outage has ended."""


@attrs.frozen
class Look:
    """Permission for one caller to probe for recovery. Report the result to :meth:`CircuitBreaker.looked`.

    Attributes:
        node: The unavailable node, or None for the entire cluster.
        began_ms: The time at which the probe started.
    """

    node: Address | None
    began_ms: int


class CircuitBreaker:
    """Tracks which nodes one client has found to be unavailable. It is shared between threads.

    Args:
        router: Maps keys to nodes.
        monotonic_ms: The monotonic clock.
    """

    def __init__(self, router: Router, monotonic_ms: Callable[[], int] = clock.monotonic_ms) -> None:
        self._router, self._monotonic_ms = router, monotonic_ms
        self._next_look_ms: dict[Address | None, int] = {}
        self._is_partial = False  # true once a probe has shown that other nodes respond

    @property
    def hurry(self) -> Hurry:
        """The limits for the next command. They are tighter while the breaker is open."""
        return LOOKING if self._next_look_ms else USING

    @property
    def is_open(self) -> bool:
        """Whether any outage is known. If not, callers can skip :meth:`ask`."""
        return bool(self._next_look_ms)

    def ask(self, key: str) -> bool | Look:
        """Return whether the key's node is considered available, or a :class:`Look` if the caller should
        probe it.
        """
        node = None if None in self._next_look_ms else self._node_of(key)
        next_ms = self._next_look_ms.get(node)
        if next_ms is None:
            return True
        now_ms = self._monotonic_ms()
        if now_ms < next_ms:
            return False
        self._next_look_ms[node] = now_ms + REST_MS_MAX  # block other probes until this one finishes
        return Look(node, now_ms)

    def looked(self, look: Look, *, found: bool) -> None:
        """Record the result of a probe: clear the outage if the node responded, otherwise start a
        cooldown.
        """
        if found:
            self._next_look_ms.pop(look.node, None)
            self._is_partial = bool(self._next_look_ms)
            return
        now_ms = self._monotonic_ms()
        rest_ms = min(max(REST_PER_LOOK * (now_ms - look.began_ms), REST_MS_MIN), REST_MS_MAX)
        self._next_look_ms[look.node] = now_ms + rest_ms

    def trip(self, key: str) -> bool:
        """Record that a command for ``key`` hit an outage. Returns True if the outage was not yet known."""
        node = self._node_of(key)
        is_second = bool(self._next_look_ms.keys() - {node}) and not self._is_partial
        if self._router.refresh.is_failing or is_second:
            node = None  # assume a cluster-wide outage; the next probe will verify it
        is_news = node not in self._next_look_ms
        self._next_look_ms.setdefault(node, self._monotonic_ms() + REST_MS_MIN)
        return is_news

    def _node_of(self, key: str) -> Address | None:
        return self._router.address_for(key_slot(key.encode("utf-8", "surrogateescape")), Access.WRITE)


_OUTAGES: Final = (
    NodeError,
    NoNodeReachableError,
    SlotNotCoveredError,
    DeadlineExceededError,
    ClusterDownError,
    LoadingError,
    MasterDownError,
)


def is_outage(error: Exception) -> bool:
    """Return whether an error indicates that the cluster or a part of it is unavailable."""
    return isinstance(error, _OUTAGES)


def is_crowded(error: Exception) -> bool:
    """Return whether a command timed out waiting for a pooled connection, which does not imply an outage."""
    return isinstance(error, DeadlineExceededError) and error.waited_for == FREE_CONNECTION


def begin_without(error: ClusterError) -> None:
    """Log a connection error at startup if it is only an outage, and raise any other error."""
    causes = [cause for _, cause in error.causes] if isinstance(error, NoNodeReachableError) else [error]
    if not all(is_outage(cause) and not isinstance(cause, (TlsError, ProtocolError)) for cause in causes):
        raise error
    log.warning("the cluster is unavailable at startup; continuing without it: %s", error)
