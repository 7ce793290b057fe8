"""The table-driven retry policy for commands that were redirected or have failed."""

import enum
import random
from typing import Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import (
    NOT_RESPONDING,
    UNREACHABLE,
    AskError,
    ClusterDownError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    LoadingError,
    MasterDownError,
    MovedError,
    NoAckError,
    RedirectError,
    ResponseError,
    SlotNotCoveredError,
    TooManyRedirectsError,
    TryAgainError,
)
from pycluster.runtime.backoff import backoff_delay

REDIRECTS_MAX: Final = 8
"""The number of consecutive redirects (MOVED and ASK) that do not count as retries.

A longer chain is a redirect loop. Most loops are temporary: after a switchover or a slot migration, two nodes
redirect to each other until both have the new cluster map.
"""
REDIRECTS_WITHOUT_BACKOFF: Final = 3
"""The number of redirects followed without delay. Further redirects mean that nodes disagree, so the client
backs off.
"""
BACKOFF_BASE_MS: Final = 8
BACKOFF_MAX_MS: Final = 512
BACKOFF_CONSTANT_STEPS: Final = 4
"""The number of initial backoff steps that stay at the base delay, because a failover takes only tens of
milliseconds. Later steps double up to the maximum. With jitter, each delay is 50 to 100% of its step.
"""
EARLY_RETRY_SPARE_MS_MIN: Final = 2_000
EARLY_RETRY_BYTES_MAX: Final = 1 << 20
"""With less time or more data than this, an attempt waits for its whole timeout, because a retry would
probably not finish.
"""


class FailureKind(enum.Enum):
    """The kind of redirect or failure that ended an attempt."""

    MOVED = enum.auto()
    ASK = enum.auto()
    TRYAGAIN = enum.auto()
    CLUSTERDOWN = enum.auto()
    LOADING = enum.auto()
    MASTERDOWN = enum.auto()
    SLOT_NOT_COVERED = enum.auto()
    UNREACHABLE = enum.auto()
    CONNECTION_LOST = enum.auto()
    UNCONFIRMED = enum.auto()
    TIMEOUT = enum.auto()
    NOT_RETRYABLE = enum.auto()


@attrs.frozen
class RetryRule:
    """How to react to an :class:`FailureKind`.

    A redirect is followed to its target node. Any other retry backs off and is routed by the slot table.

    Attributes:
        retry: Whether the command is retried.
        asking: Whether ASKING is sent before the retry.
        refresh: Whether the slot table is probably stale.
        maybe_executed: Whether the command may already have been executed, in which case it is retried only
            if that is safe.
    """

    retry: bool = True
    asking: bool = False
    refresh: bool = False
    maybe_executed: bool = False


RETRY_RULES: Final = {
    FailureKind.MOVED: RetryRule(refresh=True),
    # ASK applies to one key of a migrating slot, so the slot table stays valid for the other keys.
    FailureKind.ASK: RetryRule(asking=True),
    FailureKind.TRYAGAIN: RetryRule(),
    FailureKind.CLUSTERDOWN: RetryRule(refresh=True),
    FailureKind.LOADING: RetryRule(refresh=True),
    FailureKind.MASTERDOWN: RetryRule(refresh=True),
    FailureKind.SLOT_NOT_COVERED: RetryRule(refresh=True),
    FailureKind.UNREACHABLE: RetryRule(refresh=True),
    FailureKind.CONNECTION_LOST: RetryRule(refresh=True, maybe_executed=True),
    FailureKind.UNCONFIRMED: RetryRule(refresh=True),
    # This command has timed out, but a refresh may keep the next command from waiting on the same node.
    FailureKind.TIMEOUT: RetryRule(retry=False, refresh=True),
    FailureKind.NOT_RETRYABLE: RetryRule(retry=False),
}

_FAILURE_KINDS: Final[dict[type[Exception], FailureKind]] = {
    MovedError: FailureKind.MOVED,
    AskError: FailureKind.ASK,
    TryAgainError: FailureKind.TRYAGAIN,
    ClusterDownError: FailureKind.CLUSTERDOWN,
    LoadingError: FailureKind.LOADING,
    MasterDownError: FailureKind.MASTERDOWN,
    SlotNotCoveredError: FailureKind.SLOT_NOT_COVERED,
    ConnectionFailedError: FailureKind.UNREACHABLE,
    ConnectionLostError: FailureKind.CONNECTION_LOST,
    NoAckError: FailureKind.UNCONFIRMED,
    DeadlineExceededError: FailureKind.TIMEOUT,
}


