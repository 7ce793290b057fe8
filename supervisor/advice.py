"""Sentences and command lines for the user that several commands share."""

import os
import shlex
from pathlib import Path
from typing import TYPE_CHECKING

from pycluster.supervisor.settings.settings import SAVE_POINTS_DEFAULT

# Imported only for types: commands without a cluster, such as `node`, do not load its modules.
if TYPE_CHECKING:
    from pycluster.supervisor.directory.cluster_config import ClusterConfig
    from pycluster.supervisor.settings.memcached_ports import MemcachedPort

DIRECTORY_DEFAULT = "pycluster-data"


BIND_DEFAULT = "127.0.0.1"


def program() -> str:
    """The command line's name as the user typed it; a script that starts it says so in the environment."""
    return shlex.quote(os.environ.get("PYCLUSTER_PROGRAM", "pycluster"))


def command_words(command: str, path: Path) -> str:
    """The command for the cluster in ``path``, as the user has to type it in the present folder."""
    place = (
        "" if path.absolute() == Path(DIRECTORY_DEFAULT).absolute() else f" --dir {shlex.quote(str(path))}"
    )
    return f"{program()} {command}{place}"


def plain_url(host: str, plain_port: int, *, tls: bool = False) -> str:
    """The URL of a plain port, for programs that know nothing of clusters."""
    return f"redis{'s' if tls else ''}://{shown_host(host)}:{plain_port}/0"


def memcached_address(host: str, place: "MemcachedPort") -> str:
    """What memcached's clients connect to, and whose data they find there if it is not their own."""
    where = "" if place.is_own else f" (database {place.database} of port {place.plain_port})"
    return f"memcached {shown_host(host)}:{place.port}{where}"


def shown_host(host: str) -> str:
    """The host in a URL by which a user of this host reaches a server that listens there."""
    host = {"0.0.0.0": "127.0.0.1", "*": "127.0.0.1", "::": "::1"}.get(host, host)
    return f"[{host}]" if ":" in host else host


def advice_to_save(path: Path) -> str:
    """Advice for a cluster that ``was_made_to_forget``."""
    return (
        f"this cluster was made without save points; "
        f'`{command_words("up", path)} --save "{SAVE_POINTS_DEFAULT}"` turns them on'
    )


def notes_on_writes(config: "ClusterConfig", replicas: int) -> list[str]:
    """Notes on a cluster in which each write needs all ``replicas`` that a primary has."""
    if config.settings.get("consistency") != "acknowledged":
        return []
    wanted = int(config.settings.get("ack-replicas", "1"))
    if replicas > wanted:
        return []
    if replicas < wanted:
        # This can only be so with several hosts.
        missing = "a replica" if wanted == 1 else f"{wanted} replicas"
        return [f"each write needs {missing}: writes fail with NOACK until further hosts have joined"]
    which = "its replica" if wanted == 1 else f"all {wanted} replicas"
    return [
        f"each write needs {which}: writes fail with NOACK while a replica is down. To avoid that, give "
        "each primary another replica with `add-node --replica-of PORT`"
    ]
