"""The multi-host options of `up`."""

from collections.abc import Mapping
from pathlib import Path

import attrs

from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime.bind import PORT_MAX, is_foreign_ip, main_host
from pycluster.runtime.secret_settings import SecretFileError, read_secret_text
from pycluster.shared_state.join_files import end_probation, read_seed, write_probation, write_seed
from pycluster.supervisor.changes.joining import JoiningHost, JoinTarget
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.errors import InputError, translate_file_errors

BUS_PORT_OFFSET = 10_000
"""Default offset of a joining host's bus port from its first node's port, as in Redis."""
SECRET_LENGTH_MIN = 16


@attrs.frozen(kw_only=True)
class HostOptions:
    """The multi-host options. An omitted option is None or empty.

    Attributes:
        join: `HOST:BUSPORT` of the cluster to join.
        secret: The shared secret that authenticates the cluster's buses.
        bus_port: The port on which this host's bus listens for other hosts.
        announce_host: The address advertised to other hosts and clients. Empty means the `--bind` address.
        primaries: How many of a joining host's nodes become new primaries without slots.
        takes_guests: Allow nodes to join by authenticating with the password of this host's nodes.
        is_separate: The cluster is intended, even if another cluster expects a host at its address.
    """

    join: str = ""
    secret: str = attrs.field(default="", repr=False)
    bus_port: int | None = None
    announce_host: str | None = None
    primaries: int = 0
    takes_guests: bool = False
    is_separate: bool = False

    def contact_cluster(
        self, bind_host: str, port: int, settings: Mapping[str, str], *, makes_certificate: bool = False
    ) -> JoiningHost | None:
        """Contact the cluster given by `--join` and fetch its description. Return None without `--join`.

        `settings` are this host's settings. `makes_certificate` means that this host generates its own TLS
        files.

        Raises:
            InputError: the cluster does not respond, or an option that requires `--join` was given without
                it.
        """
        if not self.join:
            if self.primaries:
                raise InputError(
                    "--primaries requires --join; in a new cluster, all primaries are assigned slots"
                )
            return None
        if not self.secret:
            raise InputError(
                "--join requires --secret-file; use a copy of the file `secret` from the cluster's directory"
            )
        bus_port = port + BUS_PORT_OFFSET if self.bus_port is None else self.bus_port
        if not 0 < bus_port <= PORT_MAX:
            raise InputError("--join requires a valid bus port; set one with --bus-port")
        return JoiningHost.contact(
            JoinTarget.parse(self.join, self.secret, settings, makes_certificate=makes_certificate),
            bind_host=bind_host,
            announce_host=self.announce_host or "",
            bus_port=bus_port,
        )

    def direct_bus(self, path: Path) -> None:
        """Pass `--join` and `--separate-cluster` to the bus of the existing host in the directory `path`.

        Raises:
            SupervisorError: the address is invalid, or the directory cannot be written.
        """
        with translate_file_errors(f"cannot write to {path}"):
            if self.join:
                target = JoinTarget.parse(self.join, "", {})
                # An unchanged start command must also work on a full disk.
                if read_seed(path) != (target.host, target.port):
                    write_seed(path, target.host, target.port)
            if self.is_separate:
                end_probation(path)

    def start_probation(self, path: Path) -> None:
        """Put a new cluster with a bus port on probation. Raises `SupervisorError`."""
        with translate_file_errors(f"cannot write to {path}"):
            if self.bus_port and not self.is_separate:
                write_probation(path)

    def applied_to(self, config: ClusterConfig, supplies: Supplies) -> ClusterConfig:
        """Return `config` with these options applied.

        Raises:
            InputError: the options conflict with the cluster.
        """
        if self.secret and config.bus_secret not in ("", self.secret):
            raise InputError(
                "the secret in --secret-file does not match this cluster's secret, which cannot be changed"
            )
        bus_port = config.bus_port if self.bus_port is None else self.bus_port
        # The certificate authority is derived from the secret, and hosts that join later must share it.
        needs_secret = bool(bus_port) or config.makes_certificates
        config = attrs.evolve(
            config,
            bus_port=bus_port,
            bus_secret=config.bus_secret or self.secret or (supplies.bus_secret if needs_secret else ""),
        )
        check_bus_port_conflict(config)
        if self.announce_host is not None:
            return config.with_announce_host(self.announce_host, is_detected=False)
        if config.is_announce_host_detected:
            return config.with_announce_host(supplies.address, is_detected=bool(supplies.address))
        return config


def retained_address(config: ClusterConfig, bind: str) -> str:
    """Return the address that was detected when the host joined, or "" if the machine lacks it now.

    The other hosts then use this host's `--bind` address, or the source address of its connections. Detecting
    a new address would store the wrong one if the private interface is not up yet.
    """
    is_wildcard = config.is_announce_host_detected and main_host(bind) in WILDCARD_HOSTS
    return config.announce_host if is_wildcard and not is_foreign_ip(config.announce_host) else ""


def check_bus_port_conflict(config: ClusterConfig) -> None:
    """Raise `InputError` if the bus port is also a node port or a client port."""
    if config.bus_port in {*(plan.port for plan in config.nodes), *config.ports} - {0}:
        raise InputError(f"port {config.bus_port} is already assigned to a node; choose another --bus-port")


def read_secret(path: Path | None) -> str:
    """Read the secret from a file, or return an empty string if `path` is None. Raises `InputError`."""
    if path is None:
        return ""
    try:
        secret = read_secret_text(path).strip()
    except SecretFileError as exc:
        raise InputError(f"--secret-file: {exc}") from exc
    if len(secret) < SECRET_LENGTH_MIN or not secret.isprintable():
        raise InputError(
            f"--secret-file {path} must contain one line of at least {SECRET_LENGTH_MIN} characters"
        )
    return secret
