"""Supervises a helper process (relay, metrics, proxy or follower) for as long as it is configured."""

import logging
import signal
from abc import ABC, abstractmethod
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Any

import trio

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.lifecycle.release import VERSION
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import read_record
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.monitoring.connections.hang_detection import watch_process
from pycluster.supervisor.processes.backoff import Backoff
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.process import describe_exit_status, stop_all

log = logging.getLogger(__name__)

UNRESPONSIVE_MS_MIN = 10_000
"""A running process is not killed sooner than this, because a kill disconnects its clients."""


class HelperManager(ABC):
    """Starts, adopts, restarts and stops one helper process.

    Args:
        name: The process's display name.
        directory: The cluster directory.
        record_file: The pid record that the running process keeps locked.
        forker: Starts the process.
    """

    def __init__(self, name: str, directory: ClusterDirectory, record_file: Path, forker: Forker) -> None:
        self._name = name
        self._directory = directory
        self._record_file = record_file
        self._forker = forker
        self._config: ClusterConfig | None = None
        self._changed = trio.Event()
        self._is_stopping = False
        self.identity: ProcessIdentity | None = None
        """The running process, or None."""

    def apply_config(self, config: ClusterConfig) -> None:
        """Apply a new cluster config."""
        self._config = config
        self._changed.set()
        self._changed = trio.Event()

    async def run(self) -> None:
        """Keep the process running until cancelled. Cancellation does not stop the process."""
        backoff = Backoff()
        while not self._is_stopping:
            changed, request = self._changed, self._current_request()
            if not (self.identity and self.identity.is_alive()):
                self.identity = adoption.lock_holder(self._record_file)
            if self.identity and (not request or self._is_outdated(request)):
                self.identity = await self._replace(self.identity, request)
                continue
            if not request:
                await changed.wait()
                continue
            started_ms = clock.monotonic_ms()
            try:
                if self.identity is None:
                    self.identity = await self._forker.fork(request, self._descriptors())
                    log.info("%s started, pid %d", self._name, self.identity.pid)
                if self._is_stopping:
                    # `stop` was called during the fork.
                    await self._terminate(self.identity)
                await self._watch(self.identity, changed)
            except StartError as exc:
                log.error("cannot start the %s: %s", self._name, exc)
            if not changed.is_set():
                delay_ms = backoff.next_delay_ms(served_ms=clock.monotonic_ms() - started_ms)
                with trio.move_on_after(delay_ms / 1000):
                    await changed.wait()

    async def stop(self) -> None:
        """Stop the process and do not restart it."""
        self._is_stopping = True
        if self.identity is not None:
            await self._terminate(self.identity)

    def kill(self) -> None:
        """Kill the process and do not restart it."""
        self._is_stopping = True
        if self.identity is not None:
            self.identity.send_signal(signal.SIGKILL)

    def _current_request(self) -> dict[str, Any] | None:
        return self._fork_request(self._config) if self._config else None

    @abstractmethod
    def _fork_request(self, config: ClusterConfig) -> dict[str, Any] | None:
        """Return the fork request, or None if `config` does not need the process."""

    def _is_outdated(self, request: dict[str, Any]) -> bool:
        """True if the running process must restart, because its startup parameters or its version differ."""
        record = read_record(self._record_file)
        wanted = {**request["fields"], "version": VERSION}
        return any(record.get(key) != wanted[key] for key in wanted)

    async def _replace(
        self, outdated: ProcessIdentity, request: dict[str, Any] | None
    ) -> ProcessIdentity | None:
        """Stop a process that `request` outdates. Return the process that runs afterwards, if any."""
        await self._terminate(outdated)
        return None

    async def _handle_exit(self, status: int | None) -> None:  # noqa: B027
        """React to an exit of the process. `status` is None if it is unknown."""

    def _descriptors(self) -> Sequence[int]:
        """Return the socket descriptors to pass to the process. Raises `StartError` if it cannot run on this
        host.
        """
        return ()

    async def _is_responsive(self, identity: ProcessIdentity) -> bool:
        """Probe the process for the watchdog. By default, only a suspended process counts as hung."""
        return not identity.is_suspended()

    async def _run_watchdog(self, identity: ProcessIdentity) -> None:
        settings = {} if self._config is None else self._config.settings
        timeout_ms = spec_fields_from_settings(settings)["node_timeout_ms"]
        # A suspended helper is resumed first, because it may hold the replies to commands that have run.
        await watch_process(
            self._name,
            identity,
            partial(self._is_responsive, identity),
            suspended_ms_max=timeout_ms,
            unresponsive_ms_max=max(timeout_ms, UNRESPONSIVE_MS_MIN),
            resumes=True,
        )

    async def _terminate(self, identity: ProcessIdentity) -> None:
        await trio.to_thread.run_sync(stop_all, [identity])

    async def _watch(self, identity: ProcessIdentity, changed: trio.Event) -> None:
        """Wait until the process exits or the config changes. Meanwhile, run the watchdog."""
        async with trio.open_nursery() as tasks:

            async def cancel_on_change() -> None:
                await changed.wait()
                tasks.cancel_scope.cancel()

            tasks.start_soon(cancel_on_change)
            tasks.start_soon(self._run_watchdog, identity)
            await identity.wait_for_exit()
            self.identity = None
            status = await self._forker.exit_status(identity.pid)
            await self._handle_exit(status)
            log.log(
                logging.INFO if self._is_stopping else logging.WARNING,
                "%s exited (%s), pid %d",
                self._name,
                describe_exit_status(status),
                identity.pid,
            )
            tasks.cancel_scope.cancel()
