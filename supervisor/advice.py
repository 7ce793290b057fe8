"""Hints, warnings and suggested command lines that several commands print."""

import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING

from pycluster.supervisor.settings.settings import SAVE_POINTS_DEFAULT

# Imported for type checking only, so that commands such as `node` do not load the cluster modules.
if TYPE_CHECKING:
    from pycluster.supervisor.directory.cluster_config import ClusterConfig
    from pycluster.supervisor.settings.memcached_ports import MemcachedPort

DIRECTORY_DEFAULT = "pycluster-data"


BIND_DEFAULT = "127.0.0.1"


def program() -> str:
    """Return the program name as the user typed it. Wrapper scripts pass it in `PYCLUSTER_PROGRAM`."""
    return shlex.quote(os.environ.get("PYCLUSTER_PROGRAM", "pycluster"))


def command_words(command: str, path: Path) -> str:
    """Return the shell command that runs `command` on the cluster in `path` from the current directory."""
    place = (
        "" if path.absolute() == Path(DIRECTORY_DEFAULT).absolute() else f" --dir {shlex.quote(str(path))}"
    )
    return f"{program()} {command}{place}"


def plain_url(host: str, plain_port: int, *, tls: bool = False) -> str:
    """Return the URL of a plain port, for clients without cluster support."""
    return f"redis{'s' if tls else ''}://{shown_host(host)}:{plain_port}/0"


def memcached_address(host: str, place: "MemcachedPort") -> str:
    """Describe the address of a memcached port and, if it shares a plain port's data, the database."""
    where = "" if place.is_own else f" (database {place.database} of port {place.plain_port})"
    return f"memcached {shown_host(host)}:{place.port}{where}"


def shown_host(host: str) -> str:
    """Return the URL host that a local client uses to reach a server bound to `host`."""
    host = {"0.0.0.0": "127.0.0.1", "*": "127.0.0.1", "::": "::1"}.get(host, host)
    return f"[{host}]" if ":" in host else host


def advice_to_save(path: Path) -> str:
    """Explain how to enable snapshots in a cluster that was created without save points."""
    return (
        "this cluster was created without save points; enable them with "
        f'`{command_words("up", path)} --save "{SAVE_POINTS_DEFAULT}"`'
    )


def notes_on_writes(config: "ClusterConfig", replicas: int) -> list[str]:
    """Warn if acknowledged writes need all of a primary's `replicas`, or more than it has."""
    if config.settings.get("consistency") != "acknowledged":
        return []
    wanted = int(config.settings.get("ack-replicas", "1"))
    if replicas > wanted:
        return []
    if replicas < wanted:
        # Possible only in a multi-host cluster.
        missing = "a replica" if wanted == 1 else f"{wanted} replicas"
        return [f"each write must be acknowledged by {missing}: writes fail with NOACK until more hosts join"]
    which = "the only replica" if wanted == 1 else f"all {wanted} replicas"
    return [
        f"each write must be acknowledged by {which}: writes fail with NOACK while a replica is "
        "down. To avoid this, add a replica to each primary with `add-node --replica-of PORT`"
    ]
