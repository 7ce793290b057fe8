"""A circuit breaker that lets callers with a fallback fail fast during an outage.

While a node or the entire cluster is down, every command would be retried until it times out. Callers that
can work without the cluster therefore check the breaker first. The first caller that hits an outage trips it.
While the breaker is open, one caller at a time probes for recovery and all other callers fail immediately.

:mod:`~pycluster.client.routing.outages` decides which errors trip it.
"""

from collections.abc import Callable
from typing import Final

import attrs

from pycluster.client.address import Address
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.resp import Argument, encode
from pycluster.client.routing.router import Router
from pycluster.client.slots import key_slot
from pycluster.runtime import clock

COOLDOWN_MS_MIN: Final = 1_000
COOLDOWN_MS_MAX: Final = 10_000
COOLDOWN_FACTOR: Final = 10
"""The cooldown after a failed probe, as a multiple of the probe's duration. This bounds the probing cost."""
REFUSAL_LOG_INTERVAL_MS: Final = 10_000


@attrs.frozen
class RetryBudget:
    """A tighter timeout and retry limit, for a caller that has a fallback if the command fails.

    Attributes:
        limit_ms: Caps the wait for a silent node, including backoff. Waits within this process and transfers
            that make progress have the client's full timeout.
        retries_max: Overrides the client's retry limit.
    """

    limit_ms: int
    retries_max: int


NORMAL_BUDGET: Final = RetryBudget(1_000, 16)
"""The limits while the breaker is closed: long enough for a failover after a primary crashes."""
PROBE_BUDGET: Final = RetryBudget(500, 2)
"""The limits for probing whether an outage has ended."""
LONG_PROBE_INTERVAL: Final = 3
"""Every third probe has twice the time, in case a round trip takes longer than any measured so far."""


@attrs.frozen
class Probe:
    """Permission for one caller to probe for recovery. Report the result to
    :meth:`CircuitBreaker.record_probe`.

    Attributes:
        node: The unavailable node, or None for the entire cluster.
        started_ms: The time at which the probe started.
    """

    node: Address | None
    started_ms: int


