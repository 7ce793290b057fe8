"""Streams the view to this host's proxy.

The proxy gets each view without the delay that a failover imposes on the nodes of other shards.
"""

from contextlib import suppress

import trio

from pycluster.bus.runner.runner import HostRunner
from pycluster.runtime.frames import FrameStream


async def stream_view(runner: HostRunner, frames: FrameStream) -> None:
    """Send the view now and each change as soon as it is published, until the peer disconnects.

    The proxy's clients wait for every failover and migration, so the delay for uninvolved nodes does not
    apply.
    """
    async with trio.open_nursery() as tasks:
        tasks.start_soon(_send_views, runner, frames)
        while await frames.receive() is not None:
            pass
        tasks.cancel_scope.cancel()


async def _send_views(runner: HostRunner, frames: FrameStream) -> None:
    with suppress(trio.BrokenResourceError):
        sent = runner.published
        await frames.send_encoded(sent.welcome_frames)
        while True:
            while runner.published is sent:
                await runner.newly_published.wait()
            older, sent = sent.view, runner.published
            await frames.send_encoded(sent.update_frame_since(older))
