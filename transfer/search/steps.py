"""Runs a generator of commands with the blocking or the async client."""

from collections.abc import Generator
from typing import Any

from pycluster.client import AsyncCluster, Cluster, ResponseError

type CommandSteps[R] = Generator[tuple[bytes | str, ...], Any, R]
"""Yields the arguments of each command and receives its reply. An error reply is raised in the generator."""

READ_COMMANDS = frozenset({"FT._LIST", "FT._CATALOG", "FT.INFO", "FT.ALIASLIST", "FT.SYNDUMP"})


def run_blocking[R](client: Cluster[bytes], steps: CommandSteps[R], *, dry_run: bool = False) -> R:
    """Run `steps` on the servers of `client`. A dry run sends only the reads. Raises ClusterError."""
    try:
        args = next(steps)
        while True:
            try:
                reply = b"OK" if dry_run and args[0] not in READ_COMMANDS else client.execute(*args)
            except ResponseError as exc:
                args = steps.throw(exc)
            else:
                args = steps.send(reply)
    except StopIteration as stop:
        result: R = stop.value
        return result


async def run_async[R](client: AsyncCluster[bytes], steps: CommandSteps[R]) -> R:
    """Run `steps` on the servers of `client`. Raises ClusterError."""
    try:
        args = next(steps)
        while True:
            try:
                reply = await client.execute(*args)
            except ResponseError as exc:
                args = steps.throw(exc)
            else:
                args = steps.send(reply)
    except StopIteration as stop:
        result: R = stop.value
        return result
