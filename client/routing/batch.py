"""Tracks a batch of commands: groups them by node, orders the replies and retries only the failed
commands.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import (
    ClusterError,
    DeadlineExceededError,
    MovedError,
    NoNodeReachableError,
    NoScriptError,
    RedirectError,
    ResponseError,
    SlotNotCoveredError,
)
from pycluster.client.events import Redirected, Retried
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Part, Request, SplitParts
from pycluster.client.protocol.resp import pack
from pycluster.client.protocol.volley import Volley
from pycluster.client.routing.redirects import Attempt, GiveUp
from pycluster.client.routing.router import Router

UNANSWERED: Final = object()
"""The placeholder for a reply that has not arrived yet."""

ASKING: Final = pack(("ASKING",))


class Item:
    """One command of a batch.

    Attributes:
        payload: The encoded command.
        slot: Its hash slot, or None for any primary.
        node: The only node that may execute it, or None to route it by slot.
        access: Whether the command writes and is safe to retry.
        binary: Whether strings in the reply stay bytes.
        before: Encoded commands that are sent immediately before it on every attempt.
        unless_known: The payload to send instead if the node replies NOSCRIPT.
        reply: The reply, the final error, or :data:`UNANSWERED`.
        attempt: Its retry state, created on the first error.
        target: The node for the next attempt, after a redirect.
        asking: Whether ASKING is sent before it.
        due_ms: The earliest time at which it may be sent.
    """

    # Class-level defaults keep construction cheap: a pipeline creates thousands of items, and few of them
    # ever change these values.
    before: tuple[bytes, ...] = ()
    unless_known: bytes | None = None
    reply: Any = UNANSWERED
    attempt: Attempt | None = None
    target: Address | None = None
    asking: bool = False
    due_ms: int = 0

    def __init__(
        self, payload: bytes, slot: int | None, node: Address | None, access: Access, binary: bool
    ) -> None:
        self.payload = payload
        self.slot = slot
        self.node = node
        self.access = access
        self.binary = binary


@attrs.define(eq=False)
class Share:
    """The commands of a batch that go to one node in one round.

    Attributes:
        address: The node.
        items: The commands in reply order, with None for each reply to discard, such as that of ASKING.
        payloads: The encoded commands, in the same order.
    """

    address: Address
    items: list[Item | None] = attrs.field(factory=list)
    payloads: list[bytes] = attrs.field(factory=list)

    def binary(self) -> Sequence[bool]:
        """Return, for each reply, whether its strings stay bytes."""
        return [item is not None and item.binary for item in self.items]

    def accesses(self) -> Sequence[Access]:
        """Return the access kind of each command, which determines whether it is safe to retry."""
        return [item.access for item in self.items if item is not None]


@attrs.define(eq=False)
class VolleyShare(Share):
    """The commands of a :class:`Volley` that go to one node. ``items`` is empty.

    Attributes:
        volley: All commands, for all nodes.
        positions: The positions of this node's commands in ``volley``.
    """

    volley: Volley = attrs.field(kw_only=True)
    positions: list[int] = attrs.field(kw_only=True)

    def binary(self) -> Sequence[bool]:
        binary = self.volley.binary
        if not any(binary):
            return binary[: len(self.positions)]
        return [binary[position] for position in self.positions]

    def accesses(self) -> Sequence[Access]:
        return [self.volley.accesses[position] for position in self.positions]


@attrs.define
class Batch:
    """Commands that share a deadline.

    While :meth:`is_more` is true, the executor sleeps for :meth:`wait_ms`, sends each group from
    :meth:`shares` to its node, and passes the replies to :meth:`settle`. Commands for the same node stay in
    order.

    Attributes:
        retries_max: The retry limit per command, or None to use the client's setting.
        pending: The commands that have no reply yet. A command of a :class:`Volley` is added only after its
            first attempt has failed.
        errors: The final errors of failed commands.
    """

    router: Router
    deadline_ms: int
    retries_max: int | None = None
    pending: list[Item] = attrs.field(factory=list)
    errors: list[Exception] = attrs.field(factory=list)
    _volley: Volley | None = attrs.field(default=None, init=False)
    _repeated: list[tuple[int, Item]] = attrs.field(factory=list, init=False)

    def is_more(self) -> bool:
        """Return whether any command remains to be sent."""
        return bool(self.pending) or self._volley is not None

    def __len__(self) -> int:
        """Return the number of commands that remain to be sent."""
        return len(self.pending) + (0 if self._volley is None else len(self._volley.payloads))

    def take(self, parts: Sequence[Part]) -> Callable[[], list[Any]]:
        """Add an operation's commands. Returns a function that collects their replies once the batch is done.

        Raises:
            ArgumentError: A command cannot be encoded. In that case none is added.
        """
        if isinstance(parts, SplitParts):
            return self.take_volley(parts.volley())
        items = self.add(parts)
        return lambda: [item.reply for item in items]

    def take_volley(self, volley: Volley) -> Callable[[], list[Any]]:
        """Like :meth:`take`, for a :class:`Volley`. The batch must contain no other commands."""
        self._volley = volley
        repeated = self._repeated

        def replies() -> list[Any]:
            for position, item in repeated:
                volley.replies[position] = item.reply
            return volley.replies

        return replies

    def add(self, parts: Iterable[Part]) -> list[Item]:
        """Add commands. If one cannot be encoded, raise ``ArgumentError`` and add none."""
        items = [self._item(part.request, part.node, part.slot) for part in parts]
        self.pending += items
        return items

    def add_request(self, request: Request[Any]) -> Item:
        """Add one command of an ordered sequence. Raises ``ArgumentError`` if it cannot be encoded.

        A script is sent as source rather than by digest, because a retry after NOSCRIPT would run it after
        the commands that follow it.
        """
        item = self._item(request, None)
        if item.unless_known is not None:
            item.payload, item.unless_known = item.unless_known, None
        self.pending.append(item)
        return item

    def _item(self, request: Request[Any], node: Address | None, slot: int | None = None) -> Item:
        if slot is None:
            slot = self.router.slot_of(request)
        item = Item(pack(request.args), slot, node, request.access, request.binary)
        if request.before:
            item.before = request.before
        if request.unless_known is not None:
            item.unless_known = pack(request.unless_known)
        return item

    def wait_ms(self, now_ms: int) -> int:
        """Return the time in milliseconds until the next command is due."""
        return max(0, min((item.due_ms for item in self.pending), default=now_ms) - now_ms)

    def skip_waits(self) -> None:
        """Make every pending command due immediately."""
        for item in self.pending:
            item.due_ms = 0

    def shares(self, now_ms: int) -> list[Share]:
        """Group the commands that are due by node.

        The groups are sorted by address, so threads always acquire connections in the same order and cannot
        deadlock.
        """
        if self._volley is not None:
            volley, self._volley = self._volley, None
            return self._first_shares(volley)
        shares: dict[Address, Share] = {}
        address_for = self.router.address_for
        for item in self.pending:
            if item.due_ms > now_ms:
                continue
            address = item.target or item.node
            if address is None:
                address = address_for(item.slot, item.access, primary_only=item.attempt is not None)
            if address is None:
                error = NoNodeReachableError(()) if item.slot is None else SlotNotCoveredError(item.slot)
                self._trouble(item, error, asked=None, now_ms=now_ms)
                continue
            share = shares.get(address)
            if share is None:
                share = shares[address] = Share(address)
            if item.asking:
                share.items.append(None)
                share.payloads.append(ASKING)
            if item.before:
                share.items += [None] * len(item.before)
                share.payloads += item.before
            share.items.append(item)
            share.payloads.append(item.payload)
        self._drop_finished()
        return [shares[address] for address in sorted(shares)]

    def _first_shares(self, volley: Volley) -> list[Share]:
        positions_by_node = volley.split(self.router.addresses_for(volley.slots, volley.accesses))
        # Commands for slots that no known node serves are handled in the next round.
        if uncovered := positions_by_node.pop(None, None):
            self._make_items(volley, uncovered)
        payloads = volley.payloads
        return [
            VolleyShare(
                address,
                [],
                [payloads[position] for position in positions],
                volley=volley,
                positions=positions,
            )
            for address, positions in sorted(positions_by_node.items())
            if address is not None
        ]

    def _make_items(self, volley: Volley, positions: Iterable[int]) -> list[Item]:
        """Convert commands of a :class:`Volley` to pending items, so that they can be retried."""
        items = [self._item(volley.request_at(position), None) for position in positions]
        self._repeated += zip(positions, items, strict=True)
        self.pending += items
        return items

    def settle(
        self, share: Share, replies: Sequence[Any], error: ClusterError | None, *, now_ms: int
    ) -> None:
        """Process the replies from one node.

        Args:
            share: The commands that were sent.
            replies: The replies in order, with error replies as ``ResponseError`` objects.
            error: The reason why some replies are missing, or None.
            now_ms: The current time.
        """
        if isinstance(share, VolleyShare):
            positions, replies = share.volley.take(share.positions, replies)
            if not positions:
                return
            share = Share(share.address, [*self._make_items(share.volley, positions)])
        refused: ResponseError | None = None
        for item, reply in zip(share.items, replies, strict=False):
            if item is None:
                if refused is None and isinstance(reply, ResponseError):
                    refused = reply
                continue
            if isinstance(reply, ResponseError):
                # EXECABORT only reports that an earlier command was rejected, so use that command's error.
                cause = refused if refused is not None and reply.code == "EXECABORT" else reply
                self._trouble(item, cause, asked=share.address, now_ms=now_ms)
            else:
                item.reply = reply
            refused = None
        if error is not None:
            for item in share.items[len(replies) :]:
                if item is not None:
                    self._trouble(item, error, asked=share.address, now_ms=now_ms)
        self._drop_finished()

    def settle_one(self, item: Item, error: Exception, *, asked: Address | None, now_ms: int) -> None:
        """Process one command's error, which is an error reply from ``asked`` or a failure to reach it."""
        self._trouble(item, error, asked=asked, now_ms=now_ms)
        self._drop_finished()

    def _trouble(self, item: Item, error: Exception, *, asked: Address | None, now_ms: int) -> None:
        """Apply the retry rules to a failed command: schedule another attempt or record the final error."""
        if item.unless_known is not None and isinstance(error, NoScriptError):
            item.payload, item.unless_known = item.unless_known, None
            return
        options = self.router.options
        if item.attempt is None:
            repeatable = item.access is not Access.WRITE or options.retry_lost_writes
            retries_max = options.retries_max if self.retries_max is None else self.retries_max
            item.attempt = Attempt(repeatable, self.deadline_ms, retries_max)
        decision = item.attempt.next(error, asked=asked, now_ms=now_ms, rng=self.router.rng)
        if isinstance(decision, GiveUp):
            item.reply = decision.error
            self.errors.append(decision.error)
            if decision.refresh:
                silent = asked if isinstance(error, DeadlineExceededError) else None
                self.router.refresh.request(silent=silent)
            return
        if isinstance(error, MovedError) and decision.address is not None:
            self.router.slots.move(error.slot, decision.address)
        if isinstance(error, RedirectError) and decision.address is not None and asked is not None:
            options.tell(Redirected(error.slot, asked, decision.address, decision.asking))
        else:
            options.tell(Retried(asked, error, decision.delay_ms))
        if decision.refresh:
            self.router.refresh.request(decision.address)
        target = decision.address
        if decision.successor and item.slot is not None and item.node is None and asked is not None:
            target = self.router.slots.successor(item.slot, asked, self.router.rng)
        item.target, item.asking, item.due_ms = target, decision.asking, now_ms + decision.delay_ms

    def _drop_finished(self) -> None:
        self.pending = [item for item in self.pending if item.reply is UNANSWERED]
