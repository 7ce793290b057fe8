"""Hints, warnings and suggested command lines that several commands print."""

import os
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT

# Imported for type checking only, so that commands such as `node` do not load the cluster modules.
if TYPE_CHECKING:
    from pycluster.node.proxy.spec import ProxyPort
    from pycluster.supervisor.configuration.cluster_config import ClusterConfig
    from pycluster.supervisor.configuration.port_records import MemcachedPort

DIRECTORY_DEFAULT = "pycluster-data"


BIND_DEFAULT = "127.0.0.1"
_PURPOSE_DESCRIPTIONS = {
    "redis": "one Redis server, for queues and any other program",
    "cache": "all shards, for caches and sessions",
}


def program_name() -> str:
    """Return the program as the user typed it. Entry points pass it, shell-quoted, in `PYCLUSTER_PROGRAM`."""
    return os.environ.get("PYCLUSTER_PROGRAM", "pycluster")


def format_command(command: str, path: Path) -> str:
    """Return the shell command that runs `command` on the cluster in `path` from the current directory."""
    dir_option = (
        "" if path.absolute() == Path(DIRECTORY_DEFAULT).absolute() else f" --dir {shlex.quote(str(path))}"
    )
    return f"{program_name()} {command}{dir_option}"


def format_absolute_command(command: str, path: Path) -> str:
    """Like `format_command`, for a reader whose directory and `PATH` are unknown, as in the console."""
    script = Path(sys.executable).with_name("pycluster")
    program = [str(script)] if script.exists() else [sys.executable, "-m", "pycluster"]
    return f"{shlex.join(program)} {command} --dir {shlex.quote(str(path.absolute()))}"


def plain_port_url(host: str, plain_port: int, *, tls: bool = False) -> str:
    """Return the URL of a plain port, for clients without cluster support."""
    return f"redis{'s' if tls else ''}://{url_host(host)}:{plain_port}/0"


def memcached_address(host: str, memcached_port: MemcachedPort) -> str:
    """Describe the address of a memcached port and, if it shares a plain port's data, the database."""
    detail = (
        ""
        if memcached_port.port == memcached_port.plain_port
        else f" (database {memcached_port.database} of port {memcached_port.plain_port})"
    )
    return f"memcached {url_host(host)}:{memcached_port.port}{detail}"


def proxy_address(host: str, port: ProxyPort, *, tls: bool = False) -> str:
    """Describe the address of a proxy port, its data and its options."""
    address = f"{url_host(host)}:{port.port}"
    data = f"the data of port {port.plain_port}" if port.plain_port else "all shards"
    details = [_PURPOSE_DESCRIPTIONS.get(port.purpose, data)]
    if port.database:
        details.append(f"database {port.database}")
    details += port.options
    prefix = "memcached " if port.is_memcached else f"redis{'s' if tls else ''}://"
    return f"{prefix}{address} ({', '.join(details)})"


def url_host(host: str) -> str:
    """Return the URL host that a local client uses to reach a server bound to `host`."""
    host = {"0.0.0.0": "127.0.0.1", "*": "127.0.0.1", "::": "::1"}.get(host, host)
    return f"[{host}]" if ":" in host else host


def down_warning(config: ClusterConfig) -> str:
    """Return the suffix for any advice to run `down`; empty if `down` saves the data."""
    is_saved = config.has_persistence or config.is_persistence_implicitly_off or not config.nodes
    return "" if is_saved else " (persistence is off, so stopping loses all data that only this host has)"


def save_points_hint(path: Path) -> str:
    """Explain how to enable snapshots in a cluster that was created without save points."""
    return (
        "this cluster was created without save points; enable them with "
        f'`{format_command("up", path)} --save "{SAVE_POINTS_DEFAULT}"`'
    )


def ack_replicas_warnings(config: ClusterConfig, replicas: int) -> list[str]:
    """Warn if acknowledged writes need all of a primary's `replicas`, or more than it has."""
    if config.settings.get("consistency") != "acknowledged":
        return []
    required = int(config.settings.get("ack-replicas", "1"))
    if replicas > required:
        return []
    if replicas < required:
        remedy = "more hosts join" if config.bus_port else "you run `add-node --replica-of PORT`"
        missing = "a replica" if required == 1 else f"{required} replicas"
        return [f"each write must be acknowledged by {missing}: writes fail with NOACK until {remedy}"]
    subject = "the only replica" if required == 1 else f"all {required} replicas"
    return [
        f"each write must be acknowledged by {subject}: writes fail with NOACK while a replica is "
        "down. To avoid this, add a replica to each primary with `add-node --replica-of PORT`, or raise "
        "`--replicas` if the placement is automatic"
    ]
