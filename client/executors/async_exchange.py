"""Sends calls to several nodes concurrently and collects their replies."""

from collections.abc import Awaitable, Sequence

import anyio

from pycluster.client.connections.async_calls import PipelinedCall
from pycluster.client.connections.async_readiness import unwrap_exception_group
from pycluster.client.connections.multiplexer import Multiplexer
from pycluster.client.connections.multiplexers import Multiplexers
from pycluster.client.errors import ClusterError
from pycluster.client.executors.async_connections import AsyncConnections


def run_calls(
    calls: Sequence[PipelinedCall], connections: AsyncConnections, shared: Multiplexers | None
) -> Awaitable[None]:
    """Run each call until it has all its replies or an error. See :meth:`AsyncConnections.request`."""
    if len(calls) == 1:
        return _run_call(calls[0], connections, shared)
    multiplexers = [found for call in calls if (found := connections.open_multiplexer(call, shared))]
    if len(multiplexers) == len(calls):
        return _request_all(calls, connections, multiplexers)
    return _run_in_tasks(calls, connections, shared)


async def _run_in_tasks(
    calls: Sequence[PipelinedCall], connections: AsyncConnections, shared: Multiplexers | None
) -> None:
    with unwrap_exception_group():
        async with anyio.create_task_group() as group:
            for call in calls:
                group.start_soon(_run_call, call, connections, shared)


async def _run_call(call: PipelinedCall, connections: AsyncConnections, shared: Multiplexers | None) -> None:
    try:
        await connections.request(call, shared)
    except ClusterError as exc:
        connections.fail(call, exc)


async def _request_all(
    calls: Sequence[PipelinedCall], connections: AsyncConnections, multiplexers: Sequence[Multiplexer]
) -> None:
    """Send to all nodes before waiting for the first reply, which is cheaper than one task per node."""
    count = 0  # the number of submitted calls that have not been awaited
    silent_ms = 0
    try:
        for multiplexer in multiplexers:
            multiplexer.submit(calls[count])
            count += 1
        # Once the last node has replied, the earlier nodes usually have too, so the task suspends once.
        while count:
            call = calls[count - 1]
            try:
                await multiplexers[count - 1].wait_reply(call)
            except ClusterError as exc:
                connections.fail(call, exc)
            count -= 1
            if count and (silent_ms or call.silent_ms):
                multiplexers[count - 1].catch_up(silent_ms := max(silent_ms, call.silent_ms))
    except BaseException:
        for index in range(count):
            multiplexers[index].cancel(calls[index])
        raise
