"""``python -m pycluster.cli.redis_server.companion FD ...``: a `pycluster-server` that exits with its parent.

``FD`` is a connected socket. The server shuts down gracefully when the other end closes, which happens at the
latest when the parent dies.
"""

import os
import signal
import sys
import threading

from pycluster.cli.redis_server.main import main
from pycluster.node.standalone.main import DEFERRED_SIGNALS


def _terminate_on_eof(parent_fd: int) -> None:
    # Block the signals here so that they go to the main thread, which may not be ready to handle them yet.
    signal.pthread_sigmask(signal.SIG_BLOCK, DEFERRED_SIGNALS)
    os.read(parent_fd, 1)
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    threading.Thread(target=_terminate_on_eof, args=[int(sys.argv[1])], daemon=True).start()
    main(sys.argv[2:])
