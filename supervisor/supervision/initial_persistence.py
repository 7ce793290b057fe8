"""Waits for newly required persistence files when `up` has also started the supervisor."""

from collections.abc import Mapping

import trio

from pycluster.supervisor.directory.cluster_config import NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.provisioning.initial_persistence import (
    POLL_INTERVAL_S,
    InitialFile,
    describe_write_failures,
    pending_files,
    poll_all,
)


async def wait_for_initial_files(
    directory: ClusterDirectory, files: Mapping[NodePlan, InitialFile], stop_requested: trio.Event
) -> list[str]:
    """Wait until every file is complete or has failed, or until a stop is requested.

    Returns a message for each node without a complete file.
    """
    while (pending := pending_files(files.values())) and not stop_requested.is_set():
        await trio.to_thread.run_sync(poll_all, pending)
        with trio.move_on_after(POLL_INTERVAL_S):
            await stop_requested.wait()
    return describe_write_failures(directory, files)
