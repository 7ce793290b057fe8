"""Command metadata from the source, whose commands may be renamed or newer than the target's."""

from collections.abc import Iterable, Sequence
from typing import Any, Protocol

from pycluster.client import AsyncCluster, ResponseError
from pycluster.transfer.errors import SourceError
from pycluster.transfer.translation.commands import CommandInfo, CommandTable, parse_command_entry

TIMEOUT_S = 60.0
"""Generous, because a network failure that breaks the replication link also forces this connection to
reconnect.
"""


class CommandLookup(Protocol):
    """Looks up a source's command metadata."""

    def find(self, args: Sequence[bytes]) -> CommandInfo | None:
        """Return the source's metadata for this command, or None if the source does not know it."""


class CommandCatalog:
    """Caches the source's command metadata, querying COMMAND INFO once per command name."""

    def __init__(self, source: AsyncCluster[bytes]) -> None:
        self._source = source
        # Maps the name used in the stream to the original name and the metadata.
        self._known: dict[bytes, tuple[bytes, CommandTable] | None] = {}

    async def prefetch(self, commands: Iterable[Sequence[bytes]]) -> None:
        """Fetch any missing metadata for `commands`, for use by :meth:`find`. Raises SourceError or
        ClusterError.
        """
        names = sorted({args[0].upper() for args in commands} - self._known.keys())
        if not names:
            return
        try:
            entries = await self._source.execute("COMMAND", "INFO", *names, timeout_s=TIMEOUT_S)
        except ResponseError:
            # If COMMAND INFO is denied, the target's table still covers commands under their standard names.
            entries = [None] * len(names)
        for name, entry in zip(names, entries, strict=True):
            try:
                found = parse_command_entry(entry) if entry else []
            except ValueError as exc:
                raise SourceError(f"cannot read the source's command metadata: {exc}") from exc
            table = CommandTable({command.name: command for command in found})
            self._known[name] = (found[0].name, table) if found else None

    def find(self, args: Sequence[bytes]) -> CommandInfo | None:
        """Return the source's metadata for this command, or None if the source does not know it."""
        known = self._known.get(args[0].upper())
        return known[1].find([known[0], *args[1:]]) if known else None

    async def keys(self, args: Sequence[bytes]) -> list[bytes]:
        """Query the source for a command's keys. Raises SourceError or ClusterError."""
        try:
            keys = parse_getkeys_reply(
                await self._source.execute("COMMAND", "GETKEYS", *args, timeout_s=TIMEOUT_S)
            )
        except ResponseError as exc:
            keys = parse_getkeys_reply(exc)
        if keys is None:
            raise unknown_keys_error(args)
        return keys


def parse_getkeys_reply(reply: Any) -> list[bytes] | None:
    """Return the keys in a COMMAND GETKEYS reply, or None if the server does not know the command."""
    if isinstance(reply, ResponseError):
        return [] if "no key arguments" in reply.message else None
    return list(reply)


def unknown_keys_error(args: Sequence[bytes]) -> SourceError:
    """Return the error for a command whose keys cannot be determined."""
    name = args[0][:60].decode("utf-8", "backslashreplace")
    return SourceError(
        f"the source executed {name}, and the keys that it changed cannot be determined: run the "
        "import again when that command is not being used"
    )
