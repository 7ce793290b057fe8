"""Runs scheduled backups one at a time and prunes old ones."""

import logging
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractContextManager, ExitStack, asynccontextmanager
from functools import partial
from pathlib import Path

import trio

from pycluster.runtime import clock
from pycluster.runtime.backoff import backoff_delay
from pycluster.runtime.parsing.text import split_lines
from pycluster.supervisor.duties.backup_folders import (
    LockedDirectory,
    is_owned_directory,
    lock_series,
    rename,
)
from pycluster.supervisor.duties.backup_schedule import PARTIAL_SUFFIX, Schedule, backup_name, list_backups
from pycluster.supervisor.duties.backup_series import backup_series
from pycluster.supervisor.errors import InputError

log = logging.getLogger(__name__)

RETRY_INITIAL_S = 10
"""Delay before the first retry. A backup can fail because a host is removed or fails while it runs."""
RETRY_FACTOR = 4
RETRY_MAX_S = 600
"""Longest delay before a failed backup is retried, unless the backup interval is shorter."""
CHECK_INTERVAL_S_MAX = 60
"""Longest single sleep, because the wall clock can be changed and the machine can be suspended."""
UNLOCK_TIMEOUT_S = 2
"""How long to wait for the release of the folder's lock, which then continues in the background."""


BackupFunction = Callable[[Path], Awaitable[str]]
"""Writes a backup to a folder. Returns an error message, or an empty string on success."""


class BackupScheduler:
    """Runs the scheduled backups of one cluster.

    The next due time is derived from the existing backups, so a backup that was missed while no supervisor
    was running is taken at the next start. Hosts that share a folder take turns through a lock file in it.

    Args:
        directory: The cluster directory.
        cluster_id: Returns the current cluster id, which changes when this host joins another cluster.
        take_backup: Writes one backup.
    """

    def __init__(
        self, directory: Path, cluster_id: Callable[[], str], take_backup: BackupFunction | None = None
    ) -> None:
        self._directory = directory
        self._cluster_id = cluster_id
        self._take_backup = take_backup or self._run_backup_command
        self._changed = trio.Event()
        self._store_lock = trio.Lock()
        self._retry_now = False

    async def set_schedule(self, schedule: Schedule) -> None:
        """Store a new schedule, and retry a failed backup immediately. Raises `OSError`."""
        async with self._store_lock:
            await trio.to_thread.run_sync(schedule.store, self._directory)
        self._retry_now = True
        self._changed.set()

    async def run(self) -> None:
        """Take backups when they are due, until cancelled."""
        while True:
            self._changed = trio.Event()
            delay_s: float = CHECK_INTERVAL_S_MAX
            try:
                delay_s = await self._run_if_due()
            except (InputError, OSError) as exc:
                log.error("cannot run scheduled backups: %s", exc)
            with trio.move_on_after(min(delay_s, CHECK_INTERVAL_S_MAX)):
                await self._changed.wait()

    async def _run_if_due(self) -> float:
        """Take a backup if one is due. Return the seconds until the next check."""
        schedule = Schedule.load(self._directory)
        if not schedule.folder:
            return CHECK_INTERVAL_S_MAX
        series = backup_series(self._directory, self._cluster_id())
        retry_now, self._retry_now = self._retry_now, False
        seconds_until_due = partial(_seconds_until_due, schedule, series, retry_now=retry_now)
        try:
            if (delay_s := await _in_thread(seconds_until_due)) > 0:
                return delay_s
            async with _hold_in_thread(lock_series(Path(schedule.folder), series)):
                # The previous lock holder may have just taken this backup.
                if await _in_thread(seconds_until_due) > 0:
                    return 0
                problem = await self._back_up_and_rotate(Path(schedule.folder), series)
        except BlockingIOError:
            # A backup is in progress: it was started by another host, or by a supervisor that has since died.
            return min(schedule.every_s / 2, CHECK_INTERVAL_S_MAX)
        except OSError as exc:
            await self._record_failure(
                f"cannot use the backup folder {schedule.folder}: {exc.strerror or exc}"
            )
            return CHECK_INTERVAL_S_MAX
        if problem:
            await self._record_failure(problem)
        return 0

    async def _record_failure(self, problem: str) -> None:
        log.error("backup failed: %s", problem)
        async with self._store_lock:
            schedule = Schedule.load(self._directory).with_failure(problem)
            await trio.to_thread.run_sync(schedule.store, self._directory)

    async def _back_up_and_rotate(self, folder: Path, series: str) -> str:
        """Take a backup, and delete the oldest ones. Return an error message, or an empty string."""
        await _in_thread(partial(_remove_partial_backups, folder, series))
        destination = folder / backup_name(series, clock.unix_ms())
        if problem := await self._take_backup(destination):
            return problem
        log.info("backup %s is complete", destination)
        # Reload the retention count: a host that has just rejoined may have received a higher one.
        keep = Schedule.load(self._directory).keep
        await _in_thread(partial(_remove_old_backups, folder, series, keep))
        return ""

    async def _run_backup_command(self, destination: Path) -> str:
        """Run `pycluster backup` in a subprocess, which exits cleanly when it is signalled."""
        args = (sys.executable, "-m", "pycluster.supervisor", "backup", str(destination))
        result = await trio.run_process(
            [*args, "--dir", str(self._directory)],
            stdin=subprocess.DEVNULL,
            capture_stdout=True,
            capture_stderr=True,
            check=False,
        )
        if not result.returncode:
            return ""
        lines = split_lines(result.stderr.decode("utf-8", "replace").strip())
        return (
            lines[-1].removeprefix("pycluster: ")
            if lines
            else f"the backup process exited with status {result.returncode}"
        )


