"""Tracks a batch of commands: groups them by node, orders the replies and retries only the failed
commands.
"""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import (
    NOT_RESPONDING,
    UNREACHABLE,
    AskError,
    ClusterError,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    MasterDownError,
    MovedError,
    NoNodeReachableError,
    NoScriptError,
    ReadOnlyError,
    RedirectError,
    ResponseError,
    SlotNotCoveredError,
    drop_tracebacks,
    is_local_timeout,
)
from pycluster.client.events import Redirected, Retried
from pycluster.client.options import ReadFrom
from pycluster.client.protocol.blocking_commands import FOREVER_MS, with_block_timeout
from pycluster.client.protocol.command_table import FLUSH_COMMANDS, READ, WRITE, command_name
from pycluster.client.protocol.fan_out import FanOut
from pycluster.client.protocol.request import Part, Request, SplitParts
from pycluster.client.protocol.resp import pack
from pycluster.client.protocol.tokens import (
    REROUTED_NOTICE,
    RETRIED_NOTICE,
    TOKENS_PER_CALL_MAX,
    TokenSession,
    is_lost_value,
    is_token_rejection,
)
from pycluster.client.routing.batch_items import (
    Attempt,
    BatchItem,
    ConsistencyQuery,
    NodeAttempt,
    NodeBatch,
)
from pycluster.client.routing.batch_tokens import add_tokens, token_positions
from pycluster.client.routing.overtaking import find_overtaking, is_retried_rejection
from pycluster.client.routing.redirects import (
    EARLY_RETRY_SPARE_MS_MIN,
    FailureKind,
    GiveUp,
    RetryState,
    add_note,
    attempt_deadline_ms,
    classify,
    error_after_ambiguous_write,
)
from pycluster.client.routing.retry_order import RetryOrder
from pycluster.client.routing.router import Router

ASKING: Final = pack(("ASKING",))
REROUTED: Final = pack(REROUTED_NOTICE)
RETRIED: Final = pack(RETRIED_NOTICE)

RENEWALS_MAX: Final = 2
"""A command whose token is rejected more often than this is sent without one."""
RESEND_MS: Final = 250
"""The time to start resending a rejected command whose upload has outlasted its fail-fast limit."""


