"""Selects the effect of Ctrl-C. An ignored SIGINT, as in a shell's background job, stays ignored."""

import os
import signal
from typing import NoReturn


def exit_on_interrupt() -> None:
    """Make Ctrl-C exit immediately with status 130, without any cleanup.

    A `KeyboardInterrupt` is unreliable while modules load: Python discards one that is raised in a callback
    of the import system, and an extension module may replace it with another exception.
    """
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, _exit)


def raise_on_interrupt() -> None:
    """Undo `exit_on_interrupt`."""
    if signal.getsignal(signal.SIGINT) is _exit:
        signal.signal(signal.SIGINT, signal.default_int_handler)


def _exit(signum: int, _frame: object) -> NoReturn:
    os._exit(128 + signum)
