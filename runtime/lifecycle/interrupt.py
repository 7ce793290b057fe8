"""Defers Ctrl-C during work that could lose a `KeyboardInterrupt`.

Python discards an exception that is raised in a callback of the import system, and an extension module may
replace it with another one. A blocked signal would also stay pending, but child processes inherit the mask.
"""

import signal


class _DeferringHandler:
    is_pending = False

    def __call__(self, _signum: int, _frame: object) -> None:
        self.is_pending = True


def defer_interrupt() -> None:
    """Defer Ctrl-C until `resume_interrupt`. An ignored SIGINT, as in a background job, stays ignored."""
    if signal.getsignal(signal.SIGINT) is signal.default_int_handler:
        signal.signal(signal.SIGINT, _DeferringHandler())


def resume_interrupt() -> None:
    """Undo `defer_interrupt`, and raise `KeyboardInterrupt` if a Ctrl-C has arrived since."""
    if isinstance(handler := signal.getsignal(signal.SIGINT), _DeferringHandler):
        signal.signal(signal.SIGINT, signal.default_int_handler)
        if handler.is_pending:
            raise KeyboardInterrupt