@attrs.define
class Batch:
    """Commands that share a deadline.

    While :meth:`has_pending` is true, the executor sleeps for :meth:`ms_until_next_due`, sends each group
    from :meth:`node_batches` to its node, and passes the replies to :meth:`handle_replies`. Commands for the
    same node stay in order. The executor then calls :meth:`close`.

    Attributes:
        deadline_ms: The time after which no retry starts. An executor postpones it by local delays.
        retries_max: The retry limit per command, or None to use the client's setting.
        pending: The commands that have no reply yet. A command of a :class:`FanOut` is added only after its
            first attempt has failed.
        errors: The final errors of failed commands.
        fan_out: The commands from :meth:`add_fan_out`, until their first attempt.
    """

    router: Router
    deadline_ms: int
    retries_max: int | None = None
    pending: list[BatchItem] = attrs.field(factory=list)
    errors: list[Exception] = attrs.field(factory=list)
    fan_out: FanOut | None = attrs.field(default=None, init=False)
    _retried: list[tuple[int, BatchItem]] = attrs.field(factory=list, init=False)
    _has_started: bool = attrs.field(default=False, init=False)
    _session: TokenSession | None = attrs.field(default=None, init=False)
    _own_session: TokenSession | None = attrs.field(default=None, init=False)
    _renewed_sessions: list[TokenSession] = attrs.field(factory=list, init=False)
    _block_until_ms: int | None = attrs.field(default=None, init=False)
    _is_mode_outdated: bool = attrs.field(default=False, init=False)
    _order: RetryOrder = attrs.field(factory=RetryOrder, init=False)

    def add_attempted(self, attempt: Attempt, *, timeout_ms: int, now_ms: int) -> BatchItem:
        """Add a command that was first sent outside a batch. With a token, it must be the only command."""
        (item,) = self.add([Part(attempt.request)])
        self._has_started = True
        if attempt.session is not None:
            item.session, item.sequence = attempt.session, attempt.session.acknowledged
            if 0 < attempt.request.block_ms < FOREVER_MS:
                self._block_until_ms = self.deadline_ms - timeout_ms + attempt.request.block_ms
        if attempt.error is not None:
            self._retry_or_fail(item, attempt.error, source=attempt.node, now_ms=now_ms)
            self._drop_finished()
        return item

    def close(self) -> None:
        """Return the batch's token sessions."""
        for session in (self._own_session, *self._renewed_sessions):
            if session is not None:
                self.router.options.tokens.release(session)
        self._own_session, self._renewed_sessions = None, []

    def has_pending(self) -> bool:
        """Return whether any command remains to be sent."""
        return bool(self.pending) or self.fan_out is not None

    def __len__(self) -> int:
        """Return the number of commands that remain to be sent."""
        return len(self.pending) + (0 if self.fan_out is None else len(self.fan_out.commands))

    def add_operation(self, parts: Sequence[Part]) -> Callable[[], list[Any]]:
        """Add an operation's commands. Returns a function that collects their replies once the batch is done.

        Raises:
            ArgumentError: A command cannot be encoded. In that case none is added.
        """
        if isinstance(parts, SplitParts):
            return self.add_fan_out(FanOut.from_split_parts(parts))
        items = self.add(parts)
        return lambda: [item.reply for item in items]

    def add_fan_out(self, fan_out: FanOut) -> Callable[[], list[Any]]:
        """Like :meth:`add_operation`, for a :class:`FanOut`. The batch must contain no other commands."""
        self.fan_out = fan_out
        retried = self._retried

        def replies() -> list[Any]:
            for position, item in retried:
                fan_out.replies[position] = item.reply
            return fan_out.replies

        return replies

    def add(self, parts: Iterable[Part]) -> list[BatchItem]:
        """Add commands. If one cannot be encoded, raise ``ArgumentError`` and add none."""
        items = [self._item_for_part(part) for part in parts]
        self.pending += items
        return items

    def add_request(self, request: Request[Any]) -> BatchItem:
        """Add one command of an ordered sequence. Raises ``ArgumentError`` if it cannot be encoded.

        A script is sent as source rather than by digest, because a retry after NOSCRIPT would run it after
        the commands that follow it.
        """
        item = self._make_item(request, None)
        if item.noscript_fallback is not None:
            item.payload, item.noscript_fallback = item.noscript_fallback, None
        self.pending.append(item)
        return item

    def _item_for_part(self, part: Part) -> BatchItem:
        item = self._make_item(part.request, part.node, part.slot)
        item.current_primary = part.current_primary
        return item

    def _make_item(self, request: Request[Any], node: Address | None, slot: int | None = None) -> BatchItem:
        if slot is None:
            slot = self.router.slot_of(request)
        item = BatchItem(request, slot, node)
        if request.noscript_fallback is not None:
            item.noscript_fallback = pack(request.noscript_fallback)
        return item

    def ms_until_next_due(self, now_ms: int) -> int:
        """Return the time in milliseconds until the next command is due."""
        self._hold_followers()
        return max(0, min((item.due_ms for item in self.pending), default=now_ms) - now_ms)

    def node_batches(self, now_ms: int) -> list[NodeBatch]:
        """Group the commands that are due by node.

        The groups are sorted by address, so threads always acquire connections in the same order and cannot
        deadlock.
        """
        if not self._has_started:
            self.start()
        self._hold_followers()
        node_batches: dict[Address, NodeBatch] = {}
        address_for = self.router.address_for_slot
        for item in self.pending:
            if item.due_ms > now_ms or (item.record_nodes is not None and self._fail_if_unsafe(item)):
                continue
            address = item.target or item.node
            if address is None:
                address = address_for(
                    item.slot, item.request.access, primary_only=item.retry_state is not None
                )
            elif item.current_primary is not None:
                address = item.current_primary(address)
            if address is None:
                error = NoNodeReachableError(()) if item.slot is None else SlotNotCoveredError(item.slot)
                self._retry_or_fail(item, error, source=None, now_ms=now_ms)
                continue
            node_batch = node_batches.get(address)
            if node_batch is None:
                node_batch = node_batches[address] = NodeBatch(address)
            if item.record_nodes is not None and address not in item.record_nodes and item.session:
                node_batch.items.append(None)
                node_batch.payloads.append(REROUTED)
            if item.record_nodes is not None and item.session and item.request.is_script():
                node_batch.items.append(None)
                node_batch.payloads.append(RETRIED)
            if item.asking:
                node_batch.items.append(None)
                node_batch.payloads.append(ASKING)
            if prelude := item.request.prelude:
                node_batch.items += [None] * len(prelude)
                node_batch.payloads += prelude
            node_batch.items.append(item)
            node_batch.payloads.append(self._payload_of(item, now_ms))
        self._drop_finished()
        shares = [node_batches[address] for address in sorted(node_batches)]
        return list(map(self._query_mode_first, shares)) if self._is_mode_outdated else shares

    def _query_mode_first(self, node_batch: NodeBatch) -> NodeBatch:
        """Postpone a retry that is safe only in eventual mode, because the mode can change at runtime."""
        options = self.router.options
        if not options.tokens.has_consistency_modes or options.retry_lost_writes:
            return node_batch
        needs_eventual_mode = any(
            item.record_nodes is not None and item.session is None and item.request.is_overwrite()
            for item in node_batch.items
            if item is not None
        )
        return ConsistencyQuery.instead_of(node_batch) if needs_eventual_mode else node_batch

    def _fail_if_unsafe(self, item: BatchItem) -> bool:
        """Fail a command that may have run, and whose retry has become unsafe. Return whether it failed."""
        ambiguous = None if item.retry_state is None else item.retry_state.ambiguous_error
        if ambiguous is None or item.session is not None or self._is_repeatable(item.request):
            return False
        add_note(ambiguous, "it was not retried, because it has no token and the mode may be acknowledged")
        self._fail(item, ambiguous)
        return True

    def round_deadline_ms(self, node_batches: Sequence[NodeBatch], now_ms: int) -> int:
        """Return the deadline for one round, which is earlier than the batch's if tokens allow a retry."""
        has_tokens = self._session is not None or any(item.session for item in self.pending)
        if not has_tokens or not all(share.is_retry_safe() for share in node_batches):
            return self.deadline_ms
        block_ms, payload_bytes = (
            self.block_ms(now_ms),
            sum([sum(map(len, one.payloads)) for one in node_batches]),
        )
        return attempt_deadline_ms(now_ms, self.deadline_ms, block_ms=block_ms, payload_bytes=payload_bytes)

    def is_blocking(self) -> bool:
        """Return whether a blocking command remains, whose time a wait for a connection would use up."""
        return any(item.request.block_ms for item in self.pending)

    def block_ms(self, now_ms: int) -> int:
        """Return how long the pending commands may block on their servers."""
        if self._block_until_ms is not None:
            return max(0, self._block_until_ms - now_ms)
        return sum([item.request.block_ms for item in self.pending])

    def _payload_of(self, item: BatchItem, now_ms: int) -> bytes:
        payload = item.payload
        if self._block_until_ms is not None:
            payload = pack(with_block_timeout(item.request, max(1, self._block_until_ms - now_ms)).args)
        return payload if item.session is None else item.session.wrap(payload, item.sequence)

    def start(self) -> TokenSession | None:
        """Add tokens to the commands that need one. Returns their session, which :meth:`close` releases."""
        self._has_started = True
        session = (
            self._assign_tokens() if self.fan_out is None else add_tokens(self.fan_out, self.router.options)
        )
        self._session = self._own_session = session
        return session

    def _assign_tokens(self) -> TokenSession | None:
        """Add tokens to the pending items. An item's sequence number follows from its position."""
        options, items = self.router.options, self.pending
        requests, tokens = [item.request for item in items], options.tokens
        if not tokens.is_usable() or sum([request.block_ms for request in requests]) > tokens.block_ms_max:
            return None  # the session could expire before the last command runs
        positions = token_positions(
            requests,
            [item.slot for item in items],
            reads_from_replicas=options.read_from is not ReadFrom.PRIMARY,
            covers_overwrites=tokens.covers_overwrites,
        ) or [position for position, item in enumerate(items) if _is_flush_of_one_shard(item)]
        if not positions or len(items) > TOKENS_PER_CALL_MAX or (session := tokens.acquire()) is None:
            return None
        session.reserve(len(items))
        for position in positions:
            items[position].session, items[position].sequence = session, session.acknowledged + position
        return session

    def handle_first_attempt(
        self, session: TokenSession | None, failed: Iterable[NodeAttempt], *, now_ms: int
    ) -> None:
        """Process the failures after the executor has sent :attr:`fan_out` with the tokens of ``session``."""
        fan_out, self.fan_out, self._session, self._has_started = self.fan_out, None, session, True
        assert fan_out is not None
        for attempt in failed:
            if attempt.node is None:
                self._make_items(fan_out, attempt.positions)
            else:
                self._handle_failed_attempt(fan_out, attempt.node, attempt, now_ms)
        # Rounds are sequential, so with separate jitter a slow node would delay the retries on other nodes.
        due_ms = min((item.due_ms for item in self.pending if item.due_ms > now_ms), default=now_ms)
        for item in self.pending:
            item.due_ms = min(item.due_ms, due_ms)

    def _handle_failed_attempt(
        self, fan_out: FanOut, node: Address, attempt: NodeAttempt, now_ms: int
    ) -> None:
        """Convert the failed commands to items, along with those whose results a retry could affect."""
        positions, errors = fan_out.store_replies(attempt.positions, attempt.replies)
        replies: list[Any] = errors
        if any(map(is_token_rejection, errors)):
            positions, replies = attempt.positions, attempt.replies
        elif any(map(is_retried_rejection, errors)):
            positions, replies = attempt.in_slots_of(positions, fan_out.commands.slots())
        node_batch = NodeBatch(node, [*self._make_items(fan_out, positions)])
        self.handle_replies(node_batch, replies, attempt.error, now_ms=now_ms)

    def _make_items(self, fan_out: FanOut, positions: Sequence[int]) -> list[BatchItem]:
        """Convert commands of a :class:`FanOut` to pending items, so that they can be retried."""
        items = [self._make_item(fan_out.request_at(position), None) for position in positions]
        if (session := self._session) is not None:
            for position, item in zip(positions, items, strict=True):
                if position in fan_out.with_token:
                    item.session, item.sequence = session, session.acknowledged + position
        self._retried += zip(positions, items, strict=True)
        self.pending += items
        return items

    def handle_replies(
        self, node_batch: NodeBatch, replies: Sequence[Any], error: ClusterError | None, *, now_ms: int
    ) -> None:
        """Process the replies from one node.

        Args:
            node_batch: The commands that were sent.
            replies: The replies in order, with error replies as ``ResponseError`` objects.
            error: The reason why some replies are missing, or None.
            now_ms: The current time.
        """
        if isinstance(node_batch, ConsistencyQuery):
            self._handle_mode(node_batch, replies, error, now_ms)
            return
        rejection: ResponseError | None = None
        follows_rejected_token = False
        overtaking = None
        for item, reply in zip(node_batch.items, replies, strict=False):
            if item is None:
                if rejection is None and isinstance(reply, ResponseError):
                    rejection = reply
                continue
            if isinstance(reply, ResponseError):
                # EXECABORT only reports that an earlier command was rejected, so use that command's error.
                cause = rejection if rejection is not None and reply.code == "EXECABORT" else reply
                if overtaking is None and is_retried_rejection(cause):
                    overtaking = find_overtaking(node_batch.items, replies)
                if overtaking is not None and item in overtaking.overtaken:
                    self._fail_overtaken(item, cause)
                else:
                    self._retry_or_fail(item, cause, source=node_batch.address, now_ms=now_ms)
                follows_rejected_token |= is_token_rejection(cause)
            elif (follows_rejected_token and item.request.access is READ) or (
                overtaking is not None and item in overtaking.early_reads
            ):
                self._order.add_failed(item)  # repeat the read after the write that it should have seen
            else:
                item.reply = reply
            rejection = None
        if error is not None:
            for item in node_batch.items[len(replies) :]:
                if item is not None:
                    self._retry_or_fail(item, error, source=node_batch.address, now_ms=now_ms)
        self._drop_finished(node_batch.address)

    def _handle_mode(
        self, query: ConsistencyQuery, replies: Sequence[Any], error: ClusterError | None, now_ms: int
    ) -> None:
        if replies:
            self.router.options.tokens.handle_consistency_reply(replies[0])
            self._is_mode_outdated = False
        elif error is not None:
            if isinstance(error, ConnectionLostError):
                error = ConnectionFailedError(error.address, error.reason)  # the commands were not sent
            for item in query.postponed:
                self._retry_or_fail(item, error, source=query.address, now_ms=now_ms)
            self._drop_finished(query.address)

    def _retry_or_fail(
        self, item: BatchItem, error: Exception, *, source: Address | None, now_ms: int
    ) -> None:
        """Apply the retry rules to a failed command: schedule another attempt or record the final error."""
        drop_tracebacks(error)
        if is_lost_value(error):
            self._fail(item, error)
            return
        self._order.add_failed(item)
        if self.retries_max and item.retry_state is None and isinstance(error, RedirectError | NoScriptError):
            self.deadline_ms = max(self.deadline_ms, now_ms + RESEND_MS)
        if item.noscript_fallback is not None and isinstance(error, NoScriptError):
            item.payload, item.noscript_fallback = item.noscript_fallback, None
            if item.session is not None:  # NOSCRIPT is the final reply to the old token
                item.sequence = item.session.reserve()
            return
        options = self.router.options
        if item.retry_state is None:
            retries_max = options.retries_max if self.retries_max is None else self.retries_max
            item.retry_state = RetryState(
                False, self.deadline_ms, retries_max, is_write=item.request.access is not READ
            )
        if item.session is not None and isinstance(error, ResponseError) and is_token_rejection(error):
            options.tokens.handle_rejection(item.session, error)
            self._replace_token(item, error, item.retry_state.ambiguous_error)
            item.target = source
            return
        ambiguous = item.retry_state.ambiguous_error
        if (
            isinstance(error, AskError)
            and ambiguous is not None
            and not _was_sent_to_target(ambiguous, error, source)
            and not self._is_repeatable(item.request)
        ):
            # A key-by-key migration does not move the token's record, so the write could run twice.
            add_note(ambiguous, "it was not retried, because its key has since migrated to another node")
            self._fail(item, ambiguous)
            return
        if item.current_primary is not None and isinstance(error, ReadOnlyError):
            # A former primary cannot answer a keyless write with MOVED.
            error = MasterDownError(f"MASTERDOWN {source} is no longer a primary")
        has_tokens = item.session is not None or self._session is not None
        is_early = has_tokens and self.deadline_ms - now_ms >= EARLY_RETRY_SPARE_MS_MIN // 4
        if (
            isinstance(error, DeadlineExceededError)
            and not error.is_local
            and is_early
            and source is not None
        ):
            # Only the attempt has timed out; see `attempt_deadline_ms`.
            failure = ConnectionLostError if error.maybe_executed else ConnectionFailedError
            error = failure(source, NOT_RESPONDING)
            self.router.refresh.request(unresponsive=source)
        elif isinstance(error, ConnectionLostError) and error.reason == UNREACHABLE:
            self.router.refresh.request(unresponsive=source)
        item.retry_state.deadline_ms = self.deadline_ms
        item.retry_state.retryable = item.session is not None or self._is_repeatable(item.request)
        item.retry_state.awaits_confirmation = item.session is not None or item.request.access is READ
        decision = item.retry_state.decide(error, source=source, now_ms=now_ms, rng=self.router.rng)
        item.last_error = error
        if error is item.retry_state.ambiguous_error:
            nodes = frozenset() if source is None else self.router.slots.shard_nodes(source)
            item.record_nodes = nodes if item.record_nodes is None else item.record_nodes & nodes
            self._is_mode_outdated = True
        if isinstance(decision, GiveUp):
            self._fail(item, decision.error)
            is_unsafe = isinstance(error, ConnectionLostError) and not item.retry_state.retryable
            if classify(error) is not FailureKind.NOT_RETRYABLE and not is_unsafe:
                # The slot is unavailable for the waiting commands too.
                for follower in self._order.take_followers(item):
                    self._fail(follower, _final_error(follower, decision.error))
            if decision.refresh and not is_local_timeout(error):
                unresponsive = source if isinstance(error, DeadlineExceededError) else None
                self.router.refresh.request(unresponsive=unresponsive)
            return
        if isinstance(error, MovedError) and decision.address is not None:
            self.router.slots.apply_moved(error.slot, decision.address)
        if isinstance(error, RedirectError) and decision.address is not None and source is not None:
            options.tell(Redirected(error.slot, source, decision.address, decision.asking))
        else:
            options.tell(Retried(source, error, decision.delay_ms))
        if decision.refresh:
            self.router.refresh.request(decision.address)
        target = decision.address
        if decision.try_replica and item.slot is not None and item.node is None and source is not None:
            target = self.router.slots.failover_candidate(item.slot, source, self.router.rng)
        item.target, item.asking, item.due_ms = target, decision.asking, now_ms + decision.delay_ms

    def _is_repeatable(self, request: Request[Any]) -> bool:
        """Return whether a command may be retried without a token."""
        options = self.router.options
        is_unsafe = request.access is WRITE or (
            options.idempotency_tokens and options.tokens.covers_overwrites and request.is_overwrite()
        )
        return not is_unsafe or (options.retry_lost_writes and not request.use_token)

    def _replace_token(self, item: BatchItem, rejection: ResponseError, ambiguous: Exception | None) -> None:
        """Retry a command whose token was rejected, unless an earlier attempt may have been executed."""
        rejected, item.session = item.session, None
        if ambiguous is not None:
            # A read has a token only if it precedes a write, which a retry without that token could see.
            if item.request.access is READ or not self._is_repeatable(item.request):
                add_note(ambiguous, f"the retry was rejected: {str(rejection)[:200]}")
                self._fail(item, ambiguous)
            return
        item.renewals += 1
        if rejection.code != "TOKENEXPIRED" or item.renewals > RENEWALS_MAX:
            return
        sessions = self._renewed_sessions
        if (not sessions or sessions[-1] is rejected) and (new := self.router.options.tokens.acquire()):
            sessions.append(new)
        if sessions:
            item.session, item.sequence = sessions[-1], sessions[-1].reserve()

    def _fail(self, item: BatchItem, error: Exception) -> None:
        if isinstance(error, ClusterError):
            error._failed_slot = item.slot
        item.reply = error
        self.errors.append(error)

    def _fail_overtaken(self, item: BatchItem, rejection: ResponseError) -> None:
        add_note(rejection, "it was not retried, because a later write to the same key has already run")
        ambiguous = None if item.retry_state is None else item.retry_state.ambiguous_error
        self._fail(
            item, rejection if ambiguous is None else error_after_ambiguous_write(ambiguous, rejection)
        )
        if isinstance(rejection, MovedError):
            self.router.refresh.request()

    def _hold_followers(self) -> None:
        self.pending = self._order.hold_followers(self.pending, sharded=self.router.slots.sharded)

    def _drop_finished(self, node: Address | None = None) -> None:
        self.pending = self._order.without_finished(self.pending, node)


def _is_flush_of_one_shard(item: BatchItem) -> bool:
    """Return whether a command is a flush whose retries reach the same shard, so that a token covers it."""
    return item.node is not None and command_name(item.request.args) in FLUSH_COMMANDS


def _was_sent_to_target(ambiguous: Exception, ask: AskError, source: Address | None) -> bool:
    """Return whether the lost connection was to the ASK redirect's target."""
    if source is None or not isinstance(ambiguous, ConnectionLostError):
        return False
    try:
        return ask.address(source) == ambiguous.address
    except ValueError:
        return False


def _final_error(follower: BatchItem, error: Exception) -> Exception:
    """Return the error of a command that was not retried, because an earlier one failed with ``error``."""
    ambiguous = None if follower.retry_state is None else follower.retry_state.ambiguous_error
    return ambiguous or follower.last_error or error
