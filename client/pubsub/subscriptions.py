"""Sans-I/O pub/sub steps, shared by both clients, that restore subscriptions after a lost connection.

Any node can serve channels and patterns. A sharded channel must be subscribed on the node that owns its slot,
so there is one connection per such node. When a connection fails, its subscriptions are restored first, and
only then is the caller notified that messages may have been missed. No message published after the
notification is missed.
"""

from collections import deque
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.connections.channel import RECEIVES_PAST_DEADLINE_MAX, Channel
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.connections.tcp import REACHABILITY_CHECK_MS
from pycluster.client.errors import (
    ClusterError,
    ConnectionLostError,
    MovedError,
    NodeError,
    ProtocolError,
    ResponseError,
    is_local_timeout,
)
from pycluster.client.forks import track_forks
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.resp import Argument, encode, pack
from pycluster.client.routing.redirects import FailureKind, backoff_ms, classify
from pycluster.client.routing.router import Router
from pycluster.client.silence import WAITS_PER_LIMIT, Silence
from pycluster.client.slots import key_slot
from pycluster.runtime import clock

type Message = dict[str, Any]
"""A dict with ``type``, ``pattern``, ``channel`` and ``data``, as in redis-py."""

type Handler = Callable[[Message], Any]

_SUBSCRIBE_KINDS: Final = ("subscribe", "psubscribe", "ssubscribe")
_UNSUBSCRIBE_KINDS: Final = {
    "unsubscribe": "subscribe",
    "punsubscribe": "psubscribe",
    "sunsubscribe": "ssubscribe",
}
_CONFIRMATION_KINDS: Final = (*_SUBSCRIBE_KINDS, *_UNSUBSCRIBE_KINDS)
_MESSAGE_KINDS: Final = {"message": "subscribe", "pmessage": "psubscribe", "smessage": "ssubscribe"}


@attrs.frozen
class Connect:
    """Connect to a node. The result is the connection or the error."""

    node: Address


@attrs.frozen
class Send:
    """Send encoded commands. The result is None or the error."""

    connection: Any
    payload: bytes


@attrs.frozen
class WaitReadable:
    """Wait up to ``wait_ms`` for any connection to become readable."""

    connections: Sequence[Any]
    wait_ms: int


@attrs.frozen
class RefreshSlots:
    """Refresh the slot table if a refresh is due."""


type Steps[R] = Generator[Connect | Send | WaitReadable | RefreshSlots, Any, R]

type SubscriptionKey = tuple[str, bytes]
"""Identifies a subscription: the subscribe command, and the channel or pattern."""


@attrs.define(eq=False)
class _Link:
    """A pub/sub connection and its health check state.

    Attributes:
        connection: The connection.
        last_received_ms: When data was last received.
        last_ping_ms: When the last PING was sent.
        has_backlog: Whether an exception has left received messages unprocessed.
        silence: The node's silence since the last PING.
        checked_ms: When that silence was last counted.
        pending: The subscriptions that were sent on the connection, and that the server has yet to confirm.
    """

    connection: Channel
    last_received_ms: int
    last_ping_ms: int = 0
    has_backlog: bool = False
    silence: Silence = attrs.field(factory=Silence)
    checked_ms: int = 0
    pending: set[SubscriptionKey] = attrs.field(factory=set)


@attrs.define(eq=False)
class _Subscription:
    """The subscription to one channel or pattern.

    Attributes:
        link: The connection that carries the subscription, or None if it is not currently subscribed.
        handler: Called with each message.
        confirmed: Whether the server has ever confirmed the subscription.
        is_pending: Whether the server has yet to confirm the subscription on ``link``.
        is_expected: Whether the caller already expects messages. If so, a confirmation means that messages
            may have been missed.
    """

    link: _Link | None = None
    handler: Handler | None = None
    confirmed: bool = False
    is_pending: bool = True
    is_expected: bool = False


