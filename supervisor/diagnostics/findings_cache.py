"""Shares one diagnosis among the requests for `/metrics`, `/ready` and the console."""

import logging
from collections.abc import Callable

import trio

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.supervisor.diagnostics.diagnosis import diagnose
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.host import HostState

log = logging.getLogger(__name__)

REFRESH_INTERVAL_S = 5.0
WAIT_TIMEOUT_S = 0.8


class FindingsCache:
    """Runs the diagnosis on demand, in the background, because a hung process delays it by seconds."""

    def __init__(self) -> None:
        self._findings: list[Finding] = []
        self._requested, self._refreshed = trio.Event(), trio.Event()

    async def run(self, get_host: Callable[[], HostState]) -> None:
        """Refresh the findings after each request, until cancelled."""
        while True:
            await self._requested.wait()
            try:
                self._findings = await trio.to_thread.run_sync(diagnose, get_host(), abandon_on_cancel=True)
            except (SupervisorError, OSError, *PARSE_ERRORS) as exc:
                log.warning("cannot check the cluster: %r", exc)
                self._findings = [
                    Finding("unchecked", "this host", "its checks fail", Remedy("run `doctor`"))
                ]
            self._refreshed.set()
            await trio.sleep(REFRESH_INTERVAL_S)
            self._requested, self._refreshed = trio.Event(), trio.Event()

    async def problems(self) -> list[Finding]:
        """Return the findings without the notes; those of the previous run if the current run is slow."""
        self._requested.set()
        with trio.move_on_after(WAIT_TIMEOUT_S):
            await self._refreshed.wait()
        return [each for each in self._findings if not each.is_note]
