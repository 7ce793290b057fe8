"""Sans-I/O pub/sub steps, shared by both clients, that restore subscriptions after a lost connection.

Any node can serve channels and patterns. A sharded channel must be subscribed on the node that owns its slot,
so there is one connection per such node. When a connection fails, its subscriptions are restored first, and
only then is the caller notified that messages may have been missed. No message published after the
notification is missed.

Calls may overlap, in the leader/followers pattern. Any call may change the state, but only the leader uses
the connections, for one round of I/O at a time. A follower sleeps until its own result has arrived or until
it is next to lead, so that many calls cost linear time. Only ``get_message`` calls handlers.
"""

import abc
import contextlib
import threading
from collections import OrderedDict, deque
from collections.abc import Iterator, Sequence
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
from pycluster.client.forks import check_fork, track_forks
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.resp import Argument, encode, pack
from pycluster.client.pubsub.steps import (
    CallHandler,
    Connect,
    Handler,
    Message,
    RefreshSlots,
    Send,
    Steps,
    WaitForEvent,
    WaitReadable,
)
from pycluster.client.routing.redirects import FailureKind, backoff_ms, classify
from pycluster.client.routing.router import Router
from pycluster.client.silence import WAITS_PER_LIMIT, Silence
from pycluster.client.slots import key_slot
from pycluster.runtime import clock

_SUBSCRIBE_KINDS: Final = ("subscribe", "psubscribe", "ssubscribe")
_UNSUBSCRIBE_KINDS: Final = {
    "unsubscribe": "subscribe",
    "punsubscribe": "psubscribe",
    "sunsubscribe": "ssubscribe",
}
_CONFIRMATION_KINDS: Final = (*_SUBSCRIBE_KINDS, *_UNSUBSCRIBE_KINDS)
_MESSAGE_KINDS: Final = {"message": "subscribe", "pmessage": "psubscribe", "smessage": "ssubscribe"}


type SubscriptionKey = tuple[str, bytes]
"""Identifies a subscription: the subscribe command, and the channel or pattern."""


@attrs.define(eq=False)
class _Caller:
    """A call in progress.

    Attributes:
        is_reader: Whether the call waits for a message.
        unconfirmed: The subscriptions whose confirmation the call waits for.
        refusal: The server's error for one of those subscriptions.
        event: Ends the call's current wait as a follower.
    """

    is_reader: bool = False
    unconfirmed: set[_Subscription] = attrs.field(factory=set)
    refusal: ResponseError | None = None
    event: Any = None

    def wake(self) -> None:
        if self.event is not None:
            self.event.set()


@attrs.frozen
class _Command:
    """A subscribe or unsubscribe command, and the subscriptions that the server has yet to answer it for."""

    kind: str
    unanswered: dict[bytes, _Subscription]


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
        unsent: The encoded commands that the leader has yet to send.
        pending: The unanswered commands, oldest first. An error does not name the command that it answers.
    """

    connection: Channel
    last_received_ms: int
    last_ping_ms: int = 0
    has_backlog: bool = False
    silence: Silence = attrs.field(factory=Silence)
    checked_ms: int = 0
    unsent: list[bytes] = attrs.field(factory=list)
    pending: deque[_Command] = attrs.field(factory=deque)

    def enqueue(self, kind: str, subscriptions: dict[bytes, _Subscription]) -> None:
        """Queue a subscribe or unsubscribe command for the leader to send."""
        is_sharded = kind in ("ssubscribe", "sunsubscribe")  # such a command cannot span several slots
        for part in [{name: one} for name, one in subscriptions.items()] if is_sharded else [subscriptions]:
            self.unsent.append(pack((kind.upper(), *part)))
            self.pending.append(_Command(kind, part))

    def pop_answered(self, kind: str, name: bytes) -> _Subscription | None:
        """Return the subscription whose command a confirmation answers, or None if it answers no command."""
        if not self.pending or self.pending[0].kind != kind:
            return None
        subscription = self.pending[0].unanswered.pop(name, None)
        if not self.pending[0].unanswered:
            self.pending.popleft()
        return subscription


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
        is_refused: Whether the server has refused the subscription on ``link``.
        callers: The calls that wait for the confirmation, oldest first.
    """

    link: _Link | None = None
    handler: Handler | None = None
    confirmed: bool = False
    is_pending: bool = True
    is_expected: bool = False
    is_refused: bool = False
    callers: dict[_Caller, None] = attrs.field(factory=dict)

    def release_callers(self, refusal: ResponseError | None = None) -> None:
        """End the waits for this subscription's confirmation."""
        for caller in self.callers:
            caller.unconfirmed.discard(self)
            caller.refusal = caller.refusal or refusal
            if not caller.unconfirmed:
                caller.wake()
        self.callers.clear()


