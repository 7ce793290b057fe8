"""The options for the startup output of `up`."""

from collections.abc import Mapping

import attrs


@attrs.frozen(kw_only=True)
class DisplayOptions:
    """The details that `up` displays to the user.

    Attributes:
        started_ms: When the command started (monotonic clock), for reporting the startup time.
        status_command: The command that shows the cluster's status.
        stop_command: The command that stops the cluster.
        cli_command: The command that opens a prompt for Redis commands.
        console: The URL of the web console; empty if it is disabled.
        needs_password: Whether clients need a password.
        tls_files: The files that clients need for TLS (`client_files`); None without TLS.
        metrics_port: The port of `/metrics`; 0 if it is disabled.
        maxclients: The number of clients that each node should accept; 0 skips the check.
        origin: Whether the cluster was created or loaded, and where; empty to omit the line.
        is_foreground: Whether `up` stays in the foreground once all nodes serve. Otherwise later output is
            dropped, because it would go to the log, which already contains the same information.
    """

    started_ms: int
    status_command: str
    stop_command: str
    cli_command: str = "pycluster cli"
    console: str = ""
    needs_password: bool = False
    tls_files: Mapping[str, str] | None = None
    metrics_port: int = 0
    maxclients: int = 0
    origin: str = ""
    is_foreground: bool
