"""Serves a node's `Assignment` to the supervisor: one JSON request and one reply per connection.

Requests are handled in order, including those that arrived while the process was suspended and whose sender
has exited since.
"""

import json
import logging
import resource
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import trio

from pycluster.node._engine import EngineError, node_file_limit
from pycluster.node.settings.assignment import Assignment
from pycluster.node.settings.baseline import SettingsBaseline
from pycluster.node.settings.entries import NodeEntries
from pycluster.runtime.sockets.replaceable_socket import listening_privately

log = logging.getLogger(__name__)

REQUEST_TIMEOUT_S = 5.0
ACCEPT_RETRY_DELAY_S = 1.0


async def serve_assignment(
    path: Path,
    assignment: Assignment,
    baseline: SettingsBaseline,
    entries: NodeEntries,
    on_settings_change: Callable[[], None],
    on_new_version: Callable[[int], None],
) -> None:
    """Serve until cancelled. `on_new_version` receives each new applied version."""

    def handle(request: Mapping[str, Any]) -> dict[str, Any]:
        before = assignment.applied_version
        if "settings" in request:
            assignment.assign(request["settings"], request["version"], request["stale"])
            baseline.record_reassignment(assignment.pending, request["settings"])
        assignment.confirm(request.get("applied", ()))
        if values := request.get("apply"):
            assignment.confirm(_apply(entries, values))
            on_settings_change()
        if assignment.applied_version != before:
            on_new_version(assignment.applied_version)
        return {"version": assignment.applied_version, "pending": [*assignment.pending]}

    with listening_privately(path) as server:
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(server))
        while True:
            try:
                async with await listener.accept() as stream:
                    with trio.fail_after(REQUEST_TIMEOUT_S):
                        request = json.loads(b"".join([chunk async for chunk in stream]))
                        await stream.send_all(json.dumps(handle(request)).encode())
            except (trio.BrokenResourceError, trio.TooSlowError, json.JSONDecodeError) as exc:
                log.debug("the supervisor abandoned a settings request: %r", exc)
            except OSError as exc:
                log.warning("cannot accept a settings request: %s", exc)
                await trio.sleep(ACCEPT_RETRY_DELAY_S)


def _apply(entries: NodeEntries, values: Mapping[str, str]) -> list[str]:
    """Apply settings that the supervisor cannot send as commands. Return their names, or none on failure."""
    try:
        if "maxclients" in values:
            # CONFIG SET raises the limit, but `Engine.config_set` does not.
            soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
            needed = node_file_limit(int(values["maxclients"]))
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, needed), hard))
        entries.apply(values)
    except (EngineError, ValueError) as exc:
        log.debug("the settings remain pending until the supervisor can connect: %s", exc)
        return []
    return [*values]
