"""The bus configuration, which the supervisor passes to the bus process."""

from collections.abc import Iterable, Mapping
from pathlib import Path

import attrs
from attrs.validators import in_, instance_of

from pycluster.cluster.view import NODE_COUNT_MAX, is_counter, is_hex_id, is_host, is_port
from pycluster.runtime.reporting.logs import LOG_FORMATS, LogFormat
from pycluster.runtime.setting_scopes import HOST_LINK_SETTINGS

NODE_TIMEOUT_MS = 2_000
NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN = 1_000
"""Equal to the lease duration. A shorter timeout would not speed up failover, but would repeatedly cause
needless failovers when a busy host is briefly silent.
"""


def _to_name_tuple(names: Iterable[str]) -> tuple[str, ...]:
    return tuple(names)


@attrs.frozen(kw_only=True)
class BusSpec:
    """Everything that a bus needs to run.

    Args:
        cluster_id: Forty hexadecimal digits. A state file from another cluster is rejected.
        directory: The cluster directory, containing ``bus.sock``, ``bus.state`` and ``bus.pid``.
        node_timeout_ms: Silence after which a node is marked PFAIL or a host is considered lost. With a
            ``bus_port``, it is raised to at least ``NODE_TIMEOUT_BETWEEN_HOSTS_MS_MIN``.
        ack_replicas: The number of replicas that must acknowledge a write before the reply; 0 in eventual
            mode.
        files_first: Whether every write is fsynced before the reply.
        copies_kept: The number of replicas that a shard retains when one of its replicas migrates to a shard
            that has no replicas.
        log_format: ``text`` or ``json``.
        log_file: The file for stdout and stderr. None leaves them unchanged.
        plain_sockets: File descriptors of all plain and memcached listening sockets, which the bus keeps
            open.
        memcached_ports: Maps each memcached port to its plain port and database.
        bus_port: The port on which other hosts' buses connect; 0 for a single-host cluster.
        bus_bind: The addresses on which the bus port listens, in the format of ``--bind``.
        bus_host: The address at which other hosts reach this one.
        secret: The secret with which the buses authenticate each other.
        tls: The Redis-style TLS settings by name (see ``HostTls``).
        certificate_names: The names in this host's auto-generated certificate, which the bus renews. Empty if
            the host does not generate one.
        node_secret: The secret with which nodes authenticate each other.
        has_supervisor: Whether a supervisor monitors and replaces this process.
        zone: The host's availability zone; empty if it has no label.
    """

    cluster_id: str = attrs.field(validator=is_hex_id)
    directory: Path = attrs.field(validator=instance_of(Path))
    node_timeout_ms: int = attrs.field(default=NODE_TIMEOUT_MS, validator=is_counter)
    ack_replicas: int = attrs.field(default=0, validator=is_counter)
    files_first: bool = False
    copies_kept: int = attrs.field(default=1, validator=is_counter)
    log_format: LogFormat = attrs.field(default="text", validator=in_(LOG_FORMATS))
    log_file: Path | None = None
    plain_sockets: tuple[int, ...] = ()
    memcached_ports: Mapping[int, tuple[int, int]] = attrs.field(factory=dict, converter=dict)
    bus_port: int = attrs.field(default=0, validator=is_port)
    bus_bind: str = attrs.field(default="", validator=instance_of(str))
    bus_host: str = attrs.field(default="", validator=is_host)
    secret: str = attrs.field(default="", validator=instance_of(str), repr=False)
    tls: Mapping[str, str] = attrs.field(factory=dict, repr=False)
    certificate_names: tuple[str, ...] = attrs.field(default=(), converter=_to_name_tuple)
    node_secret: str = attrs.field(default="", validator=instance_of(str), repr=False)
    has_supervisor: bool = True
    zone: str = attrs.field(default="", validator=instance_of(str))


def spec_fields_from_settings(settings: Mapping[str, str]) -> dict[str, int | bool]:
    """Return the :class:`BusSpec` fields that are derived from the node settings.

    Args:
        settings: Redis-style names and values, already validated by the engine.
    """
    is_acknowledged = settings.get("consistency") == "acknowledged"
    copies_kept = int(settings.get("cluster-migration-barrier", 1))
    if settings.get("cluster-allow-replica-migration") == "no":
        copies_kept = NODE_COUNT_MAX
    return {
        # Omit the default value. A bus that is started without this field uses the same default.
        **({"copies_kept": copies_kept} if copies_kept != 1 else {}),
        "node_timeout_ms": int(settings.get("cluster-node-timeout", NODE_TIMEOUT_MS)),
        "ack_replicas": int(settings.get("ack-replicas", 1)) if is_acknowledged else 0,
        "files_first": settings.get("appendonly") == "yes" and settings.get("appendfsync") == "always",
    }


def tls_settings_of(settings: Mapping[str, str]) -> dict[str, str]:
    """Return the node settings that configure TLS between hosts, or an empty dict if there is no
    certificate.
    """
    given = {name: settings[name] for name in HOST_LINK_SETTINGS if settings.get(name)}
    return given if "tls-cert-file" in given else {}
