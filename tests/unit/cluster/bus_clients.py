"""Test clients that connect to the bus in the role of nodes and supervisors."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

import attrs
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.plans import hello

from pycluster.bus.process import serve
from pycluster.bus.spec import BusSpec
from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.messages.local import (
    BusStatus,
    BusStatusRequest,
    NodeStats,
    NodeWelcome,
    TopologyUpdate,
    decode,
    encode,
)
from pycluster.cluster.view import ClusterView
from pycluster.runtime.frames import FrameStream

NODE_PIDS: list[int] = []
VIEWS: WeakKeyDictionary[FrameStream, CachedView] = WeakKeyDictionary()
"""The view that each fake node has received, by connection."""

STATS = NodeStats(keys_count=1, memory_used_bytes=2, clients_count=3)


@asynccontextmanager
async def running_bus(spec: BusSpec) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        with trio.fail_after(WAIT_TIMEOUT_S):
            await nursery.start(partial(serve, spec))
            yield
        nursery.cancel_scope.cancel()


async def connect(spec: BusSpec) -> FrameStream:
    return FrameStream(await trio.open_unix_socket(spec.directory / "bus.sock"))


async def receive(frames: FrameStream) -> object:
    frame = await frames.receive()
    return None if frame is None else decode(frame)


async def join(
    spec: BusSpec, index: int, run: int = 1, port: int | None = None, **fields: Any
) -> tuple[FrameStream, ClusterView]:
    """Connect and send a node's hello with these `fields`; return the connection and the welcome's view."""
    frames = await connect(spec)
    message = attrs.evolve(hello(index, run, NODE_PIDS[0]), **fields)
    await frames.send(encode(message if port is None else attrs.evolve(message, port=port)))
    welcome = await receive(frames)
    assert isinstance(welcome, NodeWelcome)
    VIEWS[frames] = CachedView(welcome.view)
    return frames, welcome.view


async def next_of[M](frames: FrameStream, kind: type[M]) -> M:
    """Return the next message of type `kind`. Other messages are skipped, but view updates are applied."""
    while True:
        message = await receive(frames)
        assert message is not None
        if isinstance(message, TopologyUpdate):
            VIEWS[frames].update(message)
        if isinstance(message, kind):
            return message


async def next_view(frames: FrameStream) -> ClusterView:
    await next_of(frames, TopologyUpdate)
    return VIEWS[frames].view


async def status(spec: BusSpec) -> BusStatus:
    async with await connect(spec) as frames:
        await frames.send(encode(BusStatusRequest()))
        reply = await receive(frames)
        assert isinstance(reply, BusStatus)
        return reply
