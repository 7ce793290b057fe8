"""Parses INFO replies. No I/O."""

import re
from collections.abc import Mapping

from pycluster.runtime.parsing.text import split_lines

PARSE_ERRORS = (ArithmeticError, LookupError, TypeError, ValueError)
"""The exceptions that parsing a malformed field or reply can raise."""

_REPLICA_SUFFIX_REGEX = r",port=\d{1,5},state=[\w-]+,offset=-?\d{1,20},lag=-?\d{1,20},type=[\w-]+"
_REPLICA_SUFFIX_PATTERN = re.compile(rf"{_REPLICA_SUFFIX_REGEX}\Z", re.ASCII)
_REPLICA_LINE_PATTERN = re.compile(rf"(slave\d+):ip=[!-+\--~]*{_REPLICA_SUFFIX_REGEX}", re.ASCII)
_REPLICA_LAG_PATTERN = re.compile(r"(slave\d+)_behind:seconds=\d{1,20},bytes=\d{1,20}", re.ASCII)


def parse_info_fields(info: str) -> dict[str, str]:
    """Parse INFO into a dict, dropping any fields that a replica injected through its announced address."""
    lines = _drop_injected_lines(split_lines(info))
    return dict(line.partition(":")[::2] for line in lines if ":" in line and not line.startswith("#"))


def keys_by_database(fields: Mapping[str, str]) -> dict[int, int]:
    """Return the key count of each non-empty database, from the fields of INFO keyspace."""
    return {
        int(name[2:]): int(text.partition(",")[0].removeprefix("keys="))
        for name, text in fields.items()
        if name.startswith("db") and name[2:].isdecimal()
    }


def configured_maxmemory(fields: Mapping[str, str]) -> int:
    """Return a node's own `maxmemory` from INFO memory. The field of that name is the limit of its shard."""
    return int(fields.get("maxmemory_configured") or fields.get("maxmemory", "0"))


def compression_overhead_bytes(fields: Mapping[str, str]) -> int:
    """Return the part of `used_memory` that value compression needs besides the keys, from INFO memory.

    It does not count towards `maxmemory`, and it does not move with the keys.
    """
    if fields.get("value_compression") != "yes":
        return 0
    others = ("value_compression_allowance_bytes", "mem_clients_normal", "mem_clients_slaves")
    uncounted_bytes = int(fields.get("mem_not_counted_for_evict", 0))
    return max(uncounted_bytes - sum(int(fields.get(name, 0)) for name in others), 0)


def dataset_bytes(fields: Mapping[str, str]) -> int:
    """Return the memory of a server's keys, from INFO memory and replication.

    `used_memory_dataset` can include buffers that do not count towards `maxmemory`.
    """

    def number(name: str) -> int:
        return int(fields.get(name, 0))

    uncounted = number("mem_not_counted_for_evict") - number("value_compression_allowance_bytes")
    if uncounted <= 0:
        return number("used_memory_dataset")
    backlog = min(number("mem_replication_backlog"), number("repl_backlog_size"))
    counted = number("used_memory") - uncounted - backlog - number("used_memory_startup")
    return max(min(number("used_memory_dataset"), counted), 0)


def free_memory_bytes(fields: Mapping[str, str]) -> int:
    """Return the memory left for keys below `maxmemory`, from INFO memory and replication."""
    buffers = int(fields.get("used_memory_dataset", 0)) - dataset_bytes(fields)
    used = int(fields.get("used_memory", 0)) - max(buffers, compression_overhead_bytes(fields))
    return int(fields.get("maxmemory", 0)) - used


def _drop_injected_lines(lines: list[str]) -> list[str]:
    """Drop every line in the list of replicas that is not a well-formed replica field.

    Earlier releases copy ``REPLCONF ip-address`` into ``slaveN:ip=...`` verbatim, newlines included.
    The server writes the start of the first entry and the end of the last, so injected text lies in between.
    """
    start = next((index for index, line in enumerate(lines) if line.startswith("slave0:ip=")), len(lines))
    ends = [index for index in range(start, len(lines)) if _REPLICA_SUFFIX_PATTERN.search(lines[index])]
    if not ends:
        return lines
    end = ends[-1] + 1
    if end < len(lines) and _REPLICA_LAG_PATTERN.fullmatch(lines[end]):
        end += 1
    valid, replica = [], ""
    for line in lines[start:end]:
        if found := _REPLICA_LINE_PATTERN.fullmatch(line):
            valid.append(line)
            replica = found[1]
        elif (found := _REPLICA_LAG_PATTERN.fullmatch(line)) and found[1] == replica:
            valid.append(line)
    return [*lines[:start], *valid, *lines[end:]]
