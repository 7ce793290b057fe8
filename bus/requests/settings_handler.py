"""Cluster-wide settings on the bus: streams them to the supervisor, and asks the supervisor to validate
changes.
"""

from contextlib import suppress
from functools import partial
from pathlib import Path

import attrs
import trio

from pycluster.bus.pubsub.hub import FrameSender
from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.messages.local import encode
from pycluster.cluster.messages.settings import (
    HostSettingsReport,
    SettingsReply,
    SettingsRequest,
    SettingsUpdate,
    ValidateSettings,
)
from pycluster.cluster.wire import from_plain
from pycluster.runtime.frames import FrameStream
from pycluster.runtime.sockets.supervisor_request import RefusedError, request_supervisor


async def stream_settings(runner: HostRunner, frames: FrameStream) -> None:
    """Send the cluster-wide settings now and after each change, until the peer disconnects."""
    async with trio.open_nursery() as tasks:
        tasks.start_soon(_send_updates, runner, frames)
        while await frames.receive() is not None:
            pass
        tasks.cancel_scope.cancel()


async def _send_updates(runner: HostRunner, frames: FrameSender) -> None:
    with suppress(trio.BrokenResourceError):
        while True:
            sent = runner.host.cluster_map.settings
            await frames.send(encode(SettingsUpdate(settings=sent)))
            await runner.wait_until(partial(_settings_changed, runner, sent))


def _settings_changed(runner: HostRunner, sent: ClusterSettings) -> bool:
    return runner.host.cluster_map.settings != sent


async def query_supervisor_settings(directory: Path, query: SettingsRequest) -> SettingsReply:
    """Forward a settings query to this host's supervisor, which manages the nodes."""
    if isinstance(query, ValidateSettings):
        request = {"t": "TrySettings", **attrs.asdict(query.change)}
    else:
        request = {"t": "AwaitSettings", "since": query.base_version, "wants_report": query.wants_report}
    try:
        reply = await request_supervisor(directory, request)
    except RefusedError as exc:
        is_failure = isinstance(query, ValidateSettings) and not exc.is_input_error
        return SettingsReply(problem=str(exc), is_failure=is_failure)
    return SettingsReply(
        problem=str(reply.get("problem", "")),
        is_failure=bool(reply.get("is_refused")),
        losses=tuple(map(str, reply.get("losses", ()))),
        report=from_plain(HostSettingsReport, reply["report"], "report") if "report" in reply else None,
    )
