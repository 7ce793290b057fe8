"""The specification of a node, which the supervisor hands to its process."""

from collections.abc import Mapping
from pathlib import Path

import attrs
from attrs.validators import ge, in_, instance_of, optional

from pycluster.cluster.view import is_hex_id, is_host, is_port
from pycluster.runtime.logs import LOG_FORMATS, LogFormat

STATUS_UNSAVED = 74
"""Exit status of a node that could not save its data before it ended (EX_IOERR of sysexits.h)."""


@attrs.frozen(kw_only=True)
class NodeSpec:
    """All that a member of a cluster needs to run.

    Args:
        node_id: Forty hexadecimal digits, the same for every run.
        run_id: Forty hexadecimal digits, new for every start of the process.
        name: The node's name in logs.
        host: The node's address for clients; a wildcard means the one that a client has connected to.
        bind: Addresses to listen on, as ``--bind`` gives them; by default ``host``.
        port: Port for clients, above 0.
        directory: The node's folder, which exists.
        bus_socket: The bus's Unix socket.
        settings: Redis's option names and values, for the engine.
        user_versions: Those of the users in ``settings`` that all hosts have, by their names in the charter.
        secret: The cluster's, by which its processes let each other in; empty: they use the users' passwords.
        cpu: The core that the supervisor has pinned the process to; None if it has not.
        log_format: ``text`` or ``json``.
        log_file: Where standard output and error go; None: where they went before.
        plain_port: The plain port in front of the node's shard; 0 in a node with slots.
        memcached_ports: Further ones in front of it, whose clients speak memcached's protocol, each with the
            database that it leads to; it may be the plain port itself.
        plain_sockets: Descriptors of the sockets that listen at all of these already.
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
    user_versions: Mapping[str, int] = attrs.field(factory=dict)
    secret: str = attrs.field(default="", validator=instance_of(str), repr=False)
    cpu: int | None = attrs.field(default=None, validator=optional(ge(0)))
    log_format: LogFormat = attrs.field(default="text", validator=in_(LOG_FORMATS))
    log_file: Path | None = None
    plain_port: int = attrs.field(default=0, validator=is_port)
    memcached_ports: Mapping[int, int] = attrs.field(factory=dict, converter=dict)
    plain_sockets: tuple[int, ...] = ()
