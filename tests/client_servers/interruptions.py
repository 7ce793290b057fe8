"""Raises an exception at a chosen instruction, as a signal handler can."""

import gc
import itertools
import sys
from collections.abc import Callable
from types import FrameType
from typing import Any

from pycluster import client as client_package

CLIENT_DIRECTORY = client_package.__path__[0]


class TimeLimitError(Exception):
    """The exception that a job queue raises from its signal handler."""


def interrupt(work: Callable[[], object], step: int, path: str = CLIENT_DIRECTORY) -> bool:
    """Raise `TimeLimitError` before the `step`-th instruction in `path`. Return False if `work` finishes
    first.
    """
    steps = itertools.count(1)

    def trace(frame: FrameType, event: str, _: object) -> Any:
        if not frame.f_code.co_filename.startswith(path):
            return None
        frame.f_trace_opcodes = True
        # Instructions without a line number are internal to the interpreter and do not handle signals.
        if event == "opcode" and frame.f_lineno is not None and next(steps) == step:
            raise TimeLimitError
        return trace

    gc.disable()  # finalizers of earlier clients would count as steps
    sys.settrace(trace)
    try:
        work()
    except TimeLimitError:
        return True
    finally:
        sys.settrace(None)
        gc.enable()
    return False
