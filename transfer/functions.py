"""Copies function libraries from the source of an import to the target."""

from pycluster.client import AsyncCluster, ResponseError
from pycluster.transfer.concurrency import gather
from pycluster.transfer.errors import SourceError
from pycluster.transfer.replies import as_target_error, is_unknown_command

EMPTY_DUMP_BYTES = 10
"""The size of a FUNCTION DUMP payload without libraries: only the version and checksum."""


async def dump_functions(source: AsyncCluster[bytes]) -> bytes:
    """Return the source's libraries for `restore_functions`, or `b""` if it has none.

    Raises:
        SourceError: the source rejected FUNCTION DUMP.
        ClusterError: the source is not responding.
    """
    try:
        # All primaries of a cluster have the same libraries.
        payload: bytes = await source.execute("FUNCTION", "DUMP", node=source.primaries[0])
    except ResponseError as exc:
        if is_unknown_command(exc.message):
            # Servers before 7.0 have no functions.
            return b""
        raise SourceError(f"cannot read the source's functions: {exc}") from exc
    return payload if len(payload) > EMPTY_DUMP_BYTES else b""


async def restore_functions(target: AsyncCluster[bytes], payload: bytes) -> None:
    """Load libraries on all primaries of the target. Raises `TargetError`."""
    with as_target_error("cannot load the source's functions into the cluster"):
        # `execute_all` would reload the slots during the write pause, possibly on a new connection.
        args = ("FUNCTION", "RESTORE", payload, "REPLACE")
        await gather(lambda node: target.execute(*args, node=node), target.primaries)
