"""Sans-I/O steps for single-slot transactions (WATCH, MULTI, EXEC), shared by both clients."""

from abc import abstractmethod
from collections.abc import Callable, Generator, Sequence, Sized
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.commands.arguments import split_command_name
from pycluster.client.errors import (
    AskError,
    ClusterDownError,
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    LoadingError,
    MasterDownError,
    MovedError,
    NoAckError,
    NotExecutedError,
    ResponseError,
    SlotNotCoveredError,
    TryAgainError,
    UsageError,
    WatchError,
    maybe_executed,
)
from pycluster.client.options import ClientOptions
from pycluster.client.pipelines.queue import CommandQueue, merge_replies
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Operation, OperationRunner, Part, Request, SplitRequest
from pycluster.client.protocol.resp import Argument, encode, pack
from pycluster.client.protocol.tokens import is_token_rejection
from pycluster.client.routing.batch_items import Attempt
from pycluster.client.routing.redirects import GiveUp, RetryState, attempt_deadline_ms, backoff_ms
from pycluster.client.routing.router import Router
from pycluster.runtime import clock


@attrs.frozen
class Exchange:
    """Send commands on the transaction's exclusive connection. The result is the list of replies.

    Attributes:
        node: The node's address.
        commands: The args of each command.
        read_only: Whether the commands are free of side effects on data.
        timeout_ms: How long to wait for the replies, or None for the command timeout.
        block_ms: How long the commands may block on the server.
    """

    node: Address
    commands: Sequence[Sequence[Argument]]
    read_only: bool = True
    timeout_ms: int | None = None
    block_ms: int = 0


@attrs.frozen
class Resume:
    """Retry a failed attempt on other connections, for at most ``timeout_ms``."""

    attempt: Attempt
    timeout_ms: int


@attrs.frozen
class RefreshSlots:
    """Wait for ``delay_ms``, and then refresh the slot table if a refresh is due."""

    delay_ms: int
    timeout_ms: int


@attrs.frozen
class _Asked:
    """A watch on the target of a key-by-key migration.

    Attributes:
        keys: The watched keys, which have left the source. The slot's other keys may still be there.
        redirect: The source's reply to WATCH.
    """

    keys: frozenset[bytes]
    redirect: AskError


type Step = Exchange | Part | Resume | RefreshSlots
type Steps[R] = Generator[Step, Any, R]
"""Yields commands to send and receives the replies: a list for an `Exchange`, or a single reply for a
`Part` or a `Resume`. The error of a failed step is thrown into the generator.
"""

_ASKING: Final[Sequence[Argument]] = ("ASKING",)

RETRYABLE_ERRORS: Final = (
    WatchError,
    MovedError,
    AskError,
    TryAgainError,
    ClusterDownError,
    LoadingError,
    MasterDownError,
    ConnectionFailedError,
)
"""Errors that guarantee nothing was executed, so ``transaction`` can retry."""


class TransactionRetryPolicy:
    """The retry policy of a transaction: retry with backoff until the command timeout expires."""

    def __init__(self, options: ClientOptions) -> None:
        self._end_ms = clock.monotonic_ms() + options.timeout_ms
        self._count = 0
        self._rng = clock.new_rng()

    def next_delay_s(self, error: Exception, watch_delay_s: float | None) -> float:
        """Return the delay before the next attempt, or raise ``error`` if the timeout has expired."""
        if clock.monotonic_ms() >= self._end_ms:
            error.add_note(f"gave up after {self._count + 1} attempts, because timeout_s has expired")
            raise error
        self._count += 1
        return backoff_ms(self._count, self._rng) / 1_000 if watch_delay_s is None else watch_delay_s


