"""Knows the commands in a source's stream: newer ones than the cluster's, and those that were renamed
there."""

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

from pycluster.client import AsyncCluster, ResponseError
from pycluster.transfer.errors import SourceError
from pycluster.transfer.translation.commands import CommandInfo, CommandTable, infos

TIMEOUT_S = 60.0
"""Whatever cuts a link also cuts this connection, and it is made again."""


class Words(Protocol):
    """Knows a source's commands."""

    def find(self, args: Sequence[bytes]) -> CommandInfo | None:
        """The source's description of this command; None if the source does not know it."""


class Vocabulary:
    """Asks a source once for each command that it uses."""

    def __init__(self, source: AsyncCluster[bytes]) -> None:
        self._source = source
        # By the name in the stream: the original name, and the description.
        self._known: dict[bytes, tuple[bytes, CommandTable] | None] = {}

    async def learn(self, commands: Iterable[Sequence[bytes]]) -> None:
        """Make all of these known to :meth:`find`; raises SourceError, ClusterError."""
        names = sorted({args[0].upper() for args in commands} - self._known.keys())
        if not names:
            return
        try:
            entries = await self._source.execute("COMMAND", "INFO", *names, timeout_s=TIMEOUT_S)
        except ResponseError:
            # If this may not be asked, the usual names are known all the same.
            entries = [None] * len(names)
        for name, entry in zip(names, entries, strict=True):
            try:
                found = infos(entry) if entry else []
            except ValueError as exc:
                raise SourceError(f"the source does not list its commands: {exc}") from exc
            table = CommandTable({command.name: command for command in found})
            self._known[name] = (found[0].name, table) if found else None

    def find(self, args: Sequence[bytes]) -> CommandInfo | None:
        """The source's description of this command; None if the source does not know it."""
        known = self._known.get(args[0].upper())
        return known[1].find([known[0], *args[1:]]) if known else None

    async def keys(self, args: Sequence[bytes]) -> list[bytes]:
        """The keys of a command according to the source; raises SourceError, ClusterError."""
        try:
            keys = keys_in(await self._source.execute("COMMAND", "GETKEYS", *args, timeout_s=TIMEOUT_S))
        except ResponseError as exc:
            keys = keys_in(exc)
        if keys is None:
            raise unexplained(args)
        return keys


def keys_in(reply: Any) -> list[bytes] | None:
    """The keys in a reply to COMMAND GETKEYS; None if the server does not know the command."""
    if isinstance(reply, ResponseError):
        return [] if "no key arguments" in reply.message else None
    return list(reply)


def unexplained(args: Sequence[bytes]) -> SourceError:
    """The error for a command whose effect cannot be copied."""
    name = args[0][:60].decode("utf-8", "backslashreplace")
    return SourceError(
        f"the source has executed {name}, and nobody can tell which keys that has changed; "
        "start the import again when it is not used"
    )
