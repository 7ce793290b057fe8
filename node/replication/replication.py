"""A node's link to its primary: connects, performs the handshake, passes the socket to the engine and
reconnects.

The engine handles the data path: it reads the snapshot and the stream, sends acknowledgements and reports
when the link is down. The primary is set by REPLICAOF, a setting or the cluster view.
"""

import logging
import os
import random
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from functools import partial
from typing import Any, Protocol

import attrs
import trio

from pycluster.node._engine import EngineError
from pycluster.node.replication.handshake import (
    NOTHING_YET,
    Handshake,
    HandshakeError,
    Introduction,
    NotYetError,
    SyncStart,
)
from pycluster.node.replication.lease_wait import NO_LEASE, wait_for_lease
from pycluster.node.replication.link_stream import LinkStream, SecuringEngine, open_link
from pycluster.node.replication.link_trouble import LinkTrouble
from pycluster.node.replication.not_run import NotRun
from pycluster.node.replication.unix_link import Neighbour
from pycluster.runtime import clock, logs
from pycluster.runtime.member_login import new_login

log = logging.getLogger(__name__)

RETRY_FIRST_MS = 20
"""The initial reconnect delay. It is short because a restarted primary is back in well under a second."""
RETRY_MAX_MS = 1_000
STABLE_LINK_MS = 5_000
"""If a link stayed up for this long, it is considered stable and the reconnect backoff is reset."""
RECEIVE_BYTES = 64 * 1024
STANDS_STILL = (
    "replication from %s has stopped, because a full sync did not help: %s. The data replicated so "
    "far is kept; run REPLICAOF with the same address to retry"
)
REPLICA_VERSION = "9.0.0"
"""The newest supported Valkey version. It is sent to primaries, which use it to choose their data format."""


@attrs.frozen
class PrimaryAddress:
    """The address of a primary.

    If ``is_member`` is set, the node authenticates with the cluster secret. A primary with the node's own IP
    address may be a ``neighbour`` on the same host.
    """

    host: str
    port: int
    is_member: bool = attrs.field(default=False, eq=False)
    neighbour: Neighbour | None = attrs.field(default=None, eq=False)

    @property
    def is_of_another_host(self) -> bool:
        """Whether the primary is a cluster node that does not run on this host."""
        return self.is_member and (self.neighbour is None or self.neighbour.pid is None)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class FollowingEngine(SecuringEngine, Protocol):
    """The subset of the engine API that replication uses. See ``Engine``."""

    @property
    def secret(self) -> str:
        """The cluster secret, with which this node authenticates to primaries."""

    @property
    def has_events(self) -> bool:
        """Whether there are pending replication events."""

    def take_events(self) -> list[tuple[str, ...]]:
        """Return and clear the pending replication events."""

    def set_primary(self, host: str, port: int) -> None:
        """Become a replica of this primary, with the link initially down."""

    def become_primary(self) -> None:
        """Stop replicating and become a primary."""

    def follow(
        self,
        fd: int,
        *,
        replication_id: str,
        offset: int,
        full: bool,
        received: bytes,
        data_version: int | None = None,
        version_since: int = 0,
    ) -> None:
        """Take over a duplicate of the socket after the handshake."""

    def replication(self) -> Mapping[str, Any]:
        """Return the replication state."""

    def set_link_problem(self, problem: str) -> None:
        """Set the link error that INFO reports."""

    def config_get(self, pattern: str) -> dict[str, str]:
        """Return the settings that match a glob pattern."""


