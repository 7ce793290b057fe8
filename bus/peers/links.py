"""Outgoing links to other hosts' buses, one per destination host.

Links are one-way: other hosts send their messages over their own links. While a link is down, queued messages
expire and are dropped. The state machine assumes a lossy network, so this is safe.
"""

import logging
import random
from collections import deque
from collections.abc import Callable

import attrs
import trio

from pycluster.bus.peers.handshake import PeerError, PeerIdentity, ReplacedHostError, release_problem
from pycluster.bus.peers.queue import PeerQueue
from pycluster.bus.peers.stream import PeerStream, call, reason_of
from pycluster.bus.peers.tls import HostTls, TlsHandshakeError
from pycluster.cluster.consensus.outbox import Envelope
from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.messages.local import encode
from pycluster.cluster.messages.peers import (
    Accept,
    AcceptDelta,
    CommittedDelta,
    CommittedMap,
    LeaseReply,
    LeaseRequest,
)
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff, jittered
from pycluster.runtime.frames import FrameError, encode_frame

log = logging.getLogger(__name__)

RECONNECT_DELAY_MIN_MS = 20
RECONNECT_DELAY_MAX_MS = 500
REMEMBERED_REASONS_MAX = 8

BROADCAST_MESSAGES = Accept | AcceptDelta | CommittedDelta | CommittedMap | LeaseRequest
"""Messages that are broadcast unchanged to several hosts. Their encoding is cached because a large cluster
map takes milliseconds to encode.
"""

PROMPT_RECONNECTS_MAX = 4
DELAY_PER_UNREACHABLE_HOST_S = 1.0

Address = tuple[str, int]


def mass_outage_delay_s(unreachable_count: int, rng: random.Random) -> float:
    """Return the additional delay before an idle connection is retried. It bounds the rate of connection
    attempts when many hosts are unreachable, which would otherwise compete with their failovers for CPU time.
    """
    return jittered(max(unreachable_count - PROMPT_RECONNECTS_MAX, 0) * DELAY_PER_UNREACHABLE_HOST_S, rng)


