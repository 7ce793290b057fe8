"""Lets a forked supervisor fork its fork server too, instead of repeating the imports in a new interpreter.

The nodes then inherit more modules than in production. Supervisors that run in their own interpreter, and all
supervisors under `scripts/test --all`, start the fork server normally.
"""

import gc
import os
import signal
import socket
import sys
from pathlib import Path
from typing import NoReturn

from pycluster.supervisor import nursery
from pycluster.supervisor.processes import forker

_ORIGINAL = forker.ForkServerProcess


def use_preloaded_fork_server() -> None:
    """Make this process fork its first fork server. Later ones start inside trio, where forking is unsafe."""
    vars(forker)["ForkServerProcess"] = _PreloadedForkServer


class _PreloadedForkServer(forker.ForkServerProcess):
    def __init__(self, log_file: Path) -> None:
        vars(forker)["ForkServerProcess"] = _ORIGINAL
        self.channel, child_end = socket.socketpair()
        sys.stdout.flush()
        with child_end, log_file.open("ab") as log:
            self._pid = os.fork()
            if self._pid == 0:
                _serve(child_end.fileno(), log.fileno())

    def close(self) -> None:
        self.channel.close()
        if self._pid:
            os.kill(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)
            self._pid = 0


def _serve(channel: int, log: int) -> NoReturn:
    try:
        # If inherited objects were collected, they would close descriptor numbers that have been reused.
        gc.freeze()
        os.setsid()
        for descriptor, source in enumerate((os.open(os.devnull, os.O_RDONLY), log, log)):
            os.dup2(source, descriptor)
        os.closerange(3, channel)
        os.closerange(channel + 1, max(map(int, os.listdir("/proc/self/fd"))) + 1)  # noqa: PTH208
        sys.argv[1:] = [str(channel)]
        nursery.main()
    finally:
        os._exit(1)
