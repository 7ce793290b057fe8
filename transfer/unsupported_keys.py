"""Finds source keys of unsupported types, so that an import fails before it copies anything."""

from collections.abc import Sequence
from typing import Final

from pycluster.client import Cluster, ResponseError
from pycluster.transfer.databases import database_client
from pycluster.transfer.errors import SourceError

UNSUPPORTED_TYPES: Final = {
    "TSDB-TYPE": ("time series", "TS.ADD"),
    "array": ("arrays", "ARSET"),
    "trietype0": ("suggestion dictionaries", "FT.SUGADD"),
}
"""By the name that TYPE reports: a description, and a command that only servers with the type have."""
NAMED_KEYS_MAX: Final = 10
SCAN_COUNT: Final = 2_000


def check_key_types(source: Cluster[bytes], databases: Sequence[int]) -> None:
    """Raise SourceError if the source has keys of an unsupported type. Also raises ClusterError."""
    problems = []
    for type_name, (description, command) in UNSUPPORTED_TYPES.items():
        if names := _find_keys_if_supported(source, databases, type_name, command):
            listed = ", ".join(names[:NAMED_KEYS_MAX]) + (" and more" if len(names) > NAMED_KEYS_MAX else "")
            problems.append(f"{description} (type {type_name}): {listed}")
    if problems:
        raise SourceError(
            f"the source has keys that pycluster does not support: {'; '.join(problems)}. Nothing was "
            "copied. Move or delete these keys (SCAN with TYPE lists them), and run the import again"
        )


def _find_keys_if_supported(
    source: Cluster[bytes], databases: Sequence[int], type_name: str, command: str
) -> list[str]:
    """Like `_find_keys`, but skip the scan if the source reports that it lacks `command`."""
    try:
        has_command = any(source.execute("COMMAND", "INFO", command))
    except ResponseError:
        try:
            return _find_keys(source, databases, type_name)
        except ResponseError:
            # The source refuses SCAN too, or does not know the type. The snapshot parser still rejects such a
            # key, although only during the copy.
            return []
    return _find_keys(source, databases, type_name) if has_command else []


def _find_keys(source: Cluster[bytes], databases: Sequence[int], type_name: str) -> list[str]:
    """Describe the keys of one type, stopping once there are more than `NAMED_KEYS_MAX`."""
    names: dict[str, None] = {}  # SCAN may return a key more than once
    for database in databases:
        with database_client(source, database) as client:
            for key in client.scan_iter(count=SCAN_COUNT, type=type_name):
                names[repr(key[:100])[1:] + (f" in database {database}" if database else "")] = None
                if len(names) > NAMED_KEYS_MAX:
                    return list(names)
    return list(names)
