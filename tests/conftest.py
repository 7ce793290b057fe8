"""Configuration and fixtures shared by all tests."""

import gc
import logging
import os
import shlex
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from support.accelerator import implementation  # noqa: F401
from support.certificates import Authority
from support.ports import use_worker_port_range
from support.tiers import DEFAULT_SEED, RUN_ALL, SEED

# Hypothesis generates the same examples in every run with one seed. Deadlines are off because timing depends
# on the machine and its load.
settings.register_profile(
    "any machine",
    deadline=None,
    derandomize=SEED == DEFAULT_SEED,
    database=None,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile("any machine")
# Hypothesis also draws constants from the project's imported modules. Its examples would then depend on
# unrelated source changes, and on the tests that a worker has run before. It has no setting for this.
providers._get_local_constants = lambda: providers._local_constants

use_worker_port_range()

# A shell starts background jobs with SIGINT ignored, and child processes would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# Signals for which servers install handlers. A test that runs a server in-process inherits these handlers.
SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGCHLD)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line(
        "markers", "without(*parts, reason): omits `tls`, `password` or `user` from a multi-host test's setup"
    )


def pytest_report_header() -> str:
    return f"seed: {SEED}"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    """Print the command that repeats each failed test with this run's seed and input sizes."""
    reports = [*terminalreporter.stats.get("failed", ()), *terminalreporter.stats.get("error", ())]
    if reports:
        terminalreporter.section("commands that repeat the failures")
    options = [*(["--all"] if RUN_ALL else []), *(["--seed", str(SEED)] if SEED != DEFAULT_SEED else [])]
    for node_id in sorted({report.nodeid for report in reports}):
        terminalreporter.line(shlex.join(["scripts/test", *options, "--only", "pytest", "--", node_id]))


class Folder(pytest.Package):
    """A test folder as a scope for fixtures, although it has no `__init__.py`.

    Each worker starts a server with `scope="package"` once, and stops it after the tests of its folder. A
    session-scoped cluster would stay up instead, and its heartbeats cost more than starting it.
    """

    def setup(self) -> None:
        """Do not import `__init__.py`."""


def pytest_collect_directory(path: Path, parent: pytest.Collector) -> Folder:
    return Folder.from_parent(parent, path=path)


def pytest_collection() -> None:
    """Disable the GC during collection, which creates many objects and frees few."""
    gc.disable()


def pytest_collection_finish() -> None:
    """Freeze the collected tests and their imports, so that a full GC pass over them cannot stall a test."""
    gc.collect()
    gc.freeze()
    gc.enable()


@pytest.fixture(scope="module")
def authority(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    """A certificate authority that a module's tests share."""
    return Authority.make(tmp_path_factory.mktemp("certificates") / "ca")


@pytest.fixture(autouse=True)
def _next_test_finds_the_process_as_it_was() -> Iterator[None]:
    yield from _restoring_process_state()


@pytest.fixture(autouse=True, scope="module")
def _next_module_finds_the_process_as_it_was() -> Iterator[None]:
    """Undo the changes of module-scoped fixtures, which are set up before the first test's snapshot."""
    yield from _restoring_process_state()


def _restoring_process_state() -> Iterator[None]:
    """Yield once, and then restore the signal mask and handlers, logging and the working directory."""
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
    if queue := sys.modules.get("pycluster.client.patterns.drivers.deletion_queue"):
        queue.DELETIONS.reset()  # a later server may have the same port
