"""Detects DNS rebinding, where a site points its own name at this address to read pages through its visitors'
browsers.
"""

import ipaddress
import re
import socket
from collections.abc import Iterable

from pycluster.supervisor.configuration.cluster_config import ClusterConfig


def own_hostnames(config: ClusterConfig) -> list[str]:
    """Return the names by which this host is known."""
    return [socket.gethostname(), config.public_host, config.console_bind, *config.certificate_names]


def is_allowed_host_header(host: str, own_names: Iterable[str] = ()) -> bool:
    """True if a `Host` header is an IP address, `localhost` or one of `own_names`."""
    name = host if host.endswith("]") else re.sub(r":\d*$", "", host)
    if name and name.lower() in ("localhost", *map(str.lower, own_names)):
        return True
    try:
        ipaddress.ip_address(name.strip("[]"))
    except ValueError:
        return False
    return True
