"""``CONFIG SET``, ``ACL SETUSER`` and ``ACL DELUSER`` at a plain port or a proxy port, and
``CONFIG SET value-compression`` at any port.

Such a port outlives the node behind it, and the nodes of a shard must agree on compression. The supervisor
therefore commits the change to the cluster map. The engine has validated the command, and has replaced its
arguments as each handler describes.
"""

from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Any

from pycluster.cluster.map.setting_limits import RESTORED_BYTES_MAX, Usage, limit_problem
from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.replies import OK, CommandError, CommandReply
from pycluster.node.settings.entries import EarlyChange, NodeEntries, rules_of
from pycluster.runtime.shard_kind import KIND_SETTINGS
from pycluster.runtime.sockets.supervisor_request import (
    NoSupervisorError,
    RefusedError,
    UnknownOutcomeError,
    request_supervisor,
)
from pycluster.runtime.user_lines import USER_SETTING_PREFIX

PLAIN_PORT_TIMEOUT_S = 10.0
PROXY_PORT_TIMEOUT_S = 4.0
"""How long a command waits for a silent supervisor, or for nodes that have missed the change. By default, a
proxy waits 5 s for the reply.
"""

_TRUE = b"1"


class PortChangeCommands:
    """Handlers that reply once the change is committed and applied.

    A handler inspects the engine before it returns its awaitable, which may only run after further commands.

    Args:
        entries: The node's settings and users.
        directory: The cluster directory, which contains the supervisor's socket.
        plain_port: The plain port of the node's shard, or 0 for a shard with slots.
        wait_for_aof: Returns once this node's AOF is complete, if it has just become a store.
    """

    def __init__(
        self,
        entries: NodeEntries,
        directory: Path,
        plain_port: int,
        wait_for_aof: Callable[[], Awaitable[None]],
    ) -> None:
        self._wait_for_aof = wait_for_aof
        self._entries = entries
        self._directory = directory
        self._plain_port = plain_port
        self._timeout_s = PLAIN_PORT_TIMEOUT_S if plain_port else PROXY_PORT_TIMEOUT_S

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {
            "CONFIG SET": self.set_settings,
            "ACL SETUSER": self.set_user,
            "ACL DELUSER": self.delete_users,
        }

    def set_settings(self, call: CommandCall) -> Awaitable[CommandReply]:
        """The arguments are pairs of a canonical name and a normalized value, and then FORCE if given.

        There are none if a client of a cache's own port has changed the eviction settings of that node.
        """
        if not call.arguments:
            return self._confirm_own_change()
        is_forced = len(call.arguments) % 2 == 1
        args = call.arguments[:-1] if is_forced else call.arguments
        given = {name.decode(): value for name, value in zip(args[::2], args[1::2], strict=True)}
        changes = [
            EarlyChange(name, self._entries.previous(name), value.decode("utf-8", "replace"))
            for name, value in given.items()
        ]
        unchanged = [
            name for name, before, after in changes if before == after == self._entries.current(name)
        ]
        request = {"t": "SetPortSettings", "given": given, "unchanged": unchanged, "is_forced": is_forced}
        early = self._entries.early_changes(changes)
        size_bytes, awaits_aofs = sum(map(len, args)), not given.keys().isdisjoint(KIND_SETTINGS)
        return self._commit("CONFIG SET", request, early, OK, size_bytes=size_bytes, awaits_aofs=awaits_aofs)

    def set_user(self, call: CommandCall) -> Awaitable[CommandReply]:
        """The arguments are the name, whether the user exists, its ACL file lines before and after the
        command, and the rules.
        """
        name, exists, before, after, *rules = call.arguments
        user = {"name": name, "exists": exists == _TRUE, "before": before, "after": after, "rules": rules}
        change = EarlyChange(_entry_name(name), rules_of(before) if exists == _TRUE else "", rules_of(after))
        # Revocations may take a user beyond the limit, but not beyond what a backup can restore.
        size_bytes = len(after) if len(after) > RESTORED_BYTES_MAX else sum(map(len, (name, *rules)))
        early = self._entries.early_changes([change])
        return self._commit("ACL SETUSER", {"t": "SetUser", **user}, early, OK, size_bytes=size_bytes)

    def delete_users(self, call: CommandCall) -> Awaitable[CommandReply]:
        """The arguments are pairs of a name and whether that user exists."""
        names, flags = call.arguments[::2], call.arguments[1::2]
        existing = {name for name, exists in zip(names, flags, strict=True) if exists == _TRUE}
        request = {"t": "DeleteUsers", "names": [*names], "existing": [*existing]}
        current = self._entries.current_values([*map(_entry_name, existing)])
        deleted = [name for name, rules in current.items() if not rules]
        early = [EarlyChange(name, self._entries.previous(name), "") for name in deleted]
        return self._commit("ACL DELUSER", request, early, len(existing))

    async def _confirm_own_change(self) -> CommandReply:
        await self._wait_for_aof()
        return OK

    async def _commit(
        self,
        command: str,
        request: Mapping[str, object],
        early: list[EarlyChange],
        result: CommandReply,
        *,
        size_bytes: int = 0,
        awaits_aofs: bool = False,
    ) -> CommandReply:
        """Return `result` once all nodes have the change. Roll `early` back if the commit fails.

        A change whose own `size_bytes` exceed the settings size limit is refused here, because its request
        might not fit into a frame. With `awaits_aofs`, the nodes must also have completed their first AOFs.
        """
        try:
            if problem := limit_problem(Usage(0, 0), Usage(0, size_bytes)):
                raise RefusedError(problem)
            commit = await self._request(request)
        except RefusedError as exc:
            reason = _reason_of(exc)
            if isinstance(exc, UnknownOutcomeError):
                reason += "; the change may still take effect"
            if kept := self._entries.roll_back(early):
                names = ", ".join(map(ascii, kept))
                reason += f"; this node alone keeps the transaction's change of {names}"
            raise CommandError(f"ERR {command} failed - {reason}") from exc
        self._entries.keep(early)
        # Only the supervisor knows which of several concurrent commands has deleted a user.
        if "deleted" in commit:
            result = int(commit["deleted"])
        if "since" not in commit:
            return result
        confirmation = {"since": commit["since"], "timeout_s": self._timeout_s, "awaits_aofs": awaits_aofs}
        try:
            await self._request({"t": "ConfirmPortChange", **confirmation})
        except RefusedError as exc:
            reason = _reason_of(exc)
            raise CommandError(
                f"ERR {command} is committed, but not in effect on all nodes - {reason}"
            ) from exc
        return result

    async def _request(self, request: Mapping[str, object]) -> Mapping[str, Any]:
        request = {**request, "port": self._plain_port}
        return await request_supervisor(self._directory, request, heartbeat_timeout_s=self._timeout_s)


def _reason_of(error: RefusedError) -> str:
    if isinstance(error, NoSupervisorError):
        return f"{error}, unless that host is restarting"
    return str(error)


def _entry_name(user: bytes) -> str:
    return USER_SETTING_PREFIX + user.decode("utf-8", "surrogateescape")
