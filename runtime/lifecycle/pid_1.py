"""Handles SIGTERM while PID 1 of a container starts. Without a handler, the kernel would discard it.

No handler exists while the interpreter starts, but a blocked signal stays pending. So the images, the chart
and a restarting supervisor block SIGTERM before the exec, and `cli.main` unblocks it. An init process would
instead let the signal kill a restarting supervisor, and with it the nodes.
"""

import os
import signal
import threading

REDELIVERY_DELAY_S = 0.1


def handle_early_sigterm() -> None:
    """Install a SIGTERM handler for the time until the command installs its own."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    if is_main_thread and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        signal.signal(signal.SIGTERM, _exit_or_defer)


def _exit_or_defer(signum: int, _frame: object) -> None:
    if os.getpid() != 1:
        # A forked child has inherited this handler.
        signal.signal(signum, signal.SIG_DFL)
        signal.raise_signal(signum)
    elif _has_children():
        # The exit of PID 1 would kill the nodes that a restarted supervisor has yet to adopt, without a save.
        timer = threading.Timer(REDELIVERY_DELAY_S, os.kill, (os.getpid(), signum))
        timer.daemon = True
        timer.start()
    else:
        os._exit(128 + signum)


def _has_children() -> bool:
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return False
    return True
