"""How much memory there is, what `--cache` makes of it, and what a plain port's nodes have of their own."""

import os
import re
from collections.abc import Iterable, Mapping, Sequence

from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.redis_conf import ADDING_UP
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.settings.cgroups import memory_limit_bytes
from pycluster.supervisor.settings.settings import check_settings, with_whole_sizes
from pycluster.supervisor.wording import listed, suggest

CACHE_POLICY = "allkeys-s3fifo"
"""By which the nodes of a cluster with `--cache` evict, unless it names another policy."""
MEMCACHED_SIZE = "64mb"
"""What a port for memcached's clients has for its data if nobody says anything else, as memcached has."""
BACKLOG_DEFAULT = "10mb"
"""What a primary keeps of its latest writes for its replicas (`repl-backlog-size`), within `maxmemory`."""
DATA_BYTES_MIN = 6 << 20
"""A node with less beside that has room for hardly any data."""
SHARE_BYTES_MIN = (10 << 20) + DATA_BYTES_MIN
OF_A_PORT = (
    "maxmemory",
    "maxmemory-policy",
    "maxmemory-samples",
    "maxmemory-clients",
    "eviction-protect",
    "item-size-max",
    "lfu-log-factor",
    "lfu-decay-time",
    "sentinel-master-names",
)
"""Settings that the nodes behind a plain port can have of their own."""
_SETTING_START = re.compile(r",(?=[\w-]+=)")


def memory_bytes(pid: int | None = None) -> int:
    """The machine's memory, or the cgroup limit of a process (by default this one) if that is lower."""
    total = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    return min(total, memory_limit_bytes(pid) or total)


def size_of(maxmemory: str) -> int:
    """The bytes that a value of ``maxmemory`` means; 0: no limit."""
    # Most commands have no use for it, and each start waits for its imports.
    from pycluster.node._engine import read_setting

    return int(read_setting("maxmemory", maxmemory))


def cache_bytes(cache: str, pid: int | None = None) -> int:
    """The bytes in a `--cache` value, 0 for none; a percentage refers to `memory_bytes(pid)`.

    Raises InputError if the value is invalid.
    """
    try:
        if cache and not cache.endswith("%"):
            return size_of(with_whole_sizes({"maxmemory": cache})["maxmemory"])
        percent = float(cache[:-1])
    except ValueError:
        percent = 0.0
    if not 0 < percent <= 100:
        raise InputError(
            f"--cache {cache!r}: it has to be a size or a part of the memory, such as 8gb or 60%"
        )
    return int(memory_bytes(pid) * percent / 100)


def read_cache(text: str) -> str:
    """The value of `--cache` in units that earlier releases parse, "0" for none; raises InputError."""
    return with_whole_sizes({"maxmemory": text})["maxmemory"] if cache_bytes(text) else "0"


def read_plain_ports(words: Sequence[str]) -> dict[int, dict[str, str]]:
    """The values of `--plain-port`, ``PORT[,NAME=VALUE...]``: each port with the settings of its own.

    An empty value takes a setting back. Raises InputError.
    """
    ports: dict[int, dict[str, str]] = {}
    for text in words:
        port, given = split_port(text)
        if not is_port(port):
            raise InputError(
                f"--plain-port {text!r}: it has to be PORT or PORT,maxmemory=2gb; PORT=0 closes it"
            )
        own = read_own(f"--plain-port {port}", given)
        ports[int(port)] = added_up([*ports.get(int(port), {}).items(), *own.items()])
    return ports


def split_closed(words: Sequence[str]) -> tuple[list[str], tuple[int, ...]]:
    """The values of `--plain-port` without ``PORT=0``, and the ports that are closed by that.

    Raises InputError if one is to be open as well.
    """
    closed = {text: text.removesuffix("=0") for text in words if text.endswith("=0") and "," not in text}
    ports = {text: int(port) for text, port in closed.items() if is_port(port)}
    wanted = [text for text in words if text not in ports]
    if both := {split_port(text)[0] for text in wanted} & set(map(str, ports.values())):
        raise InputError(f"--plain-port {min(both)} can be open or closed, not both")
    return wanted, tuple(ports.values())


def split_port(text: str) -> tuple[str, dict[str, str]]:
    """What stands before the settings in ``PORT,NAME=VALUE...``, and these."""
    port, *settings = _SETTING_START.split(text)
    parts = (each.partition("=") for each in settings)
    return port, added_up((name.lower(), value) for name, _, value in parts)


def added_up(given: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Settings by name; of one that is repeated the last value counts, unless its values add up."""
    settings: dict[str, str] = {}
    for name, value in given:
        before = settings.get(name) if name in ADDING_UP else ""
        settings[name] = f"{before} {value}" if before and value else value
    return settings


def is_port(text: str) -> bool:
    """Whether a text is the number of a port at which somebody can listen."""
    return text.isdecimal() and 0 < int(text) <= PORT_MAX


def read_own(option: str, settings: Mapping[str, str]) -> dict[str, str]:
    """The settings that a port is to have of its own; raises InputError, which names the ``option``."""
    for name in settings:
        if name not in OF_A_PORT:
            meant = next((each for each in OF_A_PORT if each.endswith(f"-{name}")), name)
            known = suggest(meant, OF_A_PORT) or f"; it can have {listed(OF_A_PORT)}"
            raise InputError(f"{option}: a port has no {name} of its own{known}")
    try:
        given = with_whole_sizes(settings)
        check_settings({name: value for name, value in given.items() if value})
        check_node_limit(given.get("maxmemory") or "0")
    except InputError as exc:
        raise InputError(f"{option}: {str(exc).removeprefix('--')}") from exc
    return given


def check_node_limit(maxmemory: str) -> None:
    """Raise InputError if a limit is below the minimum for a port or a share of `--cache`."""
    if 0 < size_of(maxmemory) < SHARE_BYTES_MIN:
        unit = f"; a size has a unit, as {maxmemory}mb" if maxmemory.isdecimal() else ""
        raise InputError(f"maxmemory {maxmemory} is too little, a node needs {SHARE_BYTES_MIN >> 20}mb{unit}")


def backlog_bytes(configured_bytes: int, limit_bytes: int) -> int:
    """The size of the replication backlog that the engine uses under a memory limit."""
    is_default = configured_bytes == size_of(BACKLOG_DEFAULT)
    return min(configured_bytes, limit_bytes // (4 if is_default else 2))
