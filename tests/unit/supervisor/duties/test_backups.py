"""Scheduled backups: timing, retention and failure reporting."""

import errno
import fcntl
import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio
from support.shares import SHARES
from trio.testing import MockClock, wait_all_tasks_blocked

from pycluster.runtime import clock
from pycluster.supervisor.diagnostics.event_watcher import EventWatcher
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.duties.backup_retention import keep_newest_backup
from pycluster.supervisor.duties.backup_schedule import Schedule, backup_name, last_backup_error, list_backups
from pycluster.supervisor.duties.backup_scheduler import BackupScheduler
from pycluster.supervisor.duties.backup_series import backup_series, other_series_warnings, record_directory
from pycluster.supervisor.errors import InputError
from pycluster.transfer.backup.manifest import BackupError, Manifest
from pycluster.transfer.backup.writer import DirectoryWriter

CLUSTER = "0123456789" * 4
SERIES = CLUSTER[:8]
NOW_MS = 1_800_000_000_000


async def run_inline(function: Callable[..., Any], *arguments: Any, **_options: Any) -> Any:
    return function(*arguments)


class BackupHarness:
    """A cluster directory and its backup folder, with the wall clock driven by trio's clock."""

    def __init__(self, path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.directory, self.folder = path / "cluster", path / "backups"
        self.directory.mkdir()
        record_directory(self.directory, is_original=True)
        self.problem = ""
        self.attempts_s: list[int] = []
        monkeypatch.setattr(clock, "unix_ms", lambda: NOW_MS + round(1_000 * trio.current_time()))
        # Run inline, because the mock clock would jump while a worker thread runs.
        monkeypatch.setattr(trio.to_thread, "run_sync", run_inline)

    async def take_backup(self, path: Path) -> str:
        self.attempts_s.append(round(trio.current_time()))
        if not self.problem:
            await run_inline(path.mkdir, 0o700, True)
        return self.problem

    async def run(self, seconds: float) -> None:
        """Run the backup scheduler for `seconds`."""
        scheduler = BackupScheduler(self.directory, lambda: CLUSTER, self.take_backup)
        with trio.move_on_after(seconds):
            await scheduler.run()

    @property
    def names(self) -> list[str]:
        return sorted(path.name for path in self.folder.iterdir())


@pytest.fixture
def harness(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> BackupHarness:
    harness = BackupHarness(tmp_path, monkeypatch)
    schedule = Schedule().with_options(folder=str(harness.folder), every="1h", keep=2)
    schedule.store(harness.directory)
    return harness


@pytest.fixture
def autojump_clock() -> MockClock:
    return MockClock(autojump_threshold=0.01)


async def test_backups_start_immediately_and_only_the_newest_are_retained(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    await harness.run(3.5 * 3_600)
    assert [at_s // 60 for at_s in harness.attempts_s] == [0, 60, 120, 180]
    assert harness.names == [backup_name(SERIES, NOW_MS + 1_000 * at_s) for at_s in harness.attempts_s[-2:]]


async def test_copied_directory_and_its_original_rotate_only_their_own_backups(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    await harness.run(3_700)
    original, of_original = harness.directory, {*harness.names}
    harness.directory = shutil.copytree(original, original.with_name("copy"))
    record_directory(harness.directory, is_original=True)
    await harness.run(7_300)
    of_copy = {*harness.names} - of_original
    assert (len(of_copy), len(harness.names)) == (2, 4)
    [warning] = other_series_warnings(str(harness.folder), backup_series(harness.directory, CLUSTER))
    assert f"{harness.folder}/{SERIES}-* are not rotated" in warning
    harness.directory = original
    await harness.run(3_700)
    assert {*harness.names} & (of_copy | of_original) == of_copy


async def test_backup_from_before_a_recovery_outlives_rotation(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    assert keep_newest_backup(harness.directory, CLUSTER) is None
    await harness.run(3_700)
    newest = harness.names[-1]
    assert keep_newest_backup(harness.directory, CLUSTER) == harness.folder / f"{newest}-before-recover"
    await harness.run(4 * 3_600)
    assert (harness.names[0], len(harness.names)) == (f"{newest}-before-recover", 3)


async def test_missed_backup_runs_once_after_a_supervisor_restart(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    await harness.run(60)
    await trio.sleep(5 * 3_600)
    await harness.run(60)
    assert len(harness.attempts_s) == 2
    await harness.run(60)
    assert len(harness.attempts_s) == 2


async def test_failure_is_reported_until_a_backup_succeeds(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    harness.problem = "the disk is full"
    await harness.run(1_500)
    assert harness.attempts_s == [0, 10, 50, 210, 810, 1_410]
    assert last_backup_error(harness.directory, CLUSTER).endswith("backup failed: the disk is full")
    watcher = EventWatcher(ClusterDirectory(harness.directory))
    assert [str(each) for each in await watcher.poll()] == ["backup failed: the disk is full"] * 6
    assert await watcher.poll() == []
    harness.problem = ""
    scheduler = BackupScheduler(harness.directory, lambda: CLUSTER, harness.take_backup)
    await scheduler.set_schedule(Schedule.load(harness.directory))
    with trio.move_on_after(60):
        await scheduler.run()
    assert last_backup_error(harness.directory, CLUSTER) == ""
    assert len(Schedule.load(harness.directory).failures) == 6


async def test_retry_delay_is_reset_by_a_successful_backup(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    for problem, seconds in (("a host was removed", 100), ("", 200), ("a host has failed", 3_530)):
        harness.problem = problem
        await harness.run(seconds)
    assert harness.attempts_s == [0, 10, 50, 210, 3_810, 3_820]


async def test_retention_ignores_other_clusters_and_unrelated_files(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    harness.folder.mkdir()
    others = [backup_name("f" * 8, 1), "notes", f"{CLUSTER[:8]}-before the update Z"]
    for name in (
        *others,
        backup_name(SERIES, 1),
        backup_name(SERIES, 2_000),
        backup_name(SERIES, 3_000) + ".partial",
    ):
        (harness.folder / name).mkdir()
    await harness.run(60)
    assert set(harness.names) == {*others, backup_name(SERIES, 2_000), backup_name(SERIES, NOW_MS)}


@pytest.mark.parametrize("is_symlink", [False, True])
async def test_foreign_folders_are_not_removed_and_do_not_count_as_backups(
    harness: BackupHarness, autojump_clock: MockClock, *, is_symlink: bool
) -> None:
    if not is_symlink and os.geteuid():
        pytest.skip("only root can chown a folder to another user")
    harness.folder.mkdir()
    names = [
        backup_name(SERIES, 1),
        backup_name(SERIES, 2_000) + ".partial",
        backup_name(SERIES, NOW_MS - 1_000),
    ]
    for name in names:
        foreign = (harness.directory if is_symlink else harness.folder) / name
        foreign.mkdir()
        (foreign / "dump.rdb").touch()
        if is_symlink:
            (harness.folder / name).symlink_to(foreign)
        else:
            os.chown(foreign, 12345, 12345)
    await harness.run(60)
    assert harness.names == [*names, backup_name(SERIES, NOW_MS)]
    assert all((harness.folder / name / "dump.rdb").exists() for name in names)


async def test_future_dated_backup_does_not_delay_next_backup(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    for number in (1, 2):
        (harness.folder / backup_name(SERIES, NOW_MS + number * 10**10)).mkdir(parents=True)
    await harness.run(1.5 * 3_600)
    assert [at_s // 60 for at_s in harness.attempts_s] == [0, 60]
    assert harness.names == [backup_name(SERIES, NOW_MS + 1_000 * at_s) for at_s in harness.attempts_s]


async def test_schedule_change_applies_immediately(harness: BackupHarness, autojump_clock: MockClock) -> None:
    scheduler = BackupScheduler(harness.directory, lambda: CLUSTER, harness.take_backup)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(scheduler.run)
        await wait_all_tasks_blocked()
        await trio.sleep(120)
        await scheduler.set_schedule(
            Schedule.load(harness.directory).with_options(folder=None, every="1m", keep=None)
        )
        await trio.sleep(1)
        assert len(harness.attempts_s) == 2
        await scheduler.set_schedule(
            Schedule.load(harness.directory).with_options(folder="", every=None, keep=None)
        )
        await trio.sleep(7_200)
        assert len(harness.attempts_s) == 2
        tasks.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"folder": None, "every": "6h", "keep": None}, "require --backup-dir"),
        ({"folder": "/backups", "every": "soon", "keep": None}, "'soon' is not a duration"),
        ({"folder": "/backups", "every": "5s", "keep": None}, "at least one minute"),
    ],
)
def test_invalid_schedule_options_are_rejected(options: dict[str, Any], message: str) -> None:
    with pytest.raises(InputError, match=message):
        Schedule().with_options(**options)


def test_schedule_is_described_in_one_line() -> None:
    schedule = Schedule().with_options(folder="/backups", every="90m", keep=8)
    assert str(schedule) == "backing up every 90m to /backups, keeping the last 8"
    assert str(Schedule()) == "scheduled backups are disabled"
    assert list_backups(Path("/nowhere"), CLUSTER) == {}


async def test_failure_while_the_clock_was_ahead_does_not_suspend_the_schedule(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(clock, "unix_ms", lambda: 2 * NOW_MS)
        Schedule.load(harness.directory).with_failure("the certificate has expired").store(harness.directory)
    await harness.run(60)
    assert harness.attempts_s == [0]
    assert last_backup_error(harness.directory, CLUSTER) == ""


@pytest.fixture(params=SHARES)
def share(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    request.param(monkeypatch)


@pytest.mark.usefixtures("share")
async def test_hosts_that_share_a_folder_take_each_backup_once(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    directories = [harness.directory.with_name(name) for name in "abc"]

    async def take_backup(path: Path) -> str:
        await trio.sleep(2)  # the process starts
        with DirectoryWriter(path) as writer:
            await trio.sleep(100)
            writer.finish(Manifest(release="", unix_ms=1, source="a test", data=()))
        harness.attempts_s.append(round(trio.current_time()))
        return ""

    with trio.move_on_after(2.5 * 3_600):
        async with trio.open_nursery() as tasks:
            for directory in directories:
                directory.mkdir()
                record_directory(directory, is_original=True)
                Schedule.load(harness.directory).store(directory)
                tasks.start_soon(BackupScheduler(directory, lambda: CLUSTER, take_backup).run)
    assert harness.attempts_s == [102, 3_702, 7_302]
    assert harness.names == [backup_name(SERIES, NOW_MS + hours * 3_600_000) for hours in (1, 2)]
    assert {path.name for path in harness.folder.glob("*/*")} == {"backup.json", "SHA256SUMS"}
    assert [Schedule.load(each).failures for each in directories] == [(), (), ()]


@pytest.mark.usefixtures("share")
async def test_backup_that_another_host_is_writing_is_not_deleted(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    path = harness.folder / backup_name(SERIES, NOW_MS - 5_000)
    with DirectoryWriter(path):
        with pytest.raises(BackupError, match="another backup is being written"):
            DirectoryWriter(path)
        await harness.run(300)
        assert (harness.names, harness.attempts_s) == ([f"{path.name}.partial"], [])
    assert (harness.names, last_backup_error(harness.directory, CLUSTER)) == ([], "")


async def test_newest_backup_of_a_host_whose_clock_is_ahead_is_kept(
    harness: BackupHarness, autojump_clock: MockClock
) -> None:
    newest = backup_name(SERIES, NOW_MS + 30_000)
    for name in (backup_name(SERIES, NOW_MS - 3_600_000), newest):
        (harness.folder / name).mkdir(parents=True)
    await harness.run(3_700)
    assert harness.names == [newest, backup_name(SERIES, NOW_MS + 3_630_000)]


async def test_folder_without_locks_is_reported_as_a_failed_backup(
    harness: BackupHarness, autojump_clock: MockClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_arguments: int) -> None:
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(fcntl, "flock", refuse)
    await harness.run(5)
    assert "does not support locks; enable locking" in last_backup_error(harness.directory, CLUSTER)
