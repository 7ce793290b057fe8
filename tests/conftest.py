"""What holds for all tests."""

import gc
import logging
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from support.ports import keep_to_own_ports

# Each run has the same examples. How long they take is up to the machine and whatever else it does.
settings.register_profile(
    "any machine",
    deadline=None,
    derandomize=True,
    database=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("any machine")

keep_to_own_ports()

# A run that a shell has put into the background ignores it, and so would all that it starts.
signal.signal(signal.SIGINT, signal.default_int_handler)

# What servers set for their process, and a test that runs one in its own process gets too.
SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGCHLD)


def pytest_collection_finish() -> None:
    """Thousands of tests and all that they import stay: going through them would hold up a test at random."""
    gc.collect()
    gc.freeze()


@pytest.fixture(autouse=True)
def _next_test_finds_the_process_as_it_was() -> Iterator[None]:
    """Signals, logs and the folder belong to the whole process: no program that ran in it may change them."""
    folder = Path.cwd()
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    handlers = {number: signal.getsignal(number) for number in SIGNALS}
    root = logging.getLogger()
    level, log_handlers = root.level, list(root.handlers)
    yield
    os.chdir(folder)
    signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
    for number, handler in handlers.items():
        signal.signal(number, handler)
    root.setLevel(level)
    root.handlers[:] = log_handlers
    logging.captureWarnings(False)
