"""The lock that allows one `restart --rolling` at a time, and commands that wait on it."""

import os
import threading
from pathlib import Path

import pytest

from pycluster.supervisor.directory import rolling_restart_lock
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import SupervisorError


def test_concurrent_rolling_restart_is_refused_with_holders_pid(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path)
    with rolling_restart_lock.rolling_restart_lock(directory):
        with (
            pytest.raises(SupervisorError, match=rf"another .* \(pid {os.getpid()}\) is already running"),
            rolling_restart_lock.rolling_restart_lock(directory),
        ):
            pass
        # Other commands do not wait while only nodes are being restarted.
        rolling_restart_lock.wait_for_new_supervisor(directory)
    with rolling_restart_lock.rolling_restart_lock(directory):
        pass


def test_commands_wait_while_the_supervisor_is_replaced(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path)
    waiting = threading.Thread(target=rolling_restart_lock.wait_for_new_supervisor, args=[directory])
    with rolling_restart_lock.rolling_restart_lock(directory) as lock:
        with rolling_restart_lock.replacing_supervisor(lock):
            waiting.start()
            waiting.join(3 * rolling_restart_lock.POLL_INTERVAL_S)
            assert waiting.is_alive()
        waiting.join()
