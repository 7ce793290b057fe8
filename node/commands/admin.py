"""Commands that administer the node process; currently only ``SHUTDOWN``."""

import logging
from typing import Protocol

from pycluster.node.answers import OK, SILENCE, Answer, CommandError
from pycluster.node.commands.handling import Call, Table
from pycluster.node.process.ending import EndRequest

log = logging.getLogger(__name__)

_SHUTDOWN_WORDS = frozenset({"SAVE", "NOSAVE", "NOW", "FORCE", "ABORT"})


class End(Protocol):
    """Controls the node's shutdown. See :class:`pycluster.node.process.ending.Ending`."""

    async def begin(self, request: EndRequest) -> bool:
        """Shut the node down. Return False if it keeps running."""

    def abort(self) -> bool:
        """Abort the shutdown. Return False if none is in progress."""


class AdminCommands:
    """Handlers that act on the node process."""

    def __init__(self, end: End) -> None:
        self._end = end

    def table(self) -> Table:
        """Return the handlers by command name."""
        return {"SHUTDOWN": self.shutdown}

    async def shutdown(self, call: Call) -> Answer:
        """``SHUTDOWN [NOSAVE | SAVE] [NOW] [FORCE] [ABORT]``. On success, the connection closes without a
        reply.

        Without NOW, replicas get ``shutdown-timeout`` seconds to catch up, during which another client may
        ABORT. If the save fails, the node keeps running unless FORCE is given.
        """
        words = {argument.decode("utf-8", "replace").upper() for argument in call.arguments}
        contradictory = {"SAVE", "NOSAVE"} <= words or ("ABORT" in words and len(words) > 1)
        if contradictory or not words <= _SHUTDOWN_WORDS:
            raise CommandError("ERR syntax error")
        if "ABORT" in words:
            if not self._end.abort():
                raise CommandError("ERR No shutdown in progress.")
            return OK
        save = True if "SAVE" in words else False if "NOSAVE" in words else None
        log.info("stopping on SHUTDOWN")
        request = EndRequest(save=save, force="FORCE" in words, now="NOW" in words)
        if not await self._end.begin(request):
            raise CommandError("ERR Errors trying to SHUTDOWN. Check logs.")
        return SILENCE