_NODE_DOWN_FAILURES: Final = (FailureKind.UNREACHABLE, FailureKind.CONNECTION_LOST)
"""Failures that suggest the node has crashed. Its replica learns of a failover before the slot table does."""

_REJECTION_CODES: Final = frozenset(
    {
        "BUSY",
        "DENIED",
        "EXECABORT",
        "MISCONF",
        "NOAUTH",
        "NOPERM",
        "NOREPLICAS",
        "OOM",
        "READONLY",
        "WRONGPASS",
    }
)
"""The errors that are not retried, and with which a node refuses to execute a command."""


def classify(error: Exception) -> FailureKind:
    """Map an error to its :class:`FailureKind`. An error that is neither a redirect nor transient is
    ``NOT_RETRYABLE``.
    """
    return _FAILURE_KINDS.get(type(error), FailureKind.NOT_RETRYABLE)


@attrs.frozen
class Retry:
    """The decision to retry a command.

    Attributes:
        address: The node to send it to, or None to use the slot table.
        asking: Whether ASKING is sent before it.
        delay_ms: The delay before the retry.
        refresh: Whether to refresh the slot table as soon as the refresh policy allows.
        try_replica: Whether to try a replica, which may have been promoted. Only set if ``address`` is None.
    """

    address: Address | None
    asking: bool
    delay_ms: int
    refresh: bool
    try_replica: bool = False


@attrs.frozen
class GiveUp:
    """The decision to return ``error`` to the caller. ``refresh`` has the same meaning as in
    :class:`Retry`.
    """

    error: Exception
    refresh: bool


