"""A node's link to its primary: connects, performs the handshake, passes the socket to the engine and
reconnects.

The engine handles the data path: it reads the snapshot and the stream, sends acknowledgements and reports
when the link is down. The primary is set by REPLICAOF, a setting or the cluster view.
"""

import logging
import os
import random
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial

import attrs
import trio

from pycluster.node._engine import Engine, EngineError
from pycluster.node.process.loading import warn_if_replica_over_limit
from pycluster.node.replication.apply_failures import ApplyFailures
from pycluster.node.replication.handshake import (
    NO_REPLICATION_ID,
    Handshake,
    HandshakeError,
    NotReadyError,
    ReplicaInfo,
    SyncStart,
)
from pycluster.node.replication.lease_wait import NO_LEASE_MESSAGE, wait_for_lease
from pycluster.node.replication.link_errors import LinkErrorTracker
from pycluster.node.replication.link_stream import LinkStream, open_link
from pycluster.node.replication.unix_link import LocalPeer
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff, jittered
from pycluster.runtime.member_login import new_login
from pycluster.runtime.reporting import logs
from pycluster.runtime.sockets.tcp_links import open_tcp_link, root_cause

log = logging.getLogger(__name__)

RETRY_INITIAL_MS = 20
"""The initial reconnect delay. It is short because a restarted primary is back in well under a second."""
RETRY_MAX_MS = 1_000
STABLE_LINK_MS = 5_000
"""If a link stayed up for this long, it is considered stable and the reconnect backoff is reset."""
RECEIVE_BYTES = 64 * 1024
REPLICATION_STOPPED_MESSAGE = (
    "replication from %s has stopped, because a full sync did not help: %s. The data replicated so "
    "far is kept; run REPLICAOF with the same address to retry"
)
REPLICA_VERSION = "9.0.0"
"""The newest supported Valkey version. It is sent to primaries, which use it to choose their data format."""


@attrs.frozen
class PrimaryAddress:
    """The address of a primary.

    If ``is_member`` is set, the node authenticates with the cluster secret. A primary with the node's own IP
    address may be a ``local_peer`` on the same host.
    """

    host: str
    port: int
    is_member: bool = attrs.field(default=False, eq=False)
    local_peer: LocalPeer | None = attrs.field(default=None, eq=False)

    @property
    def is_remote_member(self) -> bool:
        """Whether the primary is a cluster node that does not run on this host."""
        return self.is_member and (self.local_peer is None or self.local_peer.pid is None)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class PendingPromotion:
    """A pending ``PSYNC ... FAILOVER`` request to a replica, and its result."""

    def __init__(self) -> None:
        self.decided = trio.Event()
        self.refusal: str | None = None

    def refuse(self, reason: str) -> None:
        """Record that the replica rejected the promotion."""
        self.refusal = reason
        self.decided.set()


