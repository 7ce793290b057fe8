"""Configuration and fixtures shared by all tests."""

import gc
import logging
import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.internal.conjecture import providers
from support.accelerator import implementation  # noqa: F401
from support.ports import use_worker_port_range
from support.sampling import SEED, repeat_command, unsampled
from support.tiers import RUN_ALL, tier_of, tiers_in

# Hypothesis generates the same examples in every run. Deadlines are off because timing depends on the machine
# and its load.
settings.register_profile(
    "any machine",
    deadline=None,
    derandomize=True,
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


TESTS = Path(__file__).parent


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier",
        choices=("1", "2", "both"),
        help="see tests/support/tiers.py (default: both if paths are given, otherwise 1)",
    )


def pytest_configure(config: pytest.Config) -> None:
    if config.option.tier is None:
        config.option.tier = "both" if config.option.file_or_dir else "1"
    config.addinivalue_line(
        "markers",
        "extended(reason): runs only in `scripts/test --all`; the reason names the quicker test of the same "
        "behaviour",
    )
    config.addinivalue_line(
        "markers", "without(*parts, reason): omits `tls`, `password` or `user` from a multi-host test's setup"
    )
    config.addinivalue_line(
        "markers", "sample(cases=N, group=None): only a seeded sample runs without `scripts/test --all`"
    )


def pytest_report_header(config: pytest.Config) -> str:
    return f"tier: {config.option.tier} (--tier selects 1, 2 or both), sample seed: {SEED}"


def pytest_terminal_summary(terminalreporter: "pytest.TerminalReporter") -> None:
    """Print the command that repeats each failed test."""
    reports = [*terminalreporter.stats.get("failed", ()), *terminalreporter.stats.get("error", ())]
    if reports:
        terminalreporter.section("commands that repeat the failures")
    for node_id in sorted({report.nodeid for report in reports}):
        terminalreporter.line(repeat_command(node_id))


class Folder(pytest.Package):
    """A test folder as a scope for fixtures, although it has no `__init__.py`.

    Each worker starts a server with `scope="package"` once, and stops it after the tests of its folder. A
    session-scoped cluster would stay up instead, and its heartbeats cost more than starting it.
    """

    def setup(self) -> None:
        """Do not import `__init__.py`."""


def pytest_collect_directory(path: Path, parent: pytest.Collector) -> Folder:
    return Folder.from_parent(parent, path=path)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Avoid importing the files that have no test in the chosen tier."""
    if (tier := config.getoption("tier")) == "both" or collection_path == TESTS:
        return None
    return None if tier in tiers_in(str(collection_path.relative_to(TESTS))) else True


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect the other tier, and the extended and unsampled tests unless `scripts/test --all` runs.

    A test that the command line names counts as neither extended nor unsampled.
    """
    tier = config.getoption("tier")
    extended = {item for item in items if item.get_closest_marker("extended")}
    extended.update(unsampled(item for item in items if item not in extended))

    def is_selected(item: pytest.Item) -> bool:
        is_named = item.nodeid in config.args or item.nodeid.partition("[")[0] in config.args
        if item in extended and not (RUN_ALL or is_named):
            return False
        return tier == "both" or tier_of(item.nodeid.removeprefix("tests/").partition("[")[0]) == str(tier)

    config.hook.pytest_deselected(items=[item for item in items if not is_selected(item)])
    items[:] = filter(is_selected, items)


def pytest_collection() -> None:
    """Disable the GC during collection, which creates many objects and frees few."""
    gc.disable()


def pytest_collection_finish() -> None:
    """Freeze the collected tests and their imports, so that a full GC pass over them cannot stall a test."""
    gc.collect()
    gc.freeze()
    gc.enable()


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