class HandOver:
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
        engine: FollowingEngine,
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
        self._leads = True
        self._hand_over: HandOver | None = None
        self._changed = trio.Event()
        self._down: trio.Event | None = None
        self._down_reason = ""
        self._linked_run: str | None = None
        self._is_synced = True
        self._trouble = LinkTrouble(engine.set_link_problem)
        self._not_run = NotRun()

    @property
    def linked_run(self) -> str | None:
        """The connected primary's run id. Empty if it did not report one, and None if there is no link."""
        return self._linked_run

    @property
    def primary(self) -> PrimaryAddress | None:
        """The current primary, if any."""
        return self._primary

    @property
    def stands_still(self) -> bool:
        """Whether replication has stopped because the primary sends commands that this node cannot
        execute.
        """
        return self._not_run.is_final

    def follow(self, primary: PrimaryAddress, *, anew: bool = False) -> None:
        """Replicate from `primary`. If it is unchanged, the existing link is kept. Raises `EngineError`.

        With ``anew``, a link that has stopped is retried with a full sync.
        """
        if primary != self._primary:
            self._set_primary(primary)
        elif anew and self.stands_still:
            self._set_primary(primary)
            self._not_run.needs_all = True

    async def hand_over(self, replica: PrimaryAddress) -> str | None:
        """Promote one of this node's replicas and replicate from it. Return its rejection reason, or None on
        success.
        """
        self._hand_over = hand_over = HandOver()
        try:
            self._set_primary(replica)
            await hand_over.decided.wait()
            return hand_over.refusal
        finally:
            self._hand_over = None

    def stand_by(self) -> None:
        """Stop replicating and reject PSYNC with NOMASTERLINK until a primary is known. Raises
        `EngineError`.
        """
        if self._leads or self._primary is not None:
            self._engine.set_primary("", 0)
            self._leads = False
            self._change(None)

    def lead(self) -> None:
        """Stop replicating and become a primary. Raises `EngineError`."""
        if not self._leads:
            self._engine.become_primary()
            self._leads = True
            self._change(None)

    def fetch_events(self) -> None:
        """Handle the engine's replication events. Called after an event-loop iteration that produced any."""
        for event, *details in self._engine.take_events():
            if event == "link-down" and self._down is not None:
                self._down_reason = " ".join(details)
                self._down.set()
                self.on_change()
            elif event == "not-run":
                self._not_run.note(" ".join(details))
            elif event in ("synced", "counting-changed", "export-changed"):
                if event == "synced":
                    self._is_synced = True
                    self._not_run.note_synced()
                self.on_change()
            elif event == "promoted":
                log.info("promoted to primary by the former primary's FAILOVER")
                self._leads = True
                self._change(None)

    async def run(self) -> None:
        """Maintain the link until cancelled."""
        while True:
            changed, primary = self._changed, self._primary
            async with trio.open_nursery() as tasks:
                if primary is not None:
                    tasks.start_soon(self._keep_following, primary)
                await changed.wait()
                tasks.cancel_scope.cancel()

    def _set_primary(self, primary: PrimaryAddress) -> None:
        self._engine.set_primary(primary.host, primary.port)
        self._leads = False
        self._change(primary)

    def _change(self, primary: PrimaryAddress | None) -> None:
        logs.set_role(is_replica=not self._leads)
        self._trouble.end()
        self._not_run = NotRun()
        self._primary = primary
        self._changed.set()
        self._changed = trio.Event()

    async def _keep_following(self, primary: PrimaryAddress) -> None:
        delay_ms = RETRY_FIRST_MS
        may_follow = self._has_lease if primary.is_of_another_host else lambda: True
        say_why = partial(self._trouble.note, f"cannot replicate from {primary}: {NO_LEASE}", logging.INFO)
        while True:
            started_ms = clock.monotonic_ms()
            try:
                await wait_for_lease(may_follow, say_why)
                introduction = self._introduction(primary)
                secret = self._engine.secret if primary.is_member else ""
                stream, start = await connect(
                    primary,
                    introduction,
                    silence_max_s=self._timeout_s,
                    secret=secret,
                    engine=self._engine,
                )
                if not may_follow():
                    # The host lost its lease during the handshake.
                    await stream.aclose()
                    raise NotYetError(NO_LEASE)
                if self._hand_over is not None:
                    self._hand_over.decided.set()
                reason = await self._follow(stream, start, primary)
            except (EngineError, HandshakeError, OSError, trio.BrokenResourceError, trio.TooSlowError) as exc:
                reason = reason_of(exc)
                if self._hand_over is not None and isinstance(exc, HandshakeError):
                    self._hand_over.refuse(reason)
                level = logging.INFO if isinstance(exc, NotYetError | OSError) else logging.WARNING
                self._trouble.note(f"cannot replicate from {primary}: {reason}", level)
            else:
                self._trouble.note(f"lost the connection to primary {primary}: {reason}")
                if self.stands_still:
                    self._trouble.note(STANDS_STILL % (primary, reason), logging.ERROR)
                    await trio.sleep_forever()
                if clock.monotonic_ms() - started_ms >= STABLE_LINK_MS:
                    delay_ms = RETRY_FIRST_MS
            # Jitter prevents all of a primary's replicas from reconnecting at the same moment.
            await trio.sleep(delay_ms * (0.5 + self._rng.random() / 2) / 1_000)
            delay_ms = min(2 * delay_ms, RETRY_MAX_MS)

    async def _follow(self, stream: LinkStream, start: SyncStart, primary: PrimaryAddress) -> str:
        """Pass the socket to the engine, wait until the link goes down and return the reason."""
        # The engine duplicates the socket. Close the original, or the primary would not notice when the link
        # closes.
        with closing(stream.socket) as connection:
            if self._primary is not primary:
                # The primary has just changed, and this task is about to be cancelled.
                return "the primary has changed"
            # Flush any pending events, which belong to an earlier link.
            self.fetch_events()
            self._down = trio.Event()
            self._is_synced = not start.full
            stream.hand_over(self._engine)
            self._engine.follow(
                connection.fileno(),
                replication_id=start.replication_id,
                offset=start.offset,
                full=start.full,
                received=start.received,
                data_version=start.data_version,
                version_since=start.version_since,
            )
            self._linked_run = start.run_id
        kind = "full sync" if start.full else "partial resync"
        self._trouble.note_link(f"replicating from {primary} at offset {start.offset}: {kind}", kind)
        self.on_change()
        try:
            await self._wait_until(self._down)
            self._trouble.has_lost_sync |= not self._is_synced
            return self._down_reason
        finally:
            self._down = None
            self._linked_run = None

    async def _wait_until(self, down: trio.Event) -> None:
        while self._trouble.is_on:
            with trio.move_on_after(STABLE_LINK_MS / 1_000):
                await down.wait()
                return
            if self._is_synced or not self._trouble.has_lost_sync:
                self._trouble.end()
        await down.wait()

    def _introduction(self, primary: PrimaryAddress) -> Introduction:
        # Read the credentials on every attempt, because CONFIG SET may have changed them.
        user, password = self._setting("primaryuser"), self._setting("primaryauth")
        state, needs_all = self._engine.replication(), self._not_run.needs_all
        return Introduction(
            listening_port=int(self._setting("replica-announce-port")) or self._listening_port,
            announced_host=self._setting("replica-announce-ip"),
            user=user,
            password=password,
            replication_id=NOTHING_YET if needs_all else state["replication_id"],
            offset=-1 if needs_all else state["offset"],
            run_id=self._run_id,
            hands_over=self._hand_over is not None,
        )

    @property
    def _timeout_s(self) -> int:
        return int(self._setting("repl-timeout"))

    def _setting(self, name: str) -> str:
        return self._engine.config_get(name)[name]


