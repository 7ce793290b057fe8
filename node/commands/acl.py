"""``ACL LOAD`` and ``ACL SAVE``, which read and write the ACL file at runtime."""

import logging
from functools import partial
from pathlib import Path

import trio

from pycluster.node._engine import Engine, EngineError
from pycluster.node.acl_file import acl_file_path, load, log_ignored_rules, read, write
from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.replies import OK, CommandError, CommandReply

log = logging.getLogger(__name__)


class AclFileCommands:
    """Handlers for ``ACL LOAD`` and ``ACL SAVE``. If there is no ACL file, the engine replies itself."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._lock = trio.Lock()

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {"ACL LOAD": self.load, "ACL SAVE": self.save}

    async def load(self, _call: CommandCall) -> CommandReply:
        """Load the users from the file. If any line is invalid, nothing changes."""
        path = acl_file_path(self._engine)
        async with self._lock:
            try:
                # Read in a thread, so that a slow disk does not block clients.
                load(self._engine, path, await trio.to_thread.run_sync(read, path))
            except EngineError as exc:
                log.warning("ACL LOAD: %s", exc)
                raise CommandError(f"ERR {exc}") from exc
        log_ignored_rules(self._engine)
        log.info("ACL LOAD read the users from %s", path)
        return OK

    async def save(self, _call: CommandCall) -> CommandReply:
        """Write all users to the file atomically."""
        path = Path(acl_file_path(self._engine))
        async with self._lock:
            text = self._engine.users_text()
            try:
                await trio.to_thread.run_sync(partial(write, path, text))
            except OSError as exc:
                log.error("ACL SAVE: cannot write %s: %s", path, exc)
                raise CommandError(
                    "ERR There was an error trying to save the ACLs. Please check the server logs for more "
                    "information"
                ) from exc
        log.info("ACL SAVE wrote the users to %s", path)
        return OK
