"""``CONFIG SET``, ``ACL SETUSER`` and ``ACL DELUSER`` at a plain port or a proxy port.

Such a port outlives the node behind it, so the supervisor commits the change to the cluster map. The engine
has validated the command, and has replaced its arguments as each handler describes.
"""

from collections.abc import Mapping
from pathlib import Path

from pycluster.node._engine import Engine
from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.replies import OK, CommandError, CommandReply
from pycluster.runtime.sockets.supervisor_request import RefusedError, request_supervisor

_TRUE = b"1"


class PortChangeCommands:
    """Handlers that reply once the change is committed and applied.

    Args:
        engine: The engine that holds the current settings.
        directory: The cluster directory, which contains the supervisor's socket.
        plain_port: The plain port of the node's shard, or 0 for a shard with slots.
    """

    def __init__(self, engine: Engine, directory: Path, plain_port: int) -> None:
        self._engine = engine
        self._directory = directory
        self._plain_port = plain_port

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {
            "CONFIG SET": self.set_settings,
            "ACL SETUSER": self.set_user,
            "ACL DELUSER": self.delete_users,
        }

    async def set_settings(self, call: CommandCall) -> CommandReply:
        """The arguments are pairs of a canonical name and a normalized value."""
        args = call.arguments
        given = {name.decode(): value for name, value in zip(args[::2], args[1::2], strict=True)}
        unchanged = [
            name
            for name, value in given.items()
            if self._engine.config_get(name).get(name) == value.decode("utf-8", "replace")
        ]
        request = {"t": "SetPortSettings", "port": self._plain_port, "given": given, "unchanged": unchanged}
        await self._commit("CONFIG SET", "config set", request)
        return OK

    async def set_user(self, call: CommandCall) -> CommandReply:
        """The arguments are the name, whether the user exists, its ACL file lines before and after the
        command, and the rules.
        """
        name, exists, before, after, *rules = call.arguments
        user = {"name": name, "exists": exists == _TRUE, "before": before, "after": after, "rules": rules}
        await self._commit("ACL SETUSER", "acl set", {"t": "SetUser", **user})
        return OK

    async def delete_users(self, call: CommandCall) -> CommandReply:
        """The arguments are pairs of a name and whether that user exists."""
        names, flags = call.arguments[::2], call.arguments[1::2]
        existing = {name for name, exists in zip(names, flags, strict=True) if exists == _TRUE}
        request = {"t": "DeleteUsers", "names": [*names], "existing": [*existing]}
        await self._commit("ACL DELUSER", "acl delete", request)
        return len(existing)

    async def _commit(self, command: str, alternative: str, request: Mapping[str, object]) -> None:
        try:
            await request_supervisor(self._directory, request)
        except RefusedError as exc:
            reason = str(exc)
            if reason.startswith("unknown request"):
                reason = f"the supervisor runs an older version; use `pycluster {alternative}`"
            raise CommandError(f"ERR {command} failed - {reason}") from exc
