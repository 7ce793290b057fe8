"""Supervises the process that serves `/metrics` and the console, if a port is configured for either."""

from typing import Any

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.hints import BIND_DEFAULT
from pycluster.supervisor.processes.fork_requests import fork_request
from pycluster.supervisor.processes.forker import Forker
from pycluster.supervisor.processes.helper import HelperManager


class MetricsManager(HelperManager):
    """Runs the metrics process on the configured ports."""

    def __init__(self, directory: ClusterDirectory, forker: Forker) -> None:
        super().__init__("metrics server", directory, directory.metrics_pid_file, forker)

    def _fork_request(self, config: ClusterConfig) -> dict[str, Any] | None:
        if not (config.metrics_port or config.console_port):
            return None
        parameters = {
            "port": config.metrics_port,
            "bind": config.bind,
            "console_port": config.console_port,
            "console_bind": config.console_bind or BIND_DEFAULT,
            "log_format": config.log_format,
        }
        spec = {"directory": str(self._directory.path), **parameters}
        return fork_request("metrics", self._directory.metrics_log, self._record_file, parameters, spec)