class TransactionSteps(OperationRunner):
    """The state of a transaction: its queued commands and the node on which it watches keys.

    Commands are queued, except between :meth:`watch` and :meth:`multi`, when they run immediately.
    """

    def __init__(self, router: Router, *, raise_on_error: bool) -> None:
        self.scripts = router.scripts
        self._router = router
        self._raise_on_error = raise_on_error
        self._queue: CommandQueue | None = None
        self._is_immediate = False
        self._slot: int | None = None
        self._watch_node: Address | None = None
        self._asked: _Asked | None = None
        self._is_watch_lost = False

    def _reset_state(self) -> None:
        if self._queue is not None:
            self._queue.detach_handles()
        self._queue, self._slot, self._watch_node = None, None, None
        self._asked, self._is_watch_lost, self._is_immediate = None, False, False

    def _open_queue(self) -> CommandQueue:
        """Return the queue. It exists only while it is needed, because it forms a cycle with this object."""
        if self._queue is None:
            self._queue = CommandQueue(self._router.options.pipeline_depth_max, self)
        return self._queue

    @abstractmethod
    def _drive(self, steps: Steps[Any]) -> Any:
        """Run ``steps`` and return their result, or an awaitable of it."""

    def run(self, operation: Operation[Any]) -> Any:
        """Queue an operation, or execute it immediately between :meth:`watch` and :meth:`multi`.

        Raises:
            UsageError: its keys are in a different slot from the transaction's earlier keys.
        """
        request = self._single_request(operation)
        if self._is_immediate:
            return self._drive(self._immediate_steps(request))
        return self._open_queue().add(request)

    def queue(self, *args: Argument) -> Any:
        """Queue an arbitrary command, or execute it immediately between :meth:`watch` and :meth:`multi`."""
        request = self._router.request_for(args)
        if request is None:
            raise UsageError(f"cannot use {args[0]!r} in a transaction: its key positions are unknown")
        return self.run(request)

    def execute_command(self, *args: Argument) -> Any:
        """redis-py's name for :meth:`queue`. As in redis-py, ``"CONFIG GET"`` may be a single argument."""
        return self.queue(*split_command_name(args))

    def multi(self) -> None:
        """Start queueing commands, which :meth:`execute` then runs atomically."""
        if not self._is_immediate and self._watch_node is not None:
            raise UsageError("multi() has already been called")
        if self._queue:
            raise UsageError("multi() must be called before the first command is queued")
        self._is_immediate = False

    def _single_request(self, operation: Operation[Any]) -> Request[Any]:
        """Convert an operation to a single request."""
        if isinstance(operation, Request):
            request = operation
        else:
            parts = operation.parts(self._router.slots)
            if not parts and isinstance(operation, SplitRequest):
                # An operation without keys sends no command, but needs a position in the reply to EXEC.
                return Request(("PING",), None, Access.READ, lambda _: operation.merge(parts, []))
            if not parts or parts[0].node is not None:
                raise UsageError(
                    f"cannot use {operation.display_name()} in a transaction: it runs on all shards"
                )
            if len(parts) != 1:
                raise UsageError("all keys in a transaction must be in one slot; give them a common hash tag")
            single = parts[0].request
            request = Request(single.args, single.key, single.access, _merge_decoder(operation, parts))
        self._check_slot(self._router.slot_of(request))
        return request

    def _check_slot(self, slot: int | None) -> None:
        if slot is None or not (self._router.slots.loaded and self._router.slots.sharded):
            return
        if self._slot not in (None, slot):
            raise UsageError("all keys in a transaction must be in one slot; give them a common hash tag")
        self._slot = slot

    def _immediate_steps[R](self, request: Request[R]) -> Steps[R]:
        assert self._watch_node is not None
        if redirect := self._unfollowed_redirect([request]):
            raise redirect
        commands = [request.args] if self._asked is None else [_ASKING, request.args]
        try:
            *_, reply = yield Exchange(
                self._watch_node, commands, request.access is Access.READ, block_ms=request.block_ms
            )
        except ClusterError:
            self._is_watch_lost = True
            raise
        if isinstance(reply, ResponseError):
            raise reply
        return request.result(reply)

    def _unfollowed_redirect(self, operations: Sequence[Operation[Any]]) -> AskError | None:
        """Return the error for a key that the target of a migration could wrongly treat as missing."""
        if self._asked is None:
            return None
        keys = {encode(one.key) for one in operations if isinstance(one, Request) and one.key is not None}
        return None if keys <= self._asked.keys else self._asked.redirect

    def _watch_steps(self, keys: tuple[Argument, ...]) -> Steps[None]:
        if self._is_immediate:
            raise UsageError("watch() has already been called; pass all keys in one call")
        if self._queue:
            raise UsageError("watch() must be called before the first command is queued")
        for key in keys:
            self._check_slot(self._router.slot_of(Request(("WATCH", key), key, Access.READ)))
        slot = self._slot  # a failed exchange resets the transaction
        node, redirect = yield from self._watch_on_primary(slot, keys)
        self._slot, self._watch_node, self._is_immediate, self._is_watch_lost = slot, node, True, False
        self._asked = None if redirect is None else _Asked(frozenset(map(encode, keys)), redirect)

    def _watch_on_primary(
        self, slot: int | None, keys: tuple[Argument, ...]
    ) -> Steps[tuple[Address, AskError | None]]:
        """Send WATCH with the retry rules of a read, and return the node that has accepted it.

        Also returns the ASK redirect that led to that node, if any.
        """
        router = self._router
        deadline_ms, delay_ms = clock.monotonic_ms() + router.options.timeout_ms, 0
        retries = RetryState(
            True, deadline_ms, router.options.retries_max, awaits_confirmation=True, is_write=False
        )
        target: Address | None = None
        redirect: AskError | None = None
        while True:
            yield RefreshSlots(delay_ms, deadline_ms - delay_ms - clock.monotonic_ms())
            node = target or router.address_for_slot(slot, Access.WRITE)
            if node is None:
                reply: Any = SlotNotCoveredError(slot or 0)
            else:
                commands = [("WATCH", *keys)] if redirect is None else [_ASKING, ("WATCH", *keys)]
                timeout_ms = max(1, deadline_ms - clock.monotonic_ms())
                try:
                    *_, reply = yield Exchange(node, commands, timeout_ms=timeout_ms)
                except ClusterError as exc:
                    reply = exc
                if not isinstance(reply, ClusterError):
                    return node, redirect
            decision = retries.decide(reply, source=node, now_ms=clock.monotonic_ms(), rng=router.rng)
            target = None if isinstance(decision, GiveUp) else decision.address
            if decision.refresh:
                router.refresh.request(target)
            if isinstance(decision, GiveUp):
                raise decision.error
            if isinstance(reply, MovedError) and target is not None:
                router.slots.apply_moved(reply.slot, target)
            delay_ms, redirect = decision.delay_ms, reply if decision.asking else None

    def _exec_steps(self, raise_on_error: bool | None) -> Steps[list[Any]]:
        queue = self._open_queue()
        requests = queue.operations
        watch_node, self._watch_node, self._slot = self._watch_node, None, None
        self._queue, self._is_immediate = None, False
        commands = [one.noscript_fallback or one.args for one in requests if isinstance(one, Request)]
        key = next((one.key for one in requests if isinstance(one, Request) and one.key is not None), None)
        # Mark the commands as unanswered until the reply arrives, because the driver may never resume this
        # generator.
        queue.close()
        queue.mark_unanswered()
        is_watch_lost, self._is_watch_lost = self._is_watch_lost, False
        if is_watch_lost:
            reply: Any = WatchError("the connection failed after watch(): nothing was executed")
        elif watch_node is not None and (redirect := self._unfollowed_redirect(requests)):
            reply = redirect
        elif watch_node is not None:
            # Even an empty transaction is executed, because EXEC validates the reads since WATCH.
            reply = yield from self._watched_exec_steps(watch_node, commands, key)
        elif requests:
            before = tuple(map(pack, [("MULTI",), *commands]))
            reply = yield Part(Request(("EXEC",), key, Access.WRITE, prelude=before))
        else:
            return []
        self._record_outcomes(queue, reply)
        return queue.results(
            raise_on_error=self._raise_on_error if raise_on_error is None else raise_on_error
        )

    def _watched_exec_steps(
        self, node: Address, commands: Sequence[Sequence[Argument]], key: Argument | None
    ) -> Steps[Any]:
        """Execute a transaction on the connection that watches its keys, and return its reply or error."""
        tokens = self._router.options.tokens
        # ASKING before MULTI applies to the whole transaction.
        begin = [("MULTI",)] if self._asked is None else [_ASKING, ("MULTI",)]
        session = None if key is None else tokens.acquire()
        if session is None:
            return _first_error_or_last(
                (yield Exchange(node, [*begin, *commands, ("EXEC",)], read_only=not commands))
            )
        try:
            execute = ("ONCE", session.id, session.acknowledged, session.acknowledged, "EXEC")
            start_ms = clock.monotonic_ms()
            deadline_ms = start_ms + self._router.options.timeout_ms
            payload_bytes = sum([len(arg) for args in commands for arg in args if isinstance(arg, Sized)])
            attempt_end_ms = attempt_deadline_ms(
                start_ms, deadline_ms, block_ms=0, payload_bytes=payload_bytes
            )
            try:
                replies = yield Exchange(
                    node,
                    [*begin, *commands, execute],
                    read_only=False,
                    timeout_ms=attempt_end_ms - start_ms,
                )
                reply = _first_error_or_last(replies)
            except ConnectionLostError as exc:
                reply = exc
            except DeadlineExceededError:
                if attempt_end_ms == deadline_ms:
                    raise
                reply = ConnectionLostError(node, "the node is not responding")
            if isinstance(reply, ResponseError) and is_token_rejection(reply):
                tokens.handle_rejection(session, reply)
                raise WatchError(f"the transaction was not executed: {reply}")
            if not isinstance(reply, (ConnectionLostError, NoAckError)):
                return reply
            # Another connection has no watches, so it must not execute the transaction. DISCARD returns the
            # reply of the EXEC if that has run, and otherwise prevents it from running.
            before = tuple(map(pack, [("MULTI",), *commands]))
            discard = Request[Any](("DISCARD",), key, Access.WRITE, prelude=before, use_token=True)
            return (yield Resume(Attempt(discard, session, reply, node), deadline_ms - clock.monotonic_ms()))
        finally:
            tokens.release(session)

    def _record_outcomes(self, queue: CommandQueue, reply: Any) -> None:
        if reply is None:
            reason = "the transaction was not executed: a watched key was changed"
            queue.outcomes[:] = [NotExecutedError(reason) for _ in queue.operations]
            queue.detach_handles()
            raise WatchError("a watched key was changed: nothing was executed")
        if isinstance(reply, Exception):
            queue.outcomes[:] = [
                reply if maybe_executed(reply) else NotExecutedError(f"not executed: {reply}")
                for _ in queue.operations
            ]
            queue.detach_handles()
            raise reply
        for position, (operation, item) in enumerate(zip(queue.operations, reply, strict=True)):
            queue.outcomes[position] = merge_replies(operation, operation.parts(self._router.slots), [item])

    def __len__(self) -> int:
        return 0 if self._queue is None else len(self._queue)

    def __bool__(self) -> bool:
        return True


def _first_error_or_last(replies: Sequence[Any]) -> Any:
    return next((one for one in replies if isinstance(one, ResponseError)), replies[-1])


def _merge_decoder[R](operation: Operation[R], parts: Sequence[Part]) -> Callable[[Any], R]:
    return lambda reply: operation.merge(parts, [reply])
