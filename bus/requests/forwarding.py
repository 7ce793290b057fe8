"""Forwards requests to the coordinator when it is on another host."""

from collections.abc import Awaitable, Callable

import attrs
import trio

from pycluster.bus.peers.handshake import PeerError
from pycluster.bus.peers.stream import PeerStream
from pycluster.bus.requests.request_handler import Request
from pycluster.bus.runner.runner import COMMIT_TIMEOUT_S, HostRunner
from pycluster.cluster.map.cluster_map import HostId, Incarnation
from pycluster.cluster.messages.constants import COORDINATOR_CLOSED_ERROR, COORDINATOR_UNREACHABLE_ERROR
from pycluster.cluster.messages.incarnations import MoveRequest, SwitchoverReply, SwitchoverRequest
from pycluster.cluster.messages.local import MessageError, decode, encode, message_class
from pycluster.cluster.messages.membership import MembershipReply, MembershipRequest
from pycluster.cluster.messages.requests import CancelTransfer, RequestDone
from pycluster.cluster.messages.settings import ChangeSettingsRequest
from pycluster.cluster.placement.messages import ChangePlacement, PlacementQuery
from pycluster.cluster.wire import wire_names
from pycluster.runtime.frames import FrameError

CoordinatorRequest = Request | MembershipRequest | SwitchoverRequest | MoveRequest
"""Requests that only the coordinator can handle."""
Connect = Callable[[HostId], Awaitable[PeerStream]]
"""Connects to another host."""
FinalReply = RequestDone | MembershipReply | SwitchoverReply
"""The final reply to a forwarded request."""
_OptionsRequest = ChangeSettingsRequest | ChangePlacement | PlacementQuery
"""Requests that go to the winner of an election. The preceding command may have just restarted the buses."""


@message_class
@wire_names(incarnation="run")
@attrs.frozen(kw_only=True)
class RequestOrigin:
    """Identifies the origin of the following requests on this connection: a node incarnation on the sending
    host, or its supervisor if None.
    """

    wire_name = "AskedFor"

    incarnation: Incarnation | None = None


class RequestForwarder:
    """Forwards one session's requests while another host is the coordinator.

    Args:
        runner: Runs the state machine, which tracks the current coordinator.
        connect: Connects to another host. None if there are no other hosts.
        tasks: A nursery that outlives the session.
        incarnation: The requesting incarnation, or None for the supervisor or the CLI.
        send: Sends replies to the requester.
        handle_locally: Starts a request that has waited for an election which this host has won.
    """

    def __init__(
        self,
        runner: HostRunner,
        connect: Connect | None,
        tasks: trio.Nursery,
        incarnation: Incarnation | None,
        send: Callable[[object], Awaitable[None]],
        handle_locally: Callable[[Request], None],
    ) -> None:
        self._handle_locally = handle_locally
        self._runner = runner
        self._host = runner.host
        self._connect = connect
        self._tasks = tasks
        self._incarnation = incarnation
        self._send = send
        self._scopes: dict[int, trio.CancelScope] = {}

    def try_forward(self, message: object) -> bool:
        """Forward `message` if another host must handle it, and return whether it was forwarded."""
        if self._connect is None or self._host.is_coordinator or not isinstance(message, CoordinatorRequest):
            return False
        is_candidate = not self._knows_coordinator() and self._host.host_id in self._host.cluster_map.voters
        if is_candidate and not isinstance(message, _OptionsRequest):
            # This host is a voter and may become the coordinator shortly.
            return False
        number = getattr(message, "request_id", 0)
        if isinstance(message, CancelTransfer):
            if (scope := self._scopes.get(number)) is not None:
                scope.cancel()
            return True
        self._scopes[number] = scope = trio.CancelScope()
        self._tasks.start_soon(self._forward, self._connect, message, number, scope)
        return True

    def _knows_coordinator(self) -> bool:
        """Return whether another host is known to be the coordinator. This is briefly false after joining."""
        coordinator = self._host.coordinator
        return coordinator != self._host.host_id and coordinator in self._host.cluster_map.hosts_by_id

    def close(self) -> None:
        """Cancel all forwarded requests, because the requester has disconnected."""
        for scope in self._scopes.values():
            scope.cancel()

    async def _forward(
        self,
        connect: Connect,
        message: CoordinatorRequest,
        number: int,
        scope: trio.CancelScope,
    ) -> None:
        problem = "the request was cancelled"
        try:
            with scope:
                with trio.move_on_after(COMMIT_TIMEOUT_S):
                    await self._runner.wait_until(
                        lambda: self._knows_coordinator() or self._host.is_coordinator
                    )
                if self._host.is_coordinator and isinstance(message, _OptionsRequest):
                    try:
                        self._handle_locally(message)
                    except MessageError as exc:
                        await self._send(_error_reply(message, number, str(exc)))
                    return
                if not self._knows_coordinator():
                    await self._send(_error_reply(message, number, self._runner.commit_error))
                    return
                try:
                    async with await connect(self._host.coordinator) as stream:
                        await stream.send(encode(RequestOrigin(incarnation=self._incarnation)))
                        await stream.send(encode(message))
                        while (frame := await stream.receive()) is not None:
                            reply = decode(frame)
                            await self._send(reply)
                            if isinstance(reply, FinalReply):
                                return
                    problem = COORDINATOR_CLOSED_ERROR
                except (PeerError, FrameError, MessageError, OSError, trio.BrokenResourceError) as exc:
                    problem = f"{COORDINATOR_UNREACHABLE_ERROR}: {exc}"
            await self._send(_error_reply(message, number, problem))
        except trio.BrokenResourceError, trio.ClosedResourceError:
            # The requester has disconnected. Its session detects that separately.
            pass
        finally:
            if self._scopes.get(number) is scope:
                del self._scopes[number]


def _error_reply(message: CoordinatorRequest, number: int, problem: str) -> FinalReply:
    if isinstance(message, MembershipRequest):
        return MembershipReply(problem=problem)
    if isinstance(message, SwitchoverRequest | MoveRequest):
        return SwitchoverReply(request_id=number, problem=problem)
    return RequestDone(request_id=number, problem=problem)