class PrimaryLink:
    """Replicates from the most recently set primary while :meth:`run` is running.

    Args:
        engine: The node's engine.
        listening_port: The node's client port.
        rng: Source of jitter for the reconnect backoff.
        on_change: Called when the link goes up or down, and when replicas or slot exports make progress.
        run_id: The node's run id in a cluster; empty for a standalone node.
        has_lease: Returns whether the node's host holds a lease, which is required to connect to another
            host.
    """

    def __init__(
        self,
        engine: Engine,
        listening_port: int,
        rng: random.Random,
        on_change: Callable[[], None] = lambda: None,
        run_id: str = "",
        has_lease: Callable[[], bool] = lambda: True,
    ) -> None:
        self._has_lease = has_lease
        self._run_id = run_id
        self._engine = engine
        self._listening_port = listening_port
        self._rng = rng
        self.on_change = on_change
        self._primary: PrimaryAddress | None = None
        self._is_primary = True
        self._pending_promotion: PendingPromotion | None = None
        self._changed = trio.Event()
        self._down: trio.Event | None = None
        self._down_reason = ""
        self._linked_run_id: str | None = None
        self._is_synced = True
        self._synced = trio.Event()
        self._errors = LinkErrorTracker(engine.set_link_error)
        self._apply_failures = ApplyFailures()

    @property
    def linked_run_id(self) -> str | None:
        """The connected primary's run id. Empty if the primary reported no run id, and None if there is no
        link.
        """
        return self._linked_run_id

    @property
    def primary(self) -> PrimaryAddress | None:
        """The current primary, if any."""
        return self._primary

    @property
    def is_stopped(self) -> bool:
        """Whether replication has stopped because the primary sends commands that this node cannot
        execute.
        """
        return self._apply_failures.has_given_up

    def replicate_from(self, primary: PrimaryAddress, *, retry_if_stopped: bool = False) -> None:
        """Replicate from `primary`. If it is unchanged, the existing link is kept. Raises `EngineError`.

        With ``retry_if_stopped``, a link that has stopped is retried with a full sync.
        """
        if primary != self._primary or (retry_if_stopped and self.is_stopped):
            self._set_primary(primary)

    async def promote_replica(self, replica: PrimaryAddress) -> str | None:
        """Promote one of this node's replicas and replicate from it. Return the replica's reason for
        rejecting the request, or None on success.
        """
        self._pending_promotion = promotion = PendingPromotion()
        try:
            self._set_primary(replica)
            await promotion.decided.wait()
            return promotion.refusal
        finally:
            self._pending_promotion = None

    def stand_by(self) -> None:
        """Stop replicating and reject PSYNC with NOMASTERLINK until a primary is known. Raises
        `EngineError`.
        """
        if self._is_primary or self._primary is not None:
            self._engine.set_primary("", 0)
            self._is_primary = False
            self._switch_primary(None)

    def become_primary(self) -> None:
        """Stop replicating and become a primary. Raises `EngineError`."""
        if not self._is_primary:
            warn_if_replica_over_limit(self._engine)
            self._engine.become_primary()
            self._is_primary = True
            self._switch_primary(None)

    def handle_events(self) -> None:
        """Handle the engine's replication events. Called after an event-loop iteration that produced any."""
        for event, *details in self._engine.take_events():
            if event == "link-down" and self._down is not None:
                self._down_reason = " ".join(details)
                self._down.set()
                self.on_change()
            elif event == "not-run":
                self._apply_failures.record(" ".join(details))
                self._engine.require_full_sync()
            elif event in ("snapshot-received", "synced", "counting-changed", "export-changed", "degraded"):
                if event == "synced":
                    self._synced.set()
                    self._synced = trio.Event()
                    self._is_synced = True
                    warn_if_replica_over_limit(self._engine)
                self.on_change()
            elif event == "promoted":
                log.info("promoted to primary by the former primary's FAILOVER")
                self._is_primary = True
                self._switch_primary(None)

    async def run(self) -> None:
        """Maintain the link until cancelled."""
        while True:
            changed, primary = self._changed, self._primary
            async with trio.open_nursery() as tasks:
                if primary is not None:
                    tasks.start_soon(self._maintain_link, primary)
                await changed.wait()
                tasks.cancel_scope.cancel()

    def _set_primary(self, primary: PrimaryAddress) -> None:
        self._engine.set_primary(primary.host, primary.port)
        self._is_primary = False
        self._switch_primary(primary)

    def _switch_primary(self, primary: PrimaryAddress | None) -> None:
        logs.set_role(is_replica=not self._is_primary)
        self._errors.reset()
        self._apply_failures = ApplyFailures()
        self._primary = primary
        self._changed.set()
        self._changed = trio.Event()

    async def _maintain_link(self, primary: PrimaryAddress) -> None:
        backoff = ExponentialBackoff(RETRY_INITIAL_MS, RETRY_MAX_MS)
        may_replicate = self._has_lease if primary.is_remote_member else lambda: True
        report_no_lease = partial(
            self._errors.record_error, f"cannot replicate from {primary}: {NO_LEASE_MESSAGE}", logging.INFO
        )
        while True:
            while self._engine.replication().get("is_loading_snapshot"):
                await self._synced.wait()
            started_ms = clock.monotonic_ms()
            try:
                await wait_for_lease(may_replicate, report_no_lease)
                replica_info = self._replica_info()
                secret = self._engine.secret if primary.is_member else ""
                stream, start = await connect(
                    primary,
                    replica_info,
                    timeout_s=self._timeout_s,
                    secret=secret,
                    engine=self._engine,
                )
                if not may_replicate():
                    # The host lost its lease during the handshake.
                    await stream.aclose()
                    raise NotReadyError(NO_LEASE_MESSAGE)
                if self._pending_promotion is not None:
                    self._pending_promotion.decided.set()
                if not start.full and start.replication_id != replica_info.replication_id:
                    # Another server has taken over at this address, so a full sync can help again.
                    self._apply_failures = ApplyFailures()
                reason = await self._run_link(stream, start, primary)
            except (EngineError, HandshakeError, OSError, trio.BrokenResourceError, trio.TooSlowError) as exc:
                reason = describe_error(exc)
                if self._pending_promotion is not None and isinstance(exc, HandshakeError):
                    self._pending_promotion.refuse(reason)
                level = logging.INFO if isinstance(exc, NotReadyError | OSError) else logging.WARNING
                self._errors.record_error(f"cannot replicate from {primary}: {reason}", level)
            else:
                self._errors.record_error(f"lost the connection to primary {primary}: {reason}")
                if self.is_stopped:
                    self._errors.record_error(REPLICATION_STOPPED_MESSAGE % (primary, reason), logging.ERROR)
                    await trio.sleep_forever()
                if clock.monotonic_ms() - started_ms >= STABLE_LINK_MS:
                    backoff.reset()
            await trio.sleep(jittered(backoff.next_delay(), self._rng) / 1_000)

    async def _run_link(self, stream: LinkStream, start: SyncStart, primary: PrimaryAddress) -> str:
        """Pass the socket to the engine, wait until the link goes down and return the reason."""
        # The engine duplicates the socket. Close the original, or the primary would not notice when the link
        # closes.
        with closing(stream.socket) as connection:
            if self._primary is not primary:
                # The primary has just changed, and this task is about to be cancelled.
                return "the primary has changed"
            # Flush any pending events, which belong to an earlier link.
            self.handle_events()
            if not start.full and self._engine.replication()["needs_full_sync"]:
                return "a full sync was requested during the handshake"
            self._down = trio.Event()
            self._is_synced = not start.full
            stream.transfer_tls(self._engine)
            self._engine.attach_primary_link(
                connection.fileno(),
                replication_id=start.replication_id,
                offset=start.offset,
                full=start.full,
                received=start.received,
                data_version=start.data_version,
                version_since=start.version_since,
            )
            self._linked_run_id = start.run_id
        kind = "full sync" if start.full else "partial resync"
        self._errors.record_connected(f"replicating from {primary} at offset {start.offset}: {kind}", kind)
        self.on_change()
        try:
            await self._wait_for_link_down(self._down)
            self._errors.has_failed_full_sync |= not self._is_synced
            return self._down_reason
        finally:
            self._down = None
            self._linked_run_id = None

    async def _wait_for_link_down(self, down: trio.Event) -> None:
        while self._errors.is_failing:
            with trio.move_on_after(STABLE_LINK_MS / 1_000):
                await down.wait()
                return
            if self._is_synced or not self._errors.has_failed_full_sync:
                self._errors.reset()
        await down.wait()

    def _replica_info(self) -> ReplicaInfo:
        # Read the credentials on every attempt, because CONFIG SET may have changed them.
        user, password = self._setting("primaryuser"), self._setting("primaryauth")
        state = self._engine.replication()
        needs_full_sync = state["needs_full_sync"]
        return ReplicaInfo(
            listening_port=int(self._setting("replica-announce-port")) or self._listening_port,
            announced_host=self._setting("replica-announce-ip"),
            user=user,
            password=password,
            replication_id=NO_REPLICATION_ID if needs_full_sync else state["replication_id"],
            offset=-1 if needs_full_sync else state["offset"],
            run_id=self._run_id,
            is_failover=self._pending_promotion is not None,
            identifies_primary=True,
        )

    @property
    def _timeout_s(self) -> int:
        return int(self._setting("repl-timeout"))

    def _setting(self, name: str) -> str:
        return self._engine.config_get(name)[name]


