"""Graceful degradation during cluster outages. See :mod:`~pycluster.client.routing.circuit_breaker`."""

import logging
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Literal, get_args

import attrs

from pycluster.client.errors import ClusterDownError, ClusterError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, read_request
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.client.routing.outages import assess_failure
lazy from pycluster.client.async_cluster import AsyncCluster
lazy from pycluster.client.cluster import Cluster

log: Final = logging.getLogger(__name__)

type InOutage = Literal["raise", "allow", "refuse"]
"""The behaviour during an outage: raise the error, fail open, or fail closed."""

type AnyCluster = Cluster[Any] | AsyncCluster[Any]


_RESULT_TYPES: Final = frozenset({bytes, str, int, list, type(None)})
_SKIPPED: Final = "CLUSTERDOWN the command was not sent, because its shard is unavailable"


def is_available(breaker: CircuitBreaker, key: Argument) -> Steps[bool]:
    """Return whether the circuit breaker allows a request for ``key``, sending a probe if one is due."""
    probe = breaker.check(key)
    if isinstance(probe, bool):
        return probe
    available = False
    try:
        yield Send(read_request("EXISTS", key), breaker.probe_budget, is_probe=True)
        available = True
    except ClusterError as exc:
        available = not assess_failure(exc).opens_breaker
    finally:
        breaker.record_probe(probe, succeeded=available)
    if available:
        log.info("the cluster is available again for %s", describe_key(key))
    return available


def record_failure(
    breaker: CircuitBreaker, key: Argument, error: ClusterError, is_partial: bool = False
) -> None:
    """Log ``error`` if it indicates an outage, and trip the circuit breaker if reads fail too."""
    verdict = assess_failure(error)
    if not verdict.opens_breaker:
        if verdict.falls_back and breaker.should_log_refusal():
            log.warning(
                "a command for %s has failed, although its shard is available: %s", describe_key(key), error
            )
    elif _SKIPPED not in error.args:
        is_new = breaker.trip(key, error._failed_slot, is_partial=is_partial)
        if is_new:
            log.warning(
                "the cluster is unavailable for %s; failing fast until it recovers: %s",
                describe_key(key),
                error,
            )


def send_to_available(breaker: CircuitBreaker, requests: Sequence[Request[Any]]) -> Steps[list[Any]]:
    """Like :class:`SendAll`, but the requests for a shard whose circuit breaker is open fail at once."""
    allowed = {}
    for index, request in enumerate(requests):
        if request.key is None or (yield from is_available(breaker, request.key)):
            allowed[index] = request
    replies = iter((yield SendAll(list(allowed.values()), hurry=breaker.budget)))
    return [next(replies) if at in allowed else ClusterDownError(_SKIPPED) for at in range(len(requests))]


def raise_for_batch(keys: Iterable[str], replies: Sequence[Any], done: dict[str, Any] | None) -> None:
    """Raise an error among the replies for ``keys``, preferably one that no fallback would suppress.

    The other replies are first stored in ``done``, by key.
    """
    if errors := [reply for reply in replies if isinstance(reply, Exception)]:
        if done is not None:
            done |= {
                key: one for key, one in zip(keys, replies, strict=True) if not isinstance(one, Exception)
            }
        raise min(errors, key=lambda error: assess_failure(error).falls_back)


def _record_failures(breaker: CircuitBreaker, requests: Sequence[Request[Any]], replies: list[Any]) -> None:
    errors = {reply: at for at, reply in enumerate(replies) if isinstance(reply, ClusterError)}
    is_partial = not _RESULT_TYPES.isdisjoint(map(type, replies))
    for error, at in errors.items():
        record_failure(breaker, requests[at].key or "", error, is_partial)


@attrs.frozen(eq=False)
class OutagePolicy:
    """A pattern's policy for cluster outages.

    Attributes:
        breaker: The client's circuit breaker.
        mode: The user's ``outage`` setting.
    """

    breaker: CircuitBreaker
    mode: InOutage

    @classmethod
    def from_mode(cls, client: AnyCluster, mode: InOutage) -> OutagePolicy:
        """Validate the ``outage`` setting. Raises UsageError."""
        if mode not in get_args(InOutage.__value__):
            raise UsageError(
                f"invalid outage {mode!r}; expected one of {', '.join(get_args(InOutage.__value__))}"
            )
        return cls(client.breaker, mode)

    def run_with_fallback[R](
        self,
        key: str,
        steps: Steps[R],
        fallback: Callable[[bool], R],
        on_suppressed: Callable[[ClusterError], object] | None = None,
        *,
        is_admission: bool = False,
    ) -> Steps[R]:
        """Run ``steps`` for ``key``. During an outage, return ``fallback(allowed)``.

        In "raise" mode, this waits as long as any other command, because a failover may complete in time.

        Args:
            key: Identifies the shard. Empty for a batch that spans shards.
            steps: The operation.
            fallback: Returns the result during an outage.
            on_suppressed: Receives the error before the fallback is used, and may raise it instead.
            is_admission: See :func:`assess_failure`.
        """
        if self.mode == "raise":
            return (yield from steps)
        if not self.breaker.is_open or not key or (yield from is_available(self.breaker, key)):
            try:
                return (yield from self.run_fail_fast(key, steps))
            except ClusterError as exc:
                if not assess_failure(exc, is_admission=is_admission).falls_back:
                    raise
                if on_suppressed is not None:
                    on_suppressed(exc)
        else:
            steps.close()
            if on_suppressed is not None:
                on_suppressed(ClusterDownError(_SKIPPED))
        return fallback(self.mode == "allow")

    def send(self, request: Request[Any]) -> Steps[Any]:
        """Send one command. During an outage, return None."""

        def steps() -> Steps[Any]:
            return (yield Send(request))

        return self.run_with_fallback(str(request.key), steps(), lambda _: None)

    def run_fail_fast[R](self, key: str, steps: Steps[R]) -> Steps[R]:
        """Run ``steps`` with fail-fast limits, except in "raise" mode. Errors are always raised."""
        if self.mode == "raise":
            return (yield from steps)
        breaker = self.breaker
        try:
            step = next(steps)
            while True:
                try:
                    if type(step) is Send or type(step) is SendAll:
                        step.hurry = step.hurry or breaker.budget
                    if type(step) is SendAll and breaker.is_open and not step.cleanup:
                        reply = yield from send_to_available(breaker, step.requests)
                    else:
                        reply = yield step
                except GeneratorExit:
                    steps.close()
                    raise
                except BaseException as exc:
                    step = steps.throw(exc)
                else:
                    if type(step) is SendAll and not _RESULT_TYPES.issuperset(map(type, reply)):
                        _record_failures(breaker, step.requests, reply)
                    step = steps.send(reply)
        except StopIteration as stop:
            result: R = stop.value
            return result
        except ClusterError as exc:
            record_failure(breaker, key, exc)
            raise