async def _in_thread[T](function: Callable[[], T]) -> T:
    """Access the backup folder in a thread, because an NFS server may not respond for any length of time."""
    return await trio.to_thread.run_sync(function, abandon_on_cancel=True)


@asynccontextmanager
async def _hold_in_thread(lock: AbstractContextManager[None]) -> AsyncIterator[None]:
    stack = ExitStack()
    await _in_thread(lambda: stack.enter_context(lock))
    try:
        yield
    finally:
        with trio.move_on_after(UNLOCK_TIMEOUT_S, shield=True):
            await _in_thread(stack.close)


def _seconds_until_due(schedule: Schedule, series: str, *, retry_now: bool) -> float:
    newest_ms = max(_own_backups(Path(schedule.folder), series).values(), default=0)
    due_ms = newest_ms + schedule.every_s * 1_000
    failures = schedule.failures_since(newest_ms)
    if failures and not retry_now:
        limit_s = min(schedule.every_s, RETRY_MAX_S)
        retry_s = backoff_delay(RETRY_INITIAL_S, limit_s, len(failures) - 1, RETRY_FACTOR)
        due_ms = max(due_ms, failures[-1].unix_ms + retry_s * 1_000)
    return (due_ms - clock.unix_ms()) / 1_000


def _remove_partial_backups(folder: Path, series: str) -> None:
    """Remove partially written or partially deleted backups. Raises `BlockingIOError` if one is locked."""
    for path in folder.glob(f"{series}-*{PARTIAL_SUFFIX}"):
        _remove(path)


def _remove_old_backups(folder: Path, series: str, keep: int) -> None:
    """Remove all but the newest `keep` backups."""
    for path in list(_own_backups(folder, series))[:-keep]:
        # Rename first, so that a folder with a backup's name is always complete.
        _remove(path, rename_to=path.with_name(path.name + PARTIAL_SUFFIX))


def _remove(path: Path, *, rename_to: Path | None = None) -> None:
    """Remove a backup folder, or log why it remains. Raises `BlockingIOError` if it is locked."""
    try:
        if rename_to is not None:
            rename(path, rename_to)
        with LockedDirectory(rename_to or path) as backup:
            backup.remove()
    except BlockingIOError:
        raise
    except OSError as exc:
        # It may belong to another user, or a restore may have its files open. New backups continue.
        log.warning("skipped while pruning backups: %s", exc)


def _own_backups(folder: Path, series: str) -> dict[Path, int]:
    """Like `list_backups`, but omits entries of other users. Such entries must not postpone or displace a
    backup.
    """
    return {
        path: unix_ms for path, unix_ms in list_backups(folder, series).items() if is_owned_directory(path)
    }
