"""The user who watches a supervisor come up, and the commands to show."""

from collections.abc import Mapping

import attrs


@attrs.frozen(kw_only=True)
class Audience:
    """The user's side of `up`.

    Attributes:
        started_ms: When the user asked (monotonic clock), for the time that the start took.
        look: The command that shows the state of the cluster.
        stop: The command that stops it.
        console: The address of the web page that shows it; empty if there is none.
        needs_password: Whether clients need a password.
        tls_files: The files that clients need for TLS (``client_files``); None if they do not use it.
        metrics_port: Where this host serves /metrics; 0: nowhere.
        maxclients: How many clients each node should accept; 0 if that does not matter.
        origin: Whether the cluster was created or loaded, and where; empty to omit the line.
        stays: The user keeps watching once all nodes serve. Otherwise the output goes to the log, which has
            all
            of it already.
    """

    started_ms: int
    look: str
    stop: str
    console: str = ""
    needs_password: bool = False
    tls_files: Mapping[str, str] | None = None
    metrics_port: int = 0
    maxclients: int = 0
    origin: str = ""
    stays: bool