class PeerLinks:
    """Sends messages to other hosts while :meth:`run` is running.

    Args:
        identity: This host's identity.
        secret: The cluster secret.
        tls: This host's TLS configuration.
        address_of: Returns a host's bus address, or None if it is unknown.
        rng: Source of jitter for the reconnect backoff.
    """

    def __init__(
        self,
        identity: PeerIdentity,
        secret: str,
        tls: HostTls,
        address_of: Callable[[HostId], Address | None],
        rng: random.Random,
    ) -> None:
        self._identity = identity
        self._secret = secret
        self._tls = tls
        self._address_of = address_of
        self._rng = rng
        self._links: dict[HostId, _Link] = {}
        self._encoder = CachingEncoder()
        self.problems: dict[HostId, str] = {}
        """The connection error for each host whose link is down."""
        self.connected: dict[HostId, Address] = {}
        """The address of each host whose link is up."""
        self.on_other_host: Callable[[HostId, Address], None] = lambda _host_id, _address: None
        """Called when a host of this cluster responds at another host's address."""
        self._tasks: trio.Nursery | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Maintain the links until cancelled."""
        async with trio.open_nursery() as self._tasks:
            task_status.started()
            try:
                await trio.sleep_forever()
            finally:
                # A save of the state cannot be cancelled, and sends its messages afterwards.
                self._tasks = None

    def send(self, envelope: Envelope) -> None:
        """Queue a message for best-effort delivery."""
        link = self._links.get(envelope.to)
        if link is None:
            if self._tasks is None or self._address_of(envelope.to) is None:
                return
            self._links[envelope.to] = link = _Link()
            self._tasks.start_soon(self._maintain_link, envelope.to, link)
        message = envelope.message
        if link.idle_stream is None or not isinstance(message, LeaseRequest | LeaseReply):
            link.queue.put(message, now_ms=clock.monotonic_ms())
        elif link.idle_stream.send_nowait(self._encoder.encode_message(message)):
            # Nearly all messages of an idle cluster renew leases. Waking the task would double their cost.
            return
        link.idle_stream = None
        link.wakeup.set()

    async def connect(self, host_id: HostId, address: Address) -> PeerStream:
        """Connect to a host. Raises `PeerError` or `OSError`, also if another host has its address."""
        identity = attrs.evolve(self._identity, dialed_host=address[0])
        try:
            stream = await call(*address, identity, self._secret, self._tls)
        except TlsHandshakeError as exc:
            if await self._is_other_cluster(address):
                raise ReplacedHostError from exc
            raise
        if stream.peer.host_id != host_id:
            await stream.aclose()
            self.on_other_host(stream.peer.host_id, address)
            raise PeerError(f"that address belongs to host {stream.peer.host_id:.8}")
        if problem := release_problem(stream.peer):
            await stream.aclose()
            raise PeerError(problem)
        return stream

    async def _is_other_cluster(self, address: Address) -> bool:
        """Send this host's identity without TLS, which fails between clusters with generated certificates.

        The attempt uses a random secret, so it can neither succeed nor reveal anything about the real one.
        """
        try:
            async with await call(*address, self._identity, clock.new_secret(), HostTls({})):
                return False
        except (PeerError, OSError) as exc:
            return isinstance(exc, ReplacedHostError)

    async def _maintain_link(self, host_id: HostId, link: _Link) -> None:
        """Send to one host, reconnecting with exponential backoff, for as long as its address is known."""
        backoff = ExponentialBackoff(RECONNECT_DELAY_MIN_MS, RECONNECT_DELAY_MAX_MS)
        reasons: deque[str] = deque(maxlen=REMEMBERED_REASONS_MAX)
        while (address := self._address_of(host_id)) is not None:
            name, attempted_at = f"{address[0]}:{address[1]}", trio.current_time()
            try:
                async with await self.connect(host_id, address) as stream:
                    self.connected[host_id] = address
                    log.info("connected to host %.8s at %s", host_id, name)
                    stream.set_probes(is_relaxed=True)
                    self.problems.pop(host_id, None)
                    backoff.reset()
                    reasons.clear()
                    await _send_all(stream, link, self._encoder)
                reason = "the peer closed the connection"
            except (PeerError, FrameError, OSError, trio.BrokenResourceError) as exc:
                reason = reason_of(exc)
                self.problems[host_id] = f"unreachable at {name}: {reason}"
            link.queue.drop_expired(now_ms=clock.monotonic_ms())
            self.connected.pop(host_id, None)
            # Warn only once about each error. In a partition, timeouts alternate with routing errors.
            log.log(
                logging.DEBUG if reason in reasons else logging.WARNING,
                "cannot reach host %.8s at %s: %s",
                host_id,
                name,
                reason,
            )
            if reason not in reasons:
                reasons.append(reason)
            # An attempt that timed out has already used up the delay.
            await trio.sleep_until(attempted_at + jittered(backoff.next_delay(), self._rng) / 1_000)
            if not link.queue:
                link.wakeup = trio.Event()
                with trio.move_on_after(mass_outage_delay_s(len(self.problems), self._rng)):
                    await link.wakeup.wait()
        del self._links[host_id]
        self.problems.pop(host_id, None)


class CachingEncoder:
    """Encodes messages, caching the latest frame of each broadcast message type."""

    def __init__(self) -> None:
        self._cache: dict[type, tuple[object, bytes]] = {}

    def encode_message(self, message: object) -> bytes:
        """Encode `message` as a frame. Raises `FrameError` if it is too large."""
        cached, frame = self._cache.get(type(message), (None, b""))
        if cached is message:
            return frame
        frame = encode_frame(encode(message))
        if isinstance(message, BROADCAST_MESSAGES):
            self._cache[type(message)] = message, frame
        return frame


class _Link:
    """The send queue and link state for one host."""

    def __init__(self) -> None:
        self.queue = PeerQueue()
        self.wakeup = trio.Event()
        self.idle_stream: PeerStream | None = None
        """The connection, while it is open and everything has been written to it."""


async def _send_all(stream: PeerStream, link: _Link, encoder: CachingEncoder) -> None:
    """Send messages from the link's queue until the peer closes the connection.

    Raises:
        trio.BrokenResourceError: the connection is lost.
        FrameError: a message is too large.
    """
    failure: Exception | None = None

    async def wait_for_close() -> None:
        # The peer never sends anything on this connection.
        await stream.wait_closed()
        tasks.cancel_scope.cancel()

    async with trio.open_nursery() as tasks:
        tasks.start_soon(wait_for_close)
        try:
            while True:
                link.wakeup = trio.Event()
                while (message := link.queue.take(now_ms=clock.monotonic_ms())) is not None:
                    await stream.send_encoded(encoder.encode_message(message))
                link.idle_stream = stream
                await link.wakeup.wait()
                link.idle_stream = None
                await stream.flush()
        except (FrameError, trio.BrokenResourceError) as exc:
            failure = exc
            tasks.cancel_scope.cancel()
        finally:
            link.idle_stream = None
    if failure is not None:
        raise failure