async def connect(
    primary: PrimaryAddress,
    introduction: Introduction,
    *,
    silence_max_s: float,
    secret: str = "",
    engine: SecuringEngine | None = None,
) -> tuple[LinkStream, SyncStart]:
    """Connect to a primary and perform the replication handshake.

    The primary may take arbitrarily long, for example while it saves, as long as it sends keepalives.
    ``secret`` is the cluster secret, if both nodes are in the same cluster. ``engine`` provides TLS; without
    it, the connection is plaintext.

    Raises:
        EngineError: TLS is enabled but no certificates are configured.
        HandshakeError: the primary rejects this replica.
        OSError, trio.BrokenResourceError: the primary is unreachable, or the connection was lost.
        trio.TooSlowError: the primary sent nothing for ``silence_max_s``.
    """
    with trio.fail_after(silence_max_s):
        stream = (
            LinkStream(await trio.open_tcp_stream(primary.host, primary.port))
            if engine is None
            else await open_link(
                engine, primary.host, primary.port, is_member=primary.is_member, neighbour=primary.neighbour
            )
        )
    if stream.is_over_unix and not introduction.announced_host:
        introduction = attrs.evolve(introduction, announced_host=primary.host)
    try:
        login = new_login(secret) if secret else None
        handshake = Handshake(introduction, REPLICA_VERSION, login)
        await stream.send_all(handshake.begin())
        while handshake.start is None:
            with trio.fail_after(silence_max_s):
                data = await stream.receive_some(RECEIVE_BYTES)
            if not data:
                raise HandshakeError("the server closed the connection")
            answer = handshake.feed(data)
            if answer:
                await stream.send_all(answer)
    except BaseException:
        with suppress(OSError):
            stream.socket.close()
        raise
    return stream, handshake.start


def reason_of(error: BaseException) -> str:
    """Return a short description of a link error."""
    if isinstance(error, trio.TooSlowError):
        return "timed out"
    if isinstance(error, OSError) and isinstance(error.__cause__, ExceptionGroup):
        # Trio's error only reports that all addresses failed. The actual reason is in its cause.
        return reason_of(error.__cause__.exceptions[0])
    if isinstance(error, OSError) and error.strerror:
        # Prefer `os.strerror`, because some messages repeat the address. Name resolution errors do not use
        # errno values.
        return os.strerror(error.errno) if error.errno and error.errno > 0 else error.strerror
    return str(error) or type(error).__name__
