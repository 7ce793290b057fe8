"""Opens and signals pidfds, also with a Python that lacks the functions for them.

A Python that was built with old kernel headers, such as conda-forge's, has neither `os.pidfd_open` nor
`signal.pidfd_send_signal`, whatever kernel it runs on. The system calls are then made through `ctypes`.
"""

import errno
import functools
import os
import signal
import sys
from collections.abc import Callable
lazy import ctypes

# System calls that were added since Linux 5.1 have these numbers on x86-64, Arm, POWER, s390 and RISC-V.
_SYS_PIDFD_SEND_SIGNAL = 424
_SYS_PIDFD_OPEN = 434


def open_pidfd(pid: int) -> int:
    """Return a close-on-exec descriptor that becomes readable when the process exits.

    Raises:
        ProcessLookupError: no process has this pid, although a thread may have it.
        OSError: any other failure.
    """
    try:
        return os.pidfd_open(pid) if hasattr(os, "pidfd_open") else _syscall()(_SYS_PIDFD_OPEN, pid, 0)
    except OSError as exc:
        # The ID of a thread gives EINVAL, or ENOENT on recent kernels. So can a process that is being reaped.
        if exc.errno in (errno.EINVAL, errno.ENOENT):
            raise ProcessLookupError(errno.ESRCH, os.strerror(errno.ESRCH)) from exc
        raise


def send_signal(descriptor: int, signum: int) -> None:
    """Send a signal to the process of a pidfd. Raises `OSError`."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(descriptor, signum)
    else:
        _syscall()(_SYS_PIDFD_SEND_SIGNAL, descriptor, signum, 0, 0)


def are_supported() -> bool:
    """Return whether the kernel (Linux 5.3 or later) supports pidfds, and no sandbox blocks them."""
    if sys.platform != "linux":
        return False
    try:
        descriptor = open_pidfd(os.getpid())
        try:
            send_signal(descriptor, 0)
        finally:
            os.close(descriptor)
    except ImportError, OSError:
        # A Python that was built without libffi has no `ctypes`.
        return False
    return True


@functools.cache
def _syscall() -> Callable[..., int]:
    """Return a function that makes a system call with integer arguments, and raises `OSError` if it fails."""
    function = ctypes.CDLL(None, use_errno=True).syscall
    function.restype = ctypes.c_long

    def call(*args: int) -> int:
        # The C function reads each argument as a long, and ctypes would pass an int.
        result: int = function(*map(ctypes.c_long, args))
        if result < 0:
            raise OSError(code := ctypes.get_errno(), os.strerror(code))
        return result

    return call
