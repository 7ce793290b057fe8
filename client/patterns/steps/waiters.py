"""Lets any number of callers wait for other processes on a few connections.

Callers that wait for the same lock form a FIFO queue, and only its head sends commands. A few callers of a
client wait in blocking commands, which return as soon as the key changes. The remaining callers share one
pipelined poll.
"""

import copy
import weakref
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import attrs

from pycluster.client.errors import ClusterError, is_local_timeout
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.steps.steps import Send, SendAll, Sleep, Steps, WaitForEvent
from pycluster.client.protocol.request import Request
from pycluster.client.routing.circuit_breaker import NORMAL_BUDGET, RetryBudget
from pycluster.client.routing.outages import assess_failure
from pycluster.runtime import clock

BLOCKED_MAX: Final = 8
"""How many callers may wait in blocking commands. Half of this is reserved for overtaken callers."""
POLL_INTERVAL_MS_MIN: Final = 10
POLLED_KEYS_PER_MS: Final = 20
"""Bounds the cost of polling: the interval grows with the number of keys."""
HEARTBEAT_INTERVAL_MS: Final = 1_000
HEAD_TIMEOUT_MS: Final = 5_000
"""A head is skipped if it has had no heartbeat for this long beyond the timeout of a command."""

_POLL_QUEUE: Final = sentinel("_POLL_QUEUE")


@attrs.define(eq=False)
class Ticket:
    """A caller's position in a queue.

    Attributes:
        queue: The tickets in order of arrival.
        joined_ms: When the caller arrived.
        heartbeat_ms: When the caller was last active.
        event: Wakes the caller.
        probe: The read that the head of the poll queue sends for this caller.
        reply: The latest reply to ``probe``.
        is_answered: Whether ``probe`` has been sent, and its latest reply has arrived.
        has_changed: Whether that reply differs from the previous reply.
        is_removed: Whether the ticket has left its queue.
        outage: The error of another caller in the queue, and the start of that caller's failed attempt.
    """

    queue: list[Ticket] = attrs.field(repr=False)
    joined_ms: int
    heartbeat_ms: int
    event: Any = None
    probe: Request[Any] | None = None
    reply: Any = None
    is_answered: bool = False
    has_changed: bool = False
    is_removed: bool = False
    outage: tuple[ClusterError, int] | None = None

    def wake(self) -> None:
        """Make the caller check its state."""
        if self.event is not None:
            self.event.set()

    def report_failure(self, error: BaseException) -> None:
        """Pass an outage on to the queue, whose callers would otherwise time out one after another."""
        if isinstance(error, ClusterError) and assess_failure(error).opens_breaker and not self.is_removed:
            outage = copy.copy(error), self.heartbeat_ms  # the copy has no traceback, and so forms no cycle
            for ticket in self.queue.copy():
                ticket.outage = outage
                _remove(ticket)


