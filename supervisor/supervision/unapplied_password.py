"""Reports a password that `up` was started with until the cluster-wide default user has that password."""

import logging
from pathlib import Path

from pycluster.cluster.messages.settings import SettingsUpdate, WatchSettings
from pycluster.supervisor.connections.bus_watchdog import BusUnresponsiveError, query_bus
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.settings.users import accepts_password

log = logging.getLogger(__name__)

BUS_TIMEOUT_S = 10.0


class UnappliedPassword:
    """The new password that a start could not apply, or None."""

    def __init__(self, password: str | None, bus_socket: Path) -> None:
        self._password = password
        self._bus_socket = bus_socket

    def problem(self, config: ClusterConfig) -> str:
        """Describe the mismatch. Empty once any `config` has had the password."""
        if self._password is None or accepts_password(config.settings, self._password):
            self._password = None
            return ""
        return "the password that this host was started with is not in effect: the cluster-wide one differs"

    async def check_at_bus(self, config: ClusterConfig) -> None:
        """Compare with the bus's settings, which may include a change that this host missed while down."""
        if self._password is None:
            return
        request = WatchSettings(request_id=0)
        try:
            update = await query_bus(self._bus_socket, request, SettingsUpdate, timeout_s=BUS_TIMEOUT_S)
        except BusUnresponsiveError as exc:
            log.warning("cannot compare the given password with the cluster-wide one: %s", exc)
            return
        if problem := self.problem(config.with_cluster_wide_settings(update.settings)):
            log.error("%s", problem)