class SubscriberSteps:
    """The state of a subscriber: its subscriptions, connections and received messages.

    Args:
        router: Maps slots to nodes.
        ignore_subscribe_messages: Skip subscribe and unsubscribe confirmations.
    """

    def __init__(self, router: Router, *, ignore_subscribe_messages: bool) -> None:
        self._router = router
        self._ignore_confirmations = ignore_subscribe_messages
        self._subscriptions: dict[SubscriptionKey, _Subscription] = {}
        # Indexes, so that no message, subscription or redirect scans all subscriptions.
        self._missing: dict[SubscriptionKey, None] = {}  # those without a link, in order
        self._sharded: dict[int, set[SubscriptionKey]] = {}  # by slot
        self._links: dict[Address | None, _Link] = {}
        self._messages: deque[Message] = deque()
        self._failures = 0
        self._next_try_ms = 0
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Leave the connections and unread messages to the parent. The child's next call resubscribes."""
        self._links, self._next_try_ms = {}, 0
        self._messages.clear()
        for key in self._subscriptions:
            self._mark_missing(key)

    @property
    def subscribed(self) -> bool:
        """Whether there are any subscriptions."""
        return bool(self._subscriptions)

    def _names_without_handler(self) -> list[bytes]:
        """Return the channels and patterns that have no handler. ``get_message`` returns their messages."""
        return [name for (_command, name), one in self._subscriptions.items() if one.handler is None]

    def _add_subscriptions(
        self, command: str, names: Sequence[Argument], handlers: dict[str, Handler]
    ) -> Steps[None]:
        given: list[tuple[Argument, Handler | None]] = [(name, None) for name in names]
        new = []
        for name, handler in [*given, *handlers.items()]:
            key = (command, encode(name))
            if command == "ssubscribe":
                self._sharded.setdefault(key_slot(key[1]), set()).add(key)
            new.append(subscription := self._subscriptions.setdefault(key, _Subscription()))
            subscription.handler = handler
            if subscription.is_pending:  # the server may have refused the earlier attempt
                self._mark_missing(key)
        self._next_try_ms = 0
        yield from self._subscribe_missing()
        # Wait for the server's confirmation, so that no message published after this call is missed.
        end_ms = clock.monotonic_ms() + self._router.options.timeout_ms
        for one in new:
            while not one.confirmed and clock.monotonic_ms() < end_ms:
                yield from self._listen_until(end_ms)
        for one in new:
            one.is_expected = True

    def _remove_subscriptions(self, command: str, names: Sequence[Argument]) -> Steps[None]:
        names = names or [name for kind, name in self._subscriptions if kind == command]
        by_link: dict[_Link, list[bytes]] = {}
        for name in map(encode, names):
            if (link := self._forget((command, name))) is not None:
                by_link.setdefault(link, []).append(name)
        unsubscribe_command = next(
            word for word, subscribe_command in _UNSUBSCRIBE_KINDS.items() if subscribe_command == command
        )
        for link, channels in by_link.items():
            error = yield Send(link.connection, pack((unsubscribe_command.upper(), *channels)))
            if error is not None:
                self._drop_link(link)

    def _forget(self, key: SubscriptionKey) -> _Link | None:
        """Remove a subscription, and return the connection that carries it, if any."""
        self._missing.pop(key, None)
        if key[0] == "ssubscribe" and (in_slot := self._sharded.get(slot := key_slot(key[1]))):
            in_slot.discard(key)
            if not in_slot:
                del self._sharded[slot]
        subscription = self._subscriptions.pop(key, None)
        if subscription is None or subscription.link is None:
            return None
        subscription.link.pending.discard(key)
        return subscription.link

    def _mark_missing(self, key: SubscriptionKey) -> None:
        """Detach a subscription from its connection, so that it is sent again."""
        if (subscription := self._subscriptions.get(key)) is None:
            return
        self._missing[key] = None
        if subscription.link is not None:
            subscription.link.pending.discard(key)
            subscription.link = None

    def _subscribe_missing(self) -> Steps[None]:
        """Establish the subscriptions that have no connection."""
        waiting: dict[Address | None, list[SubscriptionKey]] = {}
        for key in list(self._missing):
            waiting.setdefault(self._node_of(key), []).append(key)
        for address, keys in waiting.items():
            if (link := (yield from self._link_to(address))) is not None:
                yield from self._subscribe_on(link, keys)
        self._missing = dict.fromkeys(self._missing)  # iteration would also visit the deleted entries
        self._failures += 1  # until a confirmation arrives
        self._next_try_ms = clock.monotonic_ms() + backoff_ms(self._failures, self._router.rng)

    def _subscribe_on(self, link: _Link, keys: list[SubscriptionKey]) -> Steps[None]:
        commands = []
        for command in _SUBSCRIBE_KINDS:
            channels = [name for kind, name in keys if kind == command]
            if command == "ssubscribe":  # one SSUBSCRIBE cannot span several slots
                commands += [pack(("SSUBSCRIBE", name)) for name in channels]
            elif channels:
                commands.append(pack((command.upper(), *channels)))
        if (yield Send(link.connection, b"".join(commands))) is not None:
            self._drop_link(link)
            return
        for key in keys:
            if (subscription := self._subscriptions.get(key)) is not None:
                subscription.link, subscription.is_pending = link, True
                link.pending.add(key)
            self._missing.pop(key, None)

    def _node_of(self, name: SubscriptionKey) -> Address | None:
        """Return the primary for a sharded channel, or None if any node can serve the subscription."""
        command, channel = name
        return self._router.slots.primary(key_slot(channel)) if command == "ssubscribe" else None

    def _link_to(self, address: Address | None) -> Steps[_Link | None]:
        link = self._links.get(address)
        if link is not None:
            return link
        yield RefreshSlots()
        node = address or self._router.address_for_slot(None, Access.READ)
        opened: Any = None if node is None else (yield Connect(node))
        if not isinstance(opened, Channel):
            if opened is None or not is_local_timeout(opened):
                self._router.refresh.request(unresponsive=node)
            return None
        opened.enable_push_queue()
        link = self._links[address] = _Link(opened, clock.monotonic_ms())
        return link

    def _drop_link(self, link: _Link) -> None:
        """Close a failed connection and mark its subscriptions for resubscription."""
        link.connection.close()
        self._links = {address: one for address, one in self._links.items() if one is not link}
        for key, subscription in self._subscriptions.items():
            if subscription.link is link:
                self._mark_missing(key)
        self._router.refresh.request(unresponsive=link.connection.address)

    def _get_message_steps(self, timeout_ms: int, ignore_confirmations: bool) -> Steps[Message | None]:
        """Return the next message, or None on timeout.

        Args:
            timeout_ms: The maximum time to wait.
            ignore_confirmations: Skip subscribe and unsubscribe confirmations.
        """
        end_ms = clock.monotonic_ms() + timeout_ms
        late_count = 0
        while True:
            while self._messages:
                message = self._messages.popleft()
                if not (ignore_confirmations and message["type"] in _CONFIRMATION_KINDS):
                    return message
            if late_count >= RECEIVES_PAST_DEADLINE_MAX:
                return None
            received = yield from self._listen_until(end_ms)
            if clock.monotonic_ms() >= end_ms:
                if not received:
                    return None
                late_count += 1

    def _listen_until(self, end_ms: int) -> Steps[bool]:
        """Resubscribe and health-check as needed, then wait for messages. Return False if no data arrived."""
        now_ms = clock.monotonic_ms()
        if self._missing and now_ms >= self._next_try_ms:
            yield from self._subscribe_missing()
        next_ms = yield from self._check_health(now_ms)
        links = list(self._links.values())
        wait_ms = max(min(end_ms, next_ms) - clock.monotonic_ms(), 0)
        if any(link.has_backlog for link in links):
            wait_ms = 0
        yield WaitReadable([link.connection for link in links], wait_ms)
        links = [link for link in links if link.connection.fileno() >= 0]  # a greenlet survives a fork
        readable = dict(wait_ready({link.connection.fileno(): READABLE for link in links}, 0))
        ready = [link for link in links if link.has_backlog or link.connection.fileno() in readable]
        for link in ready:
            self._receive(link)
        return bool(ready)

    def _check_health(self, now_ms: int) -> Steps[int]:
        """PING idle connections, and drop those that are unreachable or do not reply.

        Returns the time of the next check.
        """
        limit_ms = self._router.options.timeout_ms
        interval_ms = min(limit_ms // WAITS_PER_LIMIT + 1, REACHABILITY_CHECK_MS)
        for link in list(self._links.values()):
            if now_ms - link.last_received_ms < min(limit_ms, REACHABILITY_CHECK_MS):
                continue
            # Unread data shows that the application was absent, not that the server was silent.
            if link.has_backlog or link.connection.is_readable():
                continue
            try:
                link.connection.check_reachable()
            except ConnectionLostError:
                self._drop_link(link)
                continue
            if now_ms - link.last_received_ms < limit_ms:
                continue
            if link.last_ping_ms <= link.last_received_ms:
                if (yield Send(link.connection, pack(("PING",)))) is not None:
                    self._drop_link(link)
                # A slow resubscription outdates `now_ms`.
                link.last_ping_ms = link.checked_ms = clock.monotonic_ms()
                link.silence.end_silence()
                continue
            start_ms, link.checked_ms = link.checked_ms, max(link.checked_ms, now_ms)
            link.silence.count_wait(start_ms, start_ms + interval_ms, link.checked_ms, limit_ms)
            if link.silence.silent_ms >= limit_ms:
                self._drop_link(link)
        next_ms = now_ms + interval_ms
        return min(next_ms, self._next_try_ms) if self._missing else next_ms

    def _receive(self, link: _Link) -> None:
        """Read and process the available data on a connection."""
        link.last_received_ms = clock.monotonic_ms()
        for push in self._read_pushes(link):
            self._handle_push(link, push)

    def _read_pushes(self, link: _Link) -> Iterator[list[Any]]:
        """Yield the available push messages. A handler's exception bypasses the error handling here."""
        try:
            if link.has_backlog:
                yield from iter(link.connection.next_push, None)
            link.has_backlog = True
            link.connection.receive()
            yield from iter(link.connection.next_push, None)
            link.has_backlog = False
        except MovedError as exc:
            # Resubscribe this slot's channels on its new node, and keep the connection for the remaining
            # channels.
            slot, target = exc.slot, exc.address(link.connection.address)
            if target is not None:
                self._router.slots.apply_moved(slot, target)
            for key in self._sharded.get(slot, ()):
                self._mark_missing(key)
        except ResponseError as exc:
            if classify(exc) is FailureKind.NOT_RETRYABLE:
                raise
            # The error does not name its channel, so retry every subscription that is still pending.
            self._router.refresh.request()
            pending, link.pending = link.pending, set()
            for key in pending:
                self._mark_missing(key)
        except ProtocolError:
            self._drop_link(link)
            raise
        except ClusterError, NodeError:
            self._drop_link(link)

    def _handle_push(self, link: _Link, push: list[Any]) -> None:
        kind = push[0].decode() if isinstance(push[0], bytes) else str(push[0])
        if kind in _MESSAGE_KINDS:
            pattern = push[1] if kind == "pmessage" else None
            subscription = self._subscriptions.get((_MESSAGE_KINDS[kind], encode(push[1])))
            message = {"type": kind, "pattern": pattern, "channel": push[-2], "data": push[-1]}
            if subscription is not None and subscription.handler is not None:
                subscription.handler(message)
            elif subscription is not None:
                self._messages.append(message)
        elif kind in _SUBSCRIBE_KINDS or kind in _UNSUBSCRIBE_KINDS:
            self._handle_confirmation(kind, push)

    def _handle_confirmation(self, kind: str, push: list[Any]) -> None:
        message = {"type": kind, "pattern": None, "channel": push[1], "data": push[2]}
        if push[1] is None:  # the reply to an UNSUBSCRIBE without subscriptions
            return
        key = (_UNSUBSCRIBE_KINDS.get(kind, kind), encode(push[1]))
        subscription = self._subscriptions.get(key)
        if kind in _UNSUBSCRIBE_KINDS and subscription is not None:
            # The server ended the subscription because the slot moved.
            self._mark_missing(key)
            self._router.refresh.request()
            return
        if (subscription is None or not subscription.confirmed) and not self._ignore_confirmations:
            self._messages.append(message)
        if subscription is not None:
            if subscription.is_expected:
                self._messages.append({**message, "type": "missed", "data": None})
            subscription.confirmed, subscription.is_pending, subscription.is_expected = True, False, True
            self._failures = 0
            if subscription.link is not None:
                subscription.link.pending.discard(key)

    def _close_links(self) -> None:
        for link in self._links.values():
            link.connection.close()
        self._links, self._subscriptions, self._missing, self._sharded = {}, {}, {}, {}
        self._messages.clear()
