"""Commands that administer the node process; currently only ``SHUTDOWN``."""

import logging
from typing import Protocol

from pycluster.node.commands.handling import CommandCall, HandlerTable
from pycluster.node.process.shutdown import ShutdownRequest
from pycluster.node.replies import NO_REPLY, OK, CommandError, CommandReply

log = logging.getLogger(__name__)

_SHUTDOWN_OPTIONS = frozenset({"SAVE", "NOSAVE", "NOW", "FORCE", "ABORT"})


class ShutdownControl(Protocol):
    """Controls the node's shutdown. See :class:`pycluster.node.process.shutdown.Shutdown`."""

    async def begin(self, request: ShutdownRequest) -> bool:
        """Shut the node down. Return False if it keeps running."""

    def abort(self) -> bool:
        """Abort the shutdown. Return False if none is in progress."""


class AdminCommands:
    """Handlers that act on the node process."""

    def __init__(self, shutdown_control: ShutdownControl) -> None:
        self._shutdown_control = shutdown_control

    def table(self) -> HandlerTable:
        """Return the handlers by command name."""
        return {"SHUTDOWN": self.shutdown}

    async def shutdown(self, call: CommandCall) -> CommandReply:
        """``SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]``. On success, the connection closes without a
        reply.

        Without NOW, replicas get ``shutdown-timeout`` seconds to catch up, during which another client may
        ABORT. If the save fails, the node keeps running unless FORCE is given.
        """
        options = {argument.decode("utf-8", "replace").upper() for argument in call.arguments}
        contradictory = {"SAVE", "NOSAVE"} <= options or ("ABORT" in options and len(options) > 1)
        if contradictory or not options <= _SHUTDOWN_OPTIONS:
            raise CommandError("ERR syntax error")
        if "ABORT" in options:
            if not self._shutdown_control.abort():
                raise CommandError("ERR No shutdown in progress.")
            return OK
        save = True if "SAVE" in options else False if "NOSAVE" in options else None
        log.info("stopping on SHUTDOWN")
        request = ShutdownRequest(save=save, force="FORCE" in options, now="NOW" in options)
        if not await self._shutdown_control.begin(request):
            raise CommandError("ERR Errors trying to SHUTDOWN. Check logs.")
        return NO_REPLY
