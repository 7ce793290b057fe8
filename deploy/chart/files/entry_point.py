"""Exec the arguments with SIGTERM still blocked, unless the image's release would never unblock it."""

import os
import signal
import sys
from importlib import metadata

if __name__ == "__main__":
    if tuple(map(int, metadata.version("pycluster").split(".")[:2])) < (0, 8):
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
    os.execvp(sys.argv[1], sys.argv[1:])
