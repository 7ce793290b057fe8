"""Opens pidfds also with a Python that was built without `os.pidfd_open`, such as conda-forge's."""

import ctypes
import os

SYS_PIDFD_OPEN = 434
"""The same on all supported architectures."""


def open_pidfd(pid: int) -> int:
    """Return a descriptor that becomes readable when the process exits."""
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return descriptor
