"""Shares one diagnosis among requests for `/metrics`, `/ready` and the console, or among `top`'s polls."""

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
CURRENT_S = 20.0
"""Older findings are no evidence of health. This exceeds the interval plus the timeouts of a diagnosis."""


class FindingsCache:
    """Runs the diagnosis on demand, in the background, because a hung process delays it by seconds."""

    def __init__(self) -> None:
        self._findings: list[Finding] = []
        self._refreshed_s = float("-inf")
        self._requested, self._refreshed = trio.Event(), trio.Event()

    async def run(self, get_host: Callable[[], HostState]) -> None:
        """Refresh the findings after each request, until cancelled."""
        while True:
            await self._requested.wait()
            remedy = Remedy("check the cluster's directory")
            try:
                host = get_host()
                remedy = Remedy("show the error", host.format_cmd("doctor"))
                self._findings = await trio.to_thread.run_sync(diagnose, host, abandon_on_cancel=True)
            except (SupervisorError, OSError, *PARSE_ERRORS) as exc:
                log.warning("cannot check the cluster: %r", exc)
                self._findings = [Finding("unchecked", "this host", "its checks fail", remedy, is_fault=True)]
            self._refreshed_s = trio.current_time()
            self._refreshed.set()
            await trio.sleep(REFRESH_INTERVAL_S)
            self._requested, self._refreshed = trio.Event(), trio.Event()

    @property
    def is_current(self) -> bool:
        """Whether a diagnosis has finished recently. None runs while nothing requests the findings."""
        return trio.current_time() - self._refreshed_s < CURRENT_S

    async def problems(self, timeout_s: float = WAIT_TIMEOUT_S) -> list[Finding]:
        """Return the findings without the notes; those of the previous run if the current run is slow."""
        self._requested.set()
        with trio.move_on_after(timeout_s):
            await self._refreshed.wait()
        return [each for each in self._findings if not each.is_note]