def backoff_ms(step: int, rng: random.Random) -> int:
    """Return the backoff delay before retry number ``step`` (starting at 0), with up to 50% jitter."""
    full_ms = backoff_delay(BACKOFF_BASE_MS, BACKOFF_MAX_MS, max(step + 1 - BACKOFF_CONSTANT_STEPS, 0))
    return full_ms - rng.randrange(full_ms // 2 + 1)


def attempt_deadline_ms(now_ms: int, deadline_ms: int, *, block_ms: int, payload_bytes: int) -> int:
    """Return when to stop waiting for the reply to an attempt with tokens, and retry on a new connection.

    A host that has lost its power or network closes no connections. Giving up after half of the remaining
    time leaves the other half for the node that replaces it.
    """
    spare_ms = deadline_ms - now_ms - block_ms
    if spare_ms < EARLY_RETRY_SPARE_MS_MIN or payload_bytes > EARLY_RETRY_BYTES_MAX:
        return deadline_ms
    return deadline_ms - spare_ms // 2


@attrs.define
class RetryState:
    """The retry state of one command across redirects and failures.

    Attributes:
        retryable: Whether the command may be retried even if it may already have been executed.
        deadline_ms: The time after which no attempt starts.
        retries_max: The maximum number of retries after failures and in redirect loops.
        awaits_confirmation: Whether the command is retried after NOACK.
        is_write: Whether the command may change data.
        ambiguous_error: The error of the last attempt that may have been executed.
        is_partitioned: Whether an attempt was abandoned because its host was unreachable. Only the deadline
            then limits the retries, so that the command outlasts a partition as its connection would have.
    """

    retryable: bool
    deadline_ms: int
    retries_max: int
    awaits_confirmation: bool = False
    is_write: bool = True
    ambiguous_error: ConnectionLostError | NoAckError | None = attrs.field(default=None, init=False)
    is_partitioned: bool = attrs.field(default=False, init=False)
    _hops: list[str] = attrs.field(factory=list, init=False)
    _failures: int = attrs.field(default=0, init=False)

    def decide(
        self, error: Exception, *, source: Address | None, now_ms: int, rng: random.Random
    ) -> Retry | GiveUp:
        """Decide whether to retry after an error reply from ``source`` or a failure to reach it."""
        decision = self._apply_rules(error, source, now_ms, rng)
        if isinstance(decision, GiveUp) and self.is_write and self.ambiguous_error is not None:
            return GiveUp(error_after_ambiguous_write(self.ambiguous_error, decision.error), decision.refresh)
        return decision

    def _apply_rules(
        self, error: Exception, source: Address | None, now_ms: int, rng: random.Random
    ) -> Retry | GiveUp:
        rule = RETRY_RULES[classify(error)]
        if self.ambiguous_error is not None and isinstance(error, ResponseError) and error.code == "BUSY":
            rule = RetryRule()  # the busy script may be the earlier attempt
        if isinstance(error, ConnectionLostError) or (isinstance(error, NoAckError) and error.maybe_executed):
            self.ambiguous_error = error
        self.is_partitioned |= isinstance(error, ConnectionLostError) and error.reason == UNREACHABLE
        if isinstance(error, NoAckError) and not self.awaits_confirmation:
            return GiveUp(error, refresh=False)
        if not rule.retry or (rule.maybe_executed and not self.retryable):
            return GiveUp(error, rule.refresh)
        address = None
        if isinstance(error, RedirectError) and source is not None:
            try:
                address = error.address(source)
            except ValueError:
                return GiveUp(error, rule.refresh)
        if address is not None and isinstance(error, RedirectError):
            self._hops.append(str(address))
            if len(self._hops) > REDIRECTS_MAX:
                error = TooManyRedirectsError(error.slot, tuple(self._hops))
                self._failures += 1
                if self._failures > self.retries_max:
                    return GiveUp(error, refresh=True)
            extra_hops = len(self._hops) - REDIRECTS_WITHOUT_BACKOFF
            delay_ms = backoff_ms(extra_hops, rng) if extra_hops > 0 else 0
        else:
            # Only consecutive redirects count towards the limit.
            self._hops.clear()
            self._failures += 1
            if self._failures > self.retries_max and not (self.is_partitioned and self.retries_max):
                add_note(error, f"gave up after {self._failures} attempts")
                return GiveUp(error, rule.refresh)
            delay_ms = backoff_ms(self._failures - 1, rng)
        is_lost = (
            isinstance(error, ConnectionLostError)
            and error.reason != NOT_RESPONDING
            and not self.is_partitioned
        )
        if now_ms > self.deadline_ms and (is_lost or isinstance(error, RedirectError)):
            # A healthy node causes these too. Only a delay of this process has left no time for the retry.
            timeout = DeadlineExceededError("a retry", source, maybe_executed=is_lost, is_local=True)
            timeout.__cause__ = error
            return GiveUp(timeout, rule.refresh)
        if now_ms + delay_ms >= self.deadline_ms:
            add_note(error, "gave up because the command would exceed its timeout")
            return GiveUp(error, rule.refresh)
        try_replica = address is None and classify(error) in _NODE_DOWN_FAILURES
        return Retry(address, rule.asking and address is not None, delay_ms, rule.refresh, try_replica)


def error_after_ambiguous_write(ambiguous: ConnectionLostError | NoAckError, last: Exception) -> Exception:
    """Return the final error of a write whose earlier attempt failed with ``ambiguous``, so it may have run.

    Most errors describe only the last attempt, so a caller could conclude that the write never ran.
    """
    is_result = isinstance(last, ResponseError) and not _is_rejection(last)
    is_late_reply = isinstance(last, DeadlineExceededError) and last.maybe_executed
    # NOACK names the cause of a timeout, so it takes precedence.
    if last is ambiguous or is_result or (is_late_reply and isinstance(ambiguous, ConnectionLostError)):
        return last
    # All commands of a connection share its error object, so each one needs a copy for its own cause.
    error = (
        NoAckError(ambiguous.message)
        if isinstance(ambiguous, NoAckError)
        else ConnectionLostError(ambiguous.address, ambiguous.reason)
    )
    error.__cause__ = last
    error.add_note(f"the write may have been executed; its last retry failed: {last}")
    return error


def _is_rejection(reply: ResponseError) -> bool:
    """Return whether an error reply was caused by the state of the node, rather than by the command."""
    return classify(reply) is not FailureKind.NOT_RETRYABLE or reply.code in _REJECTION_CODES


def add_note(error: Exception, note: str) -> None:
    """Add a note unless it is present. All commands of a pipeline share the error of a broken connection."""
    if note not in getattr(error, "__notes__", ()):
        error.add_note(note)
