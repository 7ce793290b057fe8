"""Waits for a supervisor that another `up` has just started."""

import time

from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked
from pycluster.supervisor.errors import NotRunningError, SupervisorError
from pycluster.supervisor.monitoring.connections import control

POLL_INTERVAL_S = 0.05


def wait_for_supervisor(directory: ClusterDirectory) -> bool:
    """Wait until the supervisor responds. Return True if its cluster is still starting.

    Raises:
        SupervisorError: the supervisor has exited or is not responding.
    """
    while True:
        try:
            return bool(control.request(directory.control_socket, {"t": "Ping"}).get("is_coming_up"))
        except NotRunningError as exc:
            if not is_locked(directory.supervisor_lock_path):
                raise SupervisorError("the cluster was just stopped or failed to start") from exc
        time.sleep(POLL_INTERVAL_S)


def wait_until_up(directory: ClusterDirectory) -> None:
    """Wait until the supervisor has finished starting the cluster. Raises like `wait_for_supervisor`."""
    while wait_for_supervisor(directory):
        time.sleep(POLL_INTERVAL_S)
