"""Graceful degradation during cluster outages. See :mod:`~pycluster.client.routing.circuit_breaker`."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final, Literal, TypeAlias, TypeVar, get_args

import attrs

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.errors import ClusterError, UsageError
from pycluster.client.patterns.steps.steps import Ask, AskAll, Steps, read
from pycluster.client.routing.circuit_breaker import LOOKING, CircuitBreaker, Hurry, is_crowded, is_outage

log: Final = logging.getLogger(__name__)

InOutage: TypeAlias = Literal["raise", "allow", "refuse"]
"""The behaviour while the cluster is unavailable: raise the error, fail open, or fail closed."""

AnyCluster: TypeAlias = Cluster[Any] | AsyncCluster[Any]

R = TypeVar("R")


def is_there(breaker: CircuitBreaker, key: str) -> Steps[bool]:
    """Return whether the circuit breaker allows a request for ``key``, sending a probe if one is due."""
    look = breaker.ask(key)
    if isinstance(look, bool):
        return look
    found = False
    try:
        yield Ask(read("EXISTS", key), LOOKING)
        found = True
    except ClusterError as exc:
        found = not is_outage(exc)
    finally:
        breaker.looked(look, found=found)
    if found:
        log.info("the cluster is available again for %s", key)
    return found


def met(breaker: CircuitBreaker, key: str, error: ClusterError) -> None:
    """Trip the circuit breaker if ``error`` indicates a cluster outage."""
    if is_outage(error) and not is_crowded(error) and breaker.trip(key):
        log.warning("the cluster is unavailable for %s; failing fast until it recovers: %s", key, error)


@attrs.frozen(eq=False)
class Outage:
    """A pattern's policy for cluster outages.

    Attributes:
        breaker: The client's circuit breaker.
        choice: The user's ``outage`` setting.
    """

    breaker: CircuitBreaker
    choice: InOutage

    @classmethod
    def of(cls, client: AnyCluster, choice: InOutage) -> Outage:
        """Validate the ``outage`` setting. Raises UsageError."""
        if choice not in get_args(InOutage):
            raise UsageError(f"invalid outage {choice!r}; expected one of {', '.join(get_args(InOutage))}")
        return cls(client.breaker, choice)

    def survive(self, key: str, steps: Steps[R], without: Callable[[bool], R]) -> Steps[R]:
        """Run ``steps`` for ``key``. If the cluster is unavailable, return ``without(allowed)``.

        In "raise" mode, this waits as long as any other command, because a failover may complete in time.
        """
        if self.choice == "raise":
            return (yield from steps)
        if not self.breaker.is_open or (yield from is_there(self.breaker, key)):
            try:
                return (yield from self.soon(key, steps))
            except ClusterError as exc:
                if not is_outage(exc):
                    raise
        steps.close()
        return without(self.choice == "allow")

    def soon(self, key: str, steps: Steps[R]) -> Steps[R]:
        """Run ``steps`` with fail-fast limits, except in "raise" mode. Errors are always raised."""
        if self.choice == "raise":
            return (yield from steps)
        try:
            return (yield from hurried(steps, self.breaker.hurry))
        except ClusterError as exc:
            met(self.breaker, key, exc)
            raise


def hurried(steps: Steps[R], hurry: Hurry) -> Steps[R]:
    """Wrap ``steps`` so that single commands and cleanup commands fail fast."""
    try:
        step = next(steps)
        while True:
            if isinstance(step, Ask) or (isinstance(step, AskAll) and step.closing):
                step.hurry = step.hurry or hurry
            try:
                answer = yield step
            except GeneratorExit:
                steps.close()
                raise
            except BaseException as exc:
                step = steps.throw(exc)
            else:
                step = steps.send(answer)
    except StopIteration as stop:
        result: R = stop.value
        return result
