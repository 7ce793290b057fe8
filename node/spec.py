"""The node configuration, which the supervisor passes to the node process."""

from collections.abc import Mapping
from pathlib import Path

import attrs
from attrs.validators import ge, in_, instance_of, optional

from pycluster.cluster.view import is_hex_id, is_host, is_port
from pycluster.runtime.reporting.logs import LOG_FORMATS, LogFormat

STATUS_UNSAVED = 74
"""Exit status of a node that could not save its data at shutdown (EX_IOERR in sysexits.h)."""


@attrs.frozen(kw_only=True)
class NodeSpec:
    """Everything that a cluster node needs to run.

    Args:
        node_id: Forty hexadecimal digits, stable across restarts.
        run_id: Forty hexadecimal digits, new for every start of the process.
        name: The node's name in logs.
        host: The address advertised to clients. A wildcard means the address that the client connected to.
        bind: The addresses to listen on, in the format of ``--bind``. Defaults to ``host``.
        port: The client port, greater than 0.
        directory: The node's directory, which must exist.
        bus_socket: The bus's Unix socket.
        settings: Redis-style setting names and values for the engine.
        settings_version: The version of the cluster-wide settings in ``settings``, or an earlier one.
        user_versions: The settings version of each user in ``settings``, by its name in the cluster map.
        secret: The secret with which the cluster's processes authenticate each other. If empty, they use the
            users' passwords.
        cpu: The core to which the supervisor has pinned the process, or None.
        log_format: ``text`` or ``json``.
        log_file: The file for stdout and stderr. None leaves them unchanged.
        plain_port: The shard's plain (non-cluster) port; 0 for a node with slots.
        memcached_ports: Maps each of the shard's memcached ports to its database. May include the plain port
            itself.
        plain_sockets: File descriptors of the sockets that are already listening on all of these ports.
    """

    node_id: str = attrs.field(validator=is_hex_id)
    run_id: str = attrs.field(validator=is_hex_id)
    name: str = attrs.field(validator=instance_of(str))
    host: str = attrs.field(validator=is_host)
    bind: str = attrs.Factory(lambda self: self.host, takes_self=True)
    port: int = attrs.field(validator=[is_port, ge(1)])
    directory: Path = attrs.field(validator=instance_of(Path))
    bus_socket: Path = attrs.field(validator=instance_of(Path))
    settings: Mapping[str, str] = attrs.field(factory=dict)
    settings_version: int = 0
    user_versions: Mapping[str, int] = attrs.field(factory=dict)
    secret: str = attrs.field(default="", validator=instance_of(str), repr=False)
    cpu: int | None = attrs.field(default=None, validator=optional(ge(0)))
    log_format: LogFormat = attrs.field(default="text", validator=in_(LOG_FORMATS))
    log_file: Path | None = None
    plain_port: int = attrs.field(default=0, validator=is_port)
    memcached_ports: Mapping[int, int] = attrs.field(factory=dict, converter=dict)
    plain_sockets: tuple[int, ...] = ()
