"""Executes requests to the bus, each in its own task so that the session is not blocked."""

import logging
from collections.abc import Awaitable, Callable

import trio

from pycluster.bus.requests.member_handler import MemberHandler
from pycluster.bus.requests.placement_handler import placement_problem
from pycluster.bus.runner.runner import COMMIT_TIMEOUT_S, HostRunner
from pycluster.cluster.controller.migration import CANCELLED_ERROR, Migration
from pycluster.cluster.map.changes import AtomicChanges
from pycluster.cluster.messages.local import MessageError
from pycluster.cluster.messages.requests import (
    CancelTransfer,
    ChangeSlots,
    ForgetNode,
    JoinShard,
    RequestDone,
    TransferProgress,
    TransferSlots,
    TransferState,
)
from pycluster.cluster.messages.settings import ChangeSettingsRequest
from pycluster.cluster.placement.messages import (
    ChangePlacement,
    DrainHosts,
    PlacementQuery,
    RefusePortReplica,
)
from pycluster.runtime import clock

log = logging.getLogger(__name__)

REQUESTS_MAX = 1_000
"""Maximum number of pending requests per session."""

PROGRESS_INTERVAL_S = 0.1

MapChangeRequest = ChangeSlots | ChangeSettingsRequest | JoinShard | ChangePlacement | DrainHosts
RequestWithReply = MapChangeRequest | ForgetNode | TransferSlots | PlacementQuery | RefusePortReplica
Request = RequestWithReply | CancelTransfer


class RequestHandler:
    """Executes the requests of all sessions while :meth:`run` is running."""

    def __init__(self, runner: HostRunner) -> None:
        self.runner = runner
        self._members = MemberHandler(runner)
        self._tasks: trio.Nursery | None = None

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep the nursery for request tasks open until cancelled."""
        async with trio.open_nursery() as self._tasks:
            task_status.started()
            await trio.sleep_forever()

    @property
    def tasks(self) -> trio.Nursery:
        """The nursery for tasks that outlive a session."""
        assert self._tasks is not None, "run() must be started before a session is opened"
        return self._tasks

    def open_session(self, send: Callable[[object], Awaitable[None]]) -> Session:
        """Open a session that replies through ``send``. The caller must close it when the connection ends."""
        return Session(self.runner, self._members, self.tasks, send)


class Session:
    """The pending requests of one connection."""

    def __init__(
        self,
        runner: HostRunner,
        members: MemberHandler,
        tasks: trio.Nursery,
        send: Callable[[object], Awaitable[None]],
    ) -> None:
        self._runner = runner
        self._members = members
        self._tasks = tasks
        self._send = send
        self._scopes: dict[int, trio.CancelScope] = {}
        self._transfers: dict[int, tuple[Migration, ...]] = {}
        self._cancelled: set[int] = set()

    def handle(self, request: Request) -> None:
        """Start a request. Raises `MessageError` if its number is a duplicate or too many are pending."""
        if isinstance(request, CancelTransfer):
            if request.request_id in self._scopes:
                self._cancelled.add(request.request_id)
            for each in self._transfers.get(request.request_id, ()):
                each.cancel()
            return
        if request.request_id in self._scopes or len(self._scopes) >= REQUESTS_MAX:
            raise MessageError(
                f"request {request.request_id} is a duplicate or exceeds the limit of pending requests"
            )
        self._scopes[request.request_id] = scope = trio.CancelScope()
        self._tasks.start_soon(self._serve, request, scope)

    def close(self) -> None:
        """Cancel all pending requests, because the requester has disconnected."""
        for scope in self._scopes.values():
            scope.cancel()

    async def _serve(self, request: RequestWithReply, scope: trio.CancelScope) -> None:
        with scope:
            try:
                match request:
                    case PlacementQuery() | RefusePortReplica():
                        problem = await self._serve_placement(request)
                    case ForgetNode():
                        problem = await self._members.forget(request.node_id)
                    case TransferSlots():
                        problem = await self._transfer_slots(request)
                    case _:
                        problem = await self._commit_changes(request)
                version = self._runner.host.cluster_map.version
                await self._send(RequestDone(request_id=request.request_id, problem=problem, version=version))
            except trio.BrokenResourceError, trio.ClosedResourceError:
                # The requester has disconnected. The receiving task also detects that and closes this
                # session.
                pass
            finally:
                del self._scopes[request.request_id]
                self._cancelled.discard(request.request_id)

    async def _serve_placement(self, request: PlacementQuery | RefusePortReplica) -> str:
        host = self._runner.host
        if not await self._runner.wait_until_coordinator() or host.placement is None:
            return self._runner.commit_error
        if isinstance(request, RefusePortReplica):
            host.placement.handle_refusal(host.cluster_map, request.replica, request.reason)
        else:
            await self._send(host.placement.state(host.cluster_map, request.request_id))
        return ""

    async def _commit_changes(self, request: MapChangeRequest) -> str:
        if not await self._runner.wait_until_coordinator():
            return self._runner.commit_error
        if isinstance(request, ChangePlacement) and (
            problem := placement_problem(self._runner.host, request)
        ):
            return problem
        with self._runner.handling_events() as host:
            proposal = host.propose(AtomicChanges(request.changes), now_ms=clock.boottime_ms())
        if proposal is not None:
            with trio.move_on_after(COMMIT_TIMEOUT_S):
                await self._runner.wait_until(lambda: proposal.is_done)
        return self._runner.commit_error if proposal is None or not proposal.is_done else proposal.problem

    async def _transfer_slots(self, request: TransferSlots) -> str:
        if not await self._runner.wait_until_coordinator():
            return self._runner.commit_error
        if request.request_id in self._cancelled:
            return CANCELLED_ERROR
        with self._runner.handling_events() as host:
            started = [host.begin_migration(each, now_ms=clock.boottime_ms()) for each in request.transfers]
        transfers = tuple(each for each in started if each is not None)
        self._transfers[request.request_id] = transfers
        try:
            while not all(each.is_done for each in transfers):
                await self._send(_transfer_progress(request.request_id, transfers))
                with trio.move_on_after(PROGRESS_INTERVAL_S):
                    await self._runner.wait_until(lambda: all(each.is_done for each in transfers))
            # Wait for the view broadcast: after this reply, a client may query any node about the migrated
            # slots.
            await self._runner.wait_for_broadcast()
            await self._send(_transfer_progress(request.request_id, transfers))
        finally:
            del self._transfers[request.request_id]
            for each in transfers:
                each.cancel()
        for each in transfers:
            slots = " ".join(map(str, each.slots))
            log.info("slots %s %s", slots, f"not migrated: {each.problem}" if each.problem else "migrated")
        return next((each.problem for each in transfers if each.problem), "")


def _transfer_progress(number: int, transfers: tuple[Migration, ...]) -> TransferProgress:
    return TransferProgress(request_id=number, states=tuple(map(_transfer_state, transfers)))


def _transfer_state(migration: Migration) -> TransferState:
    report = migration.report
    return TransferState(
        keys_total=0 if report is None else report.keys_total,
        keys_sent=0 if report is None else report.keys_sent,
        has_moved=migration.has_succeeded,
        waits_for="" if migration.backfill is None else str(migration.backfill),
        problem=migration.problem,
    )