class CircuitBreaker:
    """Tracks which nodes one client has found to be unavailable. It is shared between threads.

    Args:
        router: Maps keys to nodes.
        monotonic_ms: The monotonic clock.
    """

    def __init__(self, router: Router, monotonic_ms: Callable[[], int] = clock.monotonic_ms) -> None:
        self._router, self._monotonic_ms = router, monotonic_ms
        self._latency = router.options.latency
        self._next_probe_ms = router.outages
        self._is_partial_outage = False  # true once a probe has shown that other nodes respond
        self._next_refusal_log_ms = 0
        self._failed_probes = 0
        self._failure_spans: dict[Address | None, tuple[int, int]] = {}
        """The times of the first and the latest failure of each outage."""

    @property
    def budget(self) -> RetryBudget:
        """The limits for the next command. They are tighter while the breaker is open."""
        budget = PROBE_BUDGET if self._next_probe_ms else NORMAL_BUDGET
        limit_ms = 2 * self._latency.setup_ms  # the command may need a new connection
        return budget if limit_ms <= budget.limit_ms else RetryBudget(limit_ms, budget.retries_max)

    @property
    def probe_budget(self) -> RetryBudget:
        """The limits for the next probe, which usually has to connect."""
        factor = 1 if (self._failed_probes + 1) % LONG_PROBE_INTERVAL else 2
        return RetryBudget(self._latency.widen(factor * PROBE_BUDGET.limit_ms), PROBE_BUDGET.retries_max)

    @property
    def is_open(self) -> bool:
        """Whether any outage is known. If not, callers can skip :meth:`check`."""
        return bool(self._next_probe_ms)

    def check(self, key: Argument) -> bool | Probe:
        """Return whether the key's node is considered available, or a :class:`Probe` if the caller should
        probe it.
        """
        node = None if None in self._next_probe_ms else self._node_of(key)
        next_ms = self._next_probe_ms.get(node)
        if next_ms is None:
            for replaced in self._next_probe_ms.copy().keys() - {None, *self._router.slots.primaries()}:
                self._next_probe_ms.pop(replaced, None)  # no key would ever probe this node
                self._is_partial_outage &= self.is_open
            return True
        now_ms = self._monotonic_ms()
        if now_ms < next_ms:
            return False
        self._next_probe_ms[node] = now_ms + COOLDOWN_MS_MAX  # block other probes until this one finishes
        self._router.refresh.request_before_use(self._node_of(key))
        return Probe(node, now_ms)

    def record_probe(self, probe: Probe, *, succeeded: bool) -> None:
        """Record the result of a probe: clear the outage if the node responded, otherwise start a
        cooldown.
        """
        self._failed_probes = 0 if succeeded else self._failed_probes + 1
        if succeeded:
            self._next_probe_ms.pop(probe.node, None)
            self._is_partial_outage = bool(self._next_probe_ms)
            return
        now_ms = self._monotonic_ms()
        cooldown_ms = min(
            max(COOLDOWN_FACTOR * (now_ms - probe.started_ms), COOLDOWN_MS_MIN), COOLDOWN_MS_MAX
        )
        self._next_probe_ms[probe.node] = now_ms + cooldown_ms
        self._record_failure_time(probe.node)

    def record_reply(self, key: Argument) -> None:
        """Clear the outage of the key's node, which has replied to a request that skipped :meth:`check`."""
        if self.is_open:
            for node in (None, self._node_of(key)):
                self.record_probe(Probe(node, self._monotonic_ms()), succeeded=True)

    def may_await_replica(self, key: Argument) -> bool:
        """Return whether the key's node, if it is silent, may only be waiting for a replica on another host.

        That is ruled out once its failures have spanned the client's timeout.
        """
        slots, options = self._router.slots, self._router.options
        if (shard := slots.shards[key_slot(encode(key))]) is None:
            return not (slots.loaded or self.is_open)
        # A port of pycluster's proxy hides its replicas. Only the query for tokens identifies pycluster.
        may_be_port = not slots.sharded and (
            options.tokens.has_consistency_modes or not options.idempotency_tokens
        )
        if not may_be_port and all(replica.host == shard.primary.host for replica in shard.replicas):
            return False
        outages = (node for node in (None, shard.primary) if node in self._next_probe_ms)
        spans = (self._failure_spans.get(node, (0, 0)) for node in outages)
        return all(last_ms - first_ms < options.timeout_ms for first_ms, last_ms in spans)

    def trip(self, key: Argument, slot: int | None = None, *, is_partial: bool = False) -> bool:
        """Record an outage of ``slot``, or else of the key's slot. Returns True if it was not yet known.

        ``is_partial`` means that another node has just responded.
        """
        node = self._node_of(key) if slot is None else self._router.address_for_slot(slot, Access.WRITE)
        if node in self._next_probe_ms:
            self._record_failure_time(node)
            return False
        is_second_outage = bool(self._next_probe_ms.keys() - {node}) and not self._is_partial_outage
        if not is_partial and (self._router.refresh.is_failing or is_second_outage):
            node = None  # assume a cluster-wide outage; the next probe will verify it
        is_new_outage = node not in self._next_probe_ms
        self._record_failure_time(node)
        self._next_probe_ms.setdefault(node, self._monotonic_ms() + COOLDOWN_MS_MIN)
        return is_new_outage

    def should_log_refusal(self) -> bool:
        """Return whether to log a refused request, which is true once per `REFUSAL_LOG_INTERVAL_MS`."""
        now_ms = self._monotonic_ms()
        if now_ms < self._next_refusal_log_ms:
            return False
        self._next_refusal_log_ms = now_ms + REFUSAL_LOG_INTERVAL_MS
        return True

    def _record_failure_time(self, node: Address | None) -> None:
        now_ms = self._monotonic_ms()
        spans = {each: span for each, span in self._failure_spans.items() if each in self._next_probe_ms}
        # Replace the dict, because another thread may be iterating over the old one.
        self._failure_spans = spans | {node: (spans.get(node, (now_ms,))[0], now_ms)}

    def _node_of(self, key: Argument) -> Address | None:
        return self._router.address_for_slot(key_slot(encode(key)), Access.WRITE)
