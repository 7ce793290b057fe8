"""``CONFIG REWRITE``, which persists settings that were changed at runtime."""

import logging
from collections.abc import Collection, Mapping
from functools import partial
from typing import Protocol

import trio

from pycluster.node._engine import Engine
from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.replies import OK, CommandError, CommandReply
from pycluster.node.settings.baseline import current_settings
from pycluster.runtime.redis_conf import ConfigFileError

log = logging.getLogger(__name__)


class SettingsFile(Protocol):
    """Persists settings across restarts."""

    def record_startup_adjustments(self, actual: Mapping[str, str]) -> None:
        """Record the settings that the node adjusted itself at startup, such as ``maxclients`` under a low
        open-file limit.
        """

    def save(self, current: Mapping[str, str]) -> Collection[str]:
        """Save the changed settings and return their names. Raises `ConfigFileError` or `OSError`."""


class ConfigCommands:
    """Handlers for configuration commands.

    Args:
        engine: The engine that holds the settings.
        file: Persists the settings. None if the node was started without a configuration file.
    """

    def __init__(self, engine: Engine, file: SettingsFile | None) -> None:
        self._engine = engine
        self._file = file
        self._write_lock = trio.Lock()

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {"CONFIG REWRITE": self.rewrite}

    async def rewrite(self, _call: CommandCall) -> CommandReply:
        """Persist the changed settings for the next start."""
        if self._file is None:
            raise CommandError("ERR The server is running without a config file")
        async with self._write_lock:
            current = {**current_settings(self._engine), "replicaof": self._primary_address()}
            try:
                # Write in a thread, so that a slow disk does not block clients.
                saved = await trio.to_thread.run_sync(partial(self._file.save, current))
            except (OSError, ConfigFileError) as exc:
                log.error("CONFIG REWRITE failed: %s", exc)
                reason = exc.strerror if isinstance(exc, OSError) else exc.reason
                raise CommandError(f"ERR Rewriting config file: {reason}") from exc
        log.info("CONFIG REWRITE saved %s", ", ".join(saved) or "nothing: no setting has changed")
        return OK

    def _primary_address(self) -> str:
        """Return the primary's address in ``replicaof`` format, or an empty string if there is none."""
        state = self._engine.replication()
        return f"{state['host']} {state['port']}" if state["role"] == "replica" and state["host"] else ""
