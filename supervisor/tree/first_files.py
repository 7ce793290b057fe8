"""Waits for newly required persistence files when `up` has also started the supervisor."""

from collections.abc import Mapping

import trio

from pycluster.supervisor.directory.cluster_config import NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.plan.first_files import LOOK_INTERVAL_S, FirstFile, look, problems_of, unwritten


async def wait_written(
    directory: ClusterDirectory, files: Mapping[NodePlan, FirstFile], stop_wanted: trio.Event
) -> list[str]:
    """Wait until every file is complete or has failed, or until a stop is requested.

    Returns a message for each node without a complete file.
    """
    while (left := unwritten(files.values())) and not stop_wanted.is_set():
        await trio.to_thread.run_sync(look, left)
        with trio.move_on_after(LOOK_INTERVAL_S):
            await stop_wanted.wait()
    return problems_of(directory, files)