class SubscriberSteps(abc.ABC):
    """The state of a subscriber: its subscriptions, connections and received messages.

    Hold ``_lock`` while advancing or closing a generator of steps, and release it while executing a step.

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
        self._messages: deque[Message | CallHandler | ResponseError] = deque()
        self._failures = 0
        self._next_try_ms = 0
        self._has_new_subscriptions = False  # they are sent without waiting for the backoff
        self._lock = threading.RLock()  # a signal handler may close the subscriber
        self._leader: _Caller | None = None
        self._followers: OrderedDict[_Caller, None] = OrderedDict()
        self._following_readers: OrderedDict[_Caller, None] = OrderedDict()
        self._retired: list[Channel] = []  # to be closed when the leader no longer waits for them
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Leave the connections and unread messages to the parent. The child's next call resubscribes."""
        self._links, self._next_try_ms = {}, 0
        self._lock, self._leader = threading.RLock(), None
        self._followers.clear()
        self._following_readers.clear()
        self._messages.clear()
        for key, subscription in self._subscriptions.items():
            subscription.callers.clear()
            self._mark_missing(key)

    @abc.abstractmethod
    def _new_event(self) -> Any:
        """Return an event for :class:`WaitForEvent`, with a ``set`` method."""

    @abc.abstractmethod
    def _interrupt_wait(self) -> None:
        """End the leader's :class:`WaitReadable` step early, if it has yielded one."""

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
        handlers_by_key = {(command, encode(name)): handler for name, handler in [*given, *handlers.items()]}
        end_ms = clock.monotonic_ms() + self._router.options.timeout_ms
        with self._call(_Caller()) as caller:
            for key, handler in handlers_by_key.items():
                self._register(key, handler, caller)
            if caller.unconfirmed:
                self._has_new_subscriptions = True
                self._notify_leader()
            # Wait for the server's confirmation, so that no message published after this call is missed.
            while caller.unconfirmed:
                yield from self._lead_or_follow(caller, end_ms)
                if clock.monotonic_ms() >= end_ms:
                    break
            for one in caller.unconfirmed:
                one.is_expected = True
            if caller.refusal is not None:
                raise caller.refusal

    def _register(self, key: SubscriptionKey, handler: Handler | None, caller: _Caller) -> None:
        """Add a subscription or replace its handler. Unless it is active, make ``caller`` wait for it."""
        if key[0] == "ssubscribe":
            self._sharded.setdefault(key_slot(key[1]), set()).add(key)
        subscription = self._subscriptions.setdefault(key, _Subscription())
        subscription.handler = handler
        if subscription.link is None or subscription.is_refused:
            self._mark_missing(key)
        if subscription.is_pending:
            subscription.callers[caller] = None
            caller.unconfirmed.add(subscription)

    def _remove_subscriptions(self, command: str, names: Sequence[Argument]) -> Steps[None]:
        names = names or [name for kind, name in self._subscriptions if kind == command]
        by_link: dict[_Link, dict[bytes, _Subscription]] = {}
        for name in [*map(encode, names)]:
            if (subscription := self._forget((command, name))) and subscription.link is not None:
                by_link.setdefault(subscription.link, {})[name] = subscription
        for link, subscriptions in by_link.items():
            link.enqueue(command.replace("subscribe", "unsubscribe"), subscriptions)
        if self._leader is not None:
            self._notify_leader()
            return
        with self._call(_Caller()) as caller, self._leadership(caller):
            yield from self._flush()

    @contextlib.contextmanager
    def _call(self, caller: _Caller) -> Iterator[_Caller]:
        """Clean up after a call, which may be cancelled just as it is woken to lead or to take a message."""
        try:
            yield caller
        finally:
            for subscription in caller.unconfirmed:
                subscription.callers.pop(caller, None)
            self._wake_successors()

    @contextlib.contextmanager
    def _leadership(self, caller: _Caller) -> Iterator[None]:
        """Give ``caller`` the exclusive use of the connections."""
        try:
            self._leader = caller
            yield
        finally:
            if self._leader is caller:  # a fork resets the leader, but a greenlet survives it
                self._leader = None
            self._close_retired()
            self._wake_successors()

    def _notify_leader(self) -> None:
        if self._leader is not None:
            self._interrupt_wait()

    def _wake_successors(self) -> None:
        """Wake one follower if there is no leader, and one reader if there is a message."""
        if self._leader is None and self._followers:
            next(iter(self._followers)).wake()
        if self._messages and self._following_readers:
            next(iter(self._following_readers)).wake()

    def _lead_or_follow(self, caller: _Caller, end_ms: int) -> Steps[bool]:
        """Do one round of I/O, or wait while another call does. Return False if no data arrived."""
        # A new reader queues behind the followers. If it is cancelled often, it may never finish connecting.
        must_queue = caller.is_reader and caller.event is None and bool(self._followers)
        if self._leader is None and not must_queue:
            with self._leadership(caller):
                return (yield from self._listen_until(end_ms))
        try:
            caller.event = self._new_event()
            self._followers[caller] = None
            if caller.is_reader:
                self._following_readers[caller] = None
            yield WaitForEvent(caller.event, max(end_ms - clock.monotonic_ms(), 0))
        finally:
            self._followers.pop(caller, None)
            self._following_readers.pop(caller, None)
        return bool(self._messages) or self._leader is None

    def _forget(self, key: SubscriptionKey) -> _Subscription | None:
        """Remove a subscription and return it, if it exists."""
        self._missing.pop(key, None)
        if key[0] == "ssubscribe" and (in_slot := self._sharded.get(slot := key_slot(key[1]))):
            in_slot.discard(key)
            if not in_slot:
                del self._sharded[slot]
        if (subscription := self._subscriptions.pop(key, None)) is not None:
            subscription.release_callers()
        return subscription

    def _mark_missing(self, key: SubscriptionKey) -> None:
        """Detach a subscription from its connection, so that it is sent again."""
        if (subscription := self._subscriptions.get(key)) is not None:
            self._missing[key] = None
            subscription.link, subscription.is_pending, subscription.is_refused = None, True, False

    def _subscribe_missing(self) -> Steps[None]:
        """Establish the subscriptions that have no connection."""
        waiting: dict[Address | None, list[SubscriptionKey]] = {}
        for key in list(self._missing):
            waiting.setdefault(self._node_of(key), []).append(key)
        for address, keys in waiting.items():
            if (link := (yield from self._link_to(address))) is not None:
                self._subscribe_on(link, keys)
                yield from self._flush()
        self._missing = dict.fromkeys(self._missing)  # iteration would also visit the deleted entries
        self._failures += 1  # until a confirmation arrives
        self._next_try_ms = clock.monotonic_ms() + backoff_ms(self._failures, self._router.rng)

    def _subscribe_on(self, link: _Link, keys: list[SubscriptionKey]) -> None:
        # Each call gets its own command, because the server refuses a command as a whole.
        commands: dict[tuple[str, _Caller | None], dict[bytes, _Subscription]] = {}
        for key in keys:
            if key in self._missing:  # another call may have unsubscribed during the connection attempt
                del self._missing[key]
                subscription = self._subscriptions[key]
                subscription.link = link
                caller = next(iter(subscription.callers), None)
                commands.setdefault((key[0], caller), {})[key[1]] = subscription
        for (kind, _caller), subscriptions in commands.items():
            link.enqueue(kind, subscriptions)

    def _flush(self) -> Steps[None]:
        """Send the queued commands, including those that other calls queue meanwhile."""
        while link := next((one for one in self._links.values() if one.unsent), None):
            is_sent = False
            try:
                payload, link.unsent = b"".join(link.unsent), []
                is_sent = (yield Send(link.connection, payload)) is None
            finally:
                if not is_sent:
                    self._drop_link(link)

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
        if not self._subscriptions:  # another call has closed the subscriber
            opened.close()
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
        with self._call(_Caller(is_reader=True)) as caller:
            while True:
                while self._messages:
                    entry = self._messages.popleft()
                    if isinstance(entry, ResponseError):
                        raise entry
                    if isinstance(entry, CallHandler):
                        if _subscription_key(entry.message) in self._subscriptions:
                            self._wake_successors()  # the handler may block
                            yield entry
                    elif not (ignore_confirmations and entry["type"] in _CONFIRMATION_KINDS):
                        return entry
                if late_count >= RECEIVES_PAST_DEADLINE_MAX:
                    return None
                received = yield from self._lead_or_follow(caller, end_ms)
                if clock.monotonic_ms() >= end_ms:
                    if not received:
                        return None
                    late_count += 1

    def _listen_until(self, end_ms: int) -> Steps[bool]:
        """Resubscribe and health-check as needed, then wait for messages. Return False if no data arrived."""
        now_ms = clock.monotonic_ms()
        if self._has_new_subscriptions:
            self._has_new_subscriptions, self._next_try_ms = False, 0
        if self._missing and now_ms >= self._next_try_ms:
            yield from self._subscribe_missing()
        next_ms = self._check_health(now_ms)
        yield from self._flush()
        links = list(self._links.values())
        wait_ms = max(min(end_ms, next_ms) - clock.monotonic_ms(), 0)
        is_released = self._leader is not None and not (self._leader.is_reader or self._leader.unconfirmed)
        if is_released or self._has_new_subscriptions or any(link.has_backlog for link in links):
            wait_ms = 0
        yield WaitReadable([link.connection for link in links], wait_ms)
        yield from self._flush()
        links = list(self._links.values())  # `close` or a fork may have removed some
        readable = dict(wait_ready({link.connection.fileno(): READABLE for link in links}, 0))
        ready = [link for link in links if link.has_backlog or link.connection.fileno() in readable]
        for link in ready:
            self._receive(link)
        return bool(ready)

    def _check_health(self, now_ms: int) -> int:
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
                link.unsent.append(pack(("PING",)))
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
        """Yield the available push messages, and handle error replies and failures of the connection."""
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
            if link.pending and slot in map(key_slot, link.pending[0].unanswered):
                link.pending.popleft()
            for key in self._sharded.get(slot, ()):
                if self._subscriptions[key].link is link:
                    self._mark_missing(key)
        except ResponseError as exc:
            self._handle_error_reply(link, exc)
        except ProtocolError:
            self._drop_link(link)
            raise
        except ClusterError, NodeError:
            self._drop_link(link)

    def _handle_error_reply(self, link: _Link, error: ResponseError) -> None:
        """Retry the oldest pending command, or report its error to its callers, or else to a reader."""
        is_final = classify(error) is FailureKind.NOT_RETRYABLE
        is_reported = False
        command = link.pending.popleft() if link.pending else _Command("ping", {})
        for name, subscription in command.unanswered.items():
            key = (command.kind, name)
            if self._subscriptions.get(key) is not subscription:
                is_reported |= command.kind in _SUBSCRIBE_KINDS  # the subscription is no longer wanted
            elif not is_final:
                self._mark_missing(key)
            else:
                subscription.is_refused = True
                if subscription.callers:
                    is_reported |= not subscription.is_expected
                    subscription.release_callers(error)
                    if not subscription.is_expected:
                        self._forget(key)
        if not is_final:
            self._router.refresh.request()
            # This node may be cut off. Only a new connection refreshes the slots and chooses a node again.
            if all(one.link is not link for one in self._subscriptions.values()):
                self._drop_link(link)
        elif not is_reported:
            self._messages.append(error)

    def _handle_push(self, link: _Link, push: list[Any]) -> None:
        kind = push[0].decode() if isinstance(push[0], bytes) else str(push[0])
        if kind in _MESSAGE_KINDS:
            pattern = push[1] if kind == "pmessage" else None
            message = {"type": kind, "pattern": pattern, "channel": push[-2], "data": push[-1]}
            if (subscription := self._subscriptions.get(_subscription_key(message))) is not None:
                handler = subscription.handler
                self._messages.append(message if handler is None else CallHandler(handler, message))
        elif kind in _CONFIRMATION_KINDS:
            self._handle_confirmation(link, kind, push)

    def _handle_confirmation(self, link: _Link, kind: str, push: list[Any]) -> None:
        message = {"type": kind, "pattern": None, "channel": push[1], "data": push[2]}
        if push[1] is None:  # the reply to an UNSUBSCRIBE without subscriptions
            return
        key = (_UNSUBSCRIBE_KINDS.get(kind, kind), encode(push[1]))
        subscription = self._subscriptions.get(key)
        if link.pop_answered(kind, key[1]) not in (None, subscription):
            subscription = None  # the reply concerns an earlier subscription to the same channel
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
            subscription.release_callers()
            self._failures = 0

    def _close_links(self) -> None:
        check_fork()
        with self._lock:
            for subscription in self._subscriptions.values():
                subscription.release_callers()
            self._retired += [link.connection for link in self._links.values()]
            self._links, self._subscriptions, self._missing, self._sharded = {}, {}, {}, {}
            self._messages.clear()
            if self._leader is None:
                self._close_retired()
                return
            for connection in self._retired:
                connection.shutdown()
            self._interrupt_wait()

    def _close_retired(self) -> None:
        while self._retired:
            self._retired.pop().close()


def _subscription_key(message: Message) -> SubscriptionKey:
    """Return the subscription that a published message has matched."""
    name = message["channel"] if message["pattern"] is None else message["pattern"]
    return _MESSAGE_KINDS[message["type"]], encode(name)