async def connect(
    primary: PrimaryAddress,
    replica_info: ReplicaInfo,
    *,
    timeout_s: float,
    secret: str = "",
    engine: Engine | None = None,
) -> tuple[LinkStream, SyncStart]:
    """Connect to a primary and perform the replication handshake.

    The primary may take arbitrarily long, for example while it saves, as long as it sends keepalives.
    ``secret`` is the cluster secret, if both nodes are in the same cluster. ``engine`` provides TLS; without
    it, the connection is plaintext.

    Raises:
        EngineError: TLS is enabled but no certificates are configured.
        HandshakeError: the primary rejects this replica.
        OSError, trio.BrokenResourceError: the primary is unreachable, or the connection was lost.
        trio.TooSlowError: the primary sent nothing for ``timeout_s``.
    """
    with trio.fail_after(timeout_s):
        stream = (
            LinkStream(await open_tcp_link(primary.host, primary.port))
            if engine is None
            else await open_link(
                engine, primary.host, primary.port, is_member=primary.is_member, local_peer=primary.local_peer
            )
        )
    if stream.is_unix_socket and not replica_info.announced_host:
        replica_info = attrs.evolve(replica_info, announced_host=primary.host)
    return stream, await start_sync(stream, replica_info, timeout_s=timeout_s, secret=secret)


async def start_sync(
    stream: LinkStream, replica_info: ReplicaInfo, *, timeout_s: float, secret: str = ""
) -> SyncStart:
    """Perform the replication handshake. On failure, close `stream` and raise like `connect`."""
    try:
        login = new_login(secret) if secret else None
        handshake = Handshake(replica_info, REPLICA_VERSION, login)
        with trio.fail_after(timeout_s):
            await stream.send_all(handshake.begin())
        while handshake.start is None:
            with trio.fail_after(timeout_s):
                data = await stream.receive_unless_stalled(RECEIVE_BYTES)
            if not data:
                raise HandshakeError("the server closed the connection")
            response = handshake.feed(data)
            if response:
                await stream.send_all(response)
    except BaseException:
        with suppress(OSError):
            stream.socket.close()
        raise
    return handshake.start


def describe_error(error: BaseException) -> str:
    """Return a short description of a link error."""
    if isinstance(error, trio.TooSlowError):
        return "timed out"
    error = root_cause(error)
    if isinstance(error, OSError) and error.strerror:
        # Prefer `os.strerror`, because some messages repeat the address. Name resolution errors do not use
        # errno values.
        return os.strerror(error.errno) if error.errno and error.errno > 0 else error.strerror
    return str(error) or type(error).__name__