class Waiters:
    """The waiting callers of one client.

    Thread-safe without a lock: a race can only give a queue two heads, which both send commands.

    Args:
        event: Creates an event for a thread or a task.
        options: The client's options, or None for the defaults.
        scope: Returns the caller's event loop. Each loop has its own queues, because events are not
            thread-safe.
        monotonic_ms: The monotonic clock.
    """

    def __init__(
        self,
        event: Callable[[], Any],
        options: ClientOptions | None = None,
        scope: Callable[[], Hashable] = lambda: None,
        monotonic_ms: Callable[[], int] = clock.monotonic_ms,
    ) -> None:
        self._event, self._scope, self._monotonic_ms = event, scope, monotonic_ms
        options = options or ClientOptions()
        self.timeout_ms, self._retries_max = options.timeout_ms, options.retries_max
        self._head_timeout_ms = options.timeout_ms + HEAD_TIMEOUT_MS
        self._queues: dict[tuple[Hashable, Hashable], list[Ticket]] = {}
        self._blocked: weakref.WeakSet[Ticket] = weakref.WeakSet()
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Forget the parent's waiting threads."""
        self._queues, self._blocked = {}, weakref.WeakSet()

    @contextmanager
    def enqueue(self, name: Hashable) -> Iterator[Ticket]:
        """Stay in the queue ``name`` until the block exits."""
        check_fork()
        key = self._scope(), name
        queue = self._queues.setdefault(key, [])
        now_ms = self._monotonic_ms()
        ticket = Ticket(queue, now_ms, now_ms)
        try:
            queue.append(ticket)
            yield ticket
        except ClusterError as exc:
            ticket.report_failure(exc)
            raise
        finally:
            _remove(ticket)
            if not queue and self._queues.get(key) is queue:
                self._queues.pop(key, None)

    def wait_for_turn(self, ticket: Ticket, end_ms: int) -> Steps[None]:
        """Wait until ``ticket`` is the head of its queue, its polled key changes, or ``end_ms`` passes."""
        while True:
            ticket.heartbeat_ms = now_ms = self._monotonic_ms()
            heads = ticket.queue[:1]
            if heads == [ticket] or ticket.has_changed or ticket.is_removed or now_ms >= end_ms:
                return
            if heads and now_ms - heads[0].heartbeat_ms > self._head_timeout_ms:
                _remove(heads[0])
            elif ticket.event is None:
                ticket.event = self._event()  # the next iteration finds any change that has preceded it
            else:
                yield WaitForEvent(ticket.event, min(end_ms - now_ms, HEARTBEAT_INTERVAL_MS))
                ticket.event = None

    def check_outage(self, ticket: Ticket, probe: Request[Any]) -> Steps[None]:
        """Raise the error that a caller would have got by now if it had sent commands instead of queueing.

        A caller that arrived during an outage sends ``probe`` for the rest of its timeout, because a failover
        may complete in time.
        """
        assert ticket.outage is not None
        error, started_ms = ticket.outage
        remaining_ms = ticket.joined_ms + self.timeout_ms - self._monotonic_ms()
        if ticket.joined_ms <= started_ms or remaining_ms <= 0:
            raise copy.copy(error)
        try:
            yield Send(probe, RetryBudget(remaining_ms, self._retries_max))
        except ClusterError as exc:
            if is_local_timeout(exc):
                raise copy.copy(error) from exc
            raise

    def wait_for_change(
        self,
        blocking: Request[Any],
        probe: Request[Any],
        seen: Any = None,
        *,
        is_overtaken: bool = False,
        is_fail_fast: bool = True,
    ) -> Steps[Any]:
        """Wait up to ``blocking.block_ms`` for a key to change.

        Args:
            blocking: A blocking command that returns null on timeout.
            probe: The read to poll with, if too many callers are blocked.
            seen: The reply to ``probe`` before the change.
            is_overtaken: Whether the caller has lost a race. Polling would always lose against the blocked
                callers of other processes.
            is_fail_fast: Whether the caller accepts an outage that the poll's fail-fast limits have found.

        Returns:
            The reply of the command that has found a change, or else ``seen``.
        """
        check_fork()
        blocked, permit = self._blocked, Ticket([], 0, 0)
        try:
            blocked.add(permit)
            if len(blocked) <= (BLOCKED_MAX if is_overtaken else BLOCKED_MAX // 2):
                reply = yield Send(blocking)
                return seen if reply is None else reply
            blocked.discard(permit)
            return (yield from self._poll(probe, seen, blocking.block_ms, is_fail_fast))
        except ClusterError as exc:
            if not is_local_timeout(exc):
                raise
            return seen
        finally:
            blocked.discard(permit)

    def _poll(self, probe: Request[Any], seen: Any, wait_ms: int, is_fail_fast: bool) -> Steps[Any]:
        end_ms = self._monotonic_ms() + wait_ms
        with self.enqueue(_POLL_QUEUE) as ticket:
            ticket.reply, ticket.probe = seen, probe
            yield from self.wait_for_turn(ticket, end_ms)
            while not ticket.has_changed and (remaining_ms := end_ms - self._monotonic_ms()) > 0:
                interval_ms = max(POLL_INTERVAL_MS_MIN, len(ticket.queue) // POLLED_KEYS_PER_MS)
                yield Sleep(min(interval_ms, remaining_ms))
                yield from _probe_all(ticket.queue.copy())
        reply = ticket.reply
        if not ticket.is_answered or (isinstance(reply, Exception) and not is_fail_fast):
            # A read finds an outage sooner than the caller's next write, which needs a cleanup if it fails.
            return (yield Send(probe))
        if isinstance(reply, Exception):
            raise copy.copy(reply)  # several callers may have the same reply
        return reply


def _probe_all(tickets: list[Ticket]) -> Steps[None]:
    probes = {one: one.probe for one in tickets if one.probe is not None and not one.has_changed}
    for ticket in probes:
        ticket.is_answered = False
    replies = yield SendAll(list(probes.values()), hurry=NORMAL_BUDGET)
    for ticket, reply in zip(probes, replies, strict=True):
        ticket.is_answered = True
        if reply != ticket.reply:
            ticket.reply, ticket.has_changed = reply, True
            ticket.wake()


def _remove(ticket: Ticket) -> None:
    """Remove a ticket from its queue, and wake its caller and the new head."""
    ticket.is_removed = True
    with suppress(ValueError):  # another caller has removed it
        ticket.queue.remove(ticket)
    for one in (ticket, *ticket.queue[:1]):
        one.wake()


_BY_CLIENT: Final[weakref.WeakKeyDictionary[object, Waiters]] = weakref.WeakKeyDictionary()


def waiters_of(client: object, create: Callable[[], Waiters]) -> Waiters:
    """Return the waiters that all patterns of ``client`` share."""
    return _BY_CLIENT.get(client) or _BY_CLIENT.setdefault(client, create())
