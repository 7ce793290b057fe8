"""The options of `up` about other hosts."""

from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING

import attrs

from pycluster.runtime import clock
from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.secret_settings import SecretFileError, read_secret_text
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError

if TYPE_CHECKING:
    from pycluster.supervisor.plan.joining import Guest

BUS_PORT_ABOVE = 10_000
"""The bus port of a host that joins is this much above the port of its first node, as in Redis."""
SECRET_CHARS_MIN = 16


@attrs.frozen(kw_only=True)
class HostOptions:
    """The options about other hosts; None or empty where they were not given.

    Attributes:
        join: ``HOST:BUSPORT`` of the cluster that this host should join.
        secret: The secret by which the cluster's buses know each other.
        bus_port: The port of this host's bus for other hosts.
        announce_host: The address of this host for other hosts and clients; empty: that of ``--bind``.
        primaries: How many of the nodes of a host that joins are new primaries without slots.
        takes_guests: Nodes that know the password of those here may join them.
    """

    join: str = ""
    secret: str = attrs.field(default="", repr=False)
    bus_port: int | None = None
    announce_host: str | None = None
    primaries: int = 0
    takes_guests: bool = False

    def arrive(
        self, bind_host: str, port: int, settings: Mapping[str, str], *, makes_certificate: bool = False
    ) -> "Guest | None":
        """Ask the cluster that this host should join about itself; None if it should join none.

        ``settings`` are those that were given for this host, which ``makes_certificate`` files of its own.

        Raises:
            InputError: the cluster does not answer, or an option was given that is only for joining.
        """
        if not self.join:
            if self.primaries:
                raise InputError("--primaries is for --join: the primaries of a new cluster have its slots")
            return None
        if not self.secret:
            raise InputError("--join needs --secret-file: the file `secret` in the directory of the cluster")

        from pycluster.supervisor.plan.joining import Guest, Invitation

        bus_port = port + BUS_PORT_ABOVE if self.bus_port is None else self.bus_port
        if not 0 < bus_port <= PORT_MAX:
            raise InputError("a host that joins needs --bus-port")
        return Guest.arrive(
            Invitation.read(self.join, self.secret, settings, makes_certificate=makes_certificate),
            bind_host=bind_host,
            announce_host=self.announce_host or "",
            bus_port=bus_port,
        )

    def applied_to(self, config: ClusterConfig) -> ClusterConfig:
        """The cluster with these options.

        Raises:
            InputError: they do not fit it.
        """
        if self.secret and config.bus_secret not in ("", self.secret):
            raise InputError("--secret-file has another secret than this cluster: it keeps the one it has")
        bus_port = config.bus_port if self.bus_port is None else self.bus_port
        # Hosts that come later have to have the same authority.
        needs_secret = bool(bus_port) or config.makes_certificates
        config = attrs.evolve(
            config,
            bus_port=bus_port,
            bus_secret=config.bus_secret or self.secret or (clock.new_secret() if needs_secret else ""),
            announce_host=config.announce_host if self.announce_host is None else self.announce_host,
        )
        check_port_of_bus(config)
        return config


def check_port_of_bus(config: ClusterConfig) -> None:
    """Raises InputError if other hosts would find a node at the port that they expect the bus at."""
    if config.bus_port in {*(plan.port for plan in config.nodes), *config.shared_ports} - {0}:
        raise InputError(f"port {config.bus_port} is a node's: --bus-port has to be another")


def read_secret(path: Path | None) -> str:
    """Read the secret in a file; empty if no file was given. Raises InputError."""
    if path is None:
        return ""
    try:
        secret = read_secret_text(path).strip()
    except SecretFileError as exc:
        raise InputError(str(exc).replace("cannot read", "cannot read --secret-file", 1)) from exc
    if len(secret) < SECRET_CHARS_MIN or not secret.isprintable():
        raise InputError(
            f"--secret-file {path} has to hold one line of {SECRET_CHARS_MIN} characters or more"
        )
    return secret
