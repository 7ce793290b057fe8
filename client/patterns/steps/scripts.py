"""Lua scripts, called with EVALSHA and falling back to EVAL if the server has not cached them."""

import hashlib
from collections.abc import Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import NoPermissionError, ResponseError, raise_first_error
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps
from pycluster.client.protocol.command_table import IDEMPOTENT, WRITE
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument

AWAIT_DELETION_LUA: Final = "if redis.await_deletion then redis.await_deletion() end"
"""Makes a script's reply wait as the reply to DEL does, if the server can."""


@attrs.frozen(eq=False)
class Script:
    """A script that runs atomically on one node.

    Attributes:
        source: The Lua code.
        repeatable: Whether the script is safe to retry after a lost reply even without an idempotency token.
        read_only: Whether the script only reads. It still runs on the primary, but needs no token.
    """

    source: str
    repeatable: bool = False
    read_only: bool = False
    digest: str = attrs.field(init=False)

    @digest.default
    def _digest(self) -> str:
        return hashlib.sha1(self.source.encode(), usedforsecurity=False).hexdigest()

    def call(self, keys: Sequence[str], *args: Argument, cleanup: bool = False) -> Steps[Any]:
        """Run the script.

        Args:
            keys: The script's KEYS, all in one hash slot.
            args: The script's ARGV.
            cleanup: See :class:`~pycluster.client.patterns.steps.steps.SendAll`.

        Returns:
            The script's reply. An error reply is raised.
        """
        request = self.request(keys, *args)
        if not cleanup:
            return (yield Send(request))
        return raise_first_error((yield SendAll([request], cleanup=True)))[0]

    def request(self, keys: Sequence[str | bytes], *args: Argument) -> Request[Any]:
        """Return the request that runs the script, for use in a pipeline."""
        script_args: tuple[Argument, ...] = (len(keys), *keys, *args)
        access = IDEMPOTENT if self.repeatable or self.read_only else WRITE
        eval_args = ("EVAL_RO" if self.read_only else "EVAL", self.source, *script_args)
        digest_args = ("EVALSHA_RO" if self.read_only else "EVALSHA", self.digest, *script_args)
        # Keyword arguments would double the cost of the request.
        return Request(digest_args, keys[0], access, None, True, (), 0, eval_args, self.repeatable or None)


def is_refused(reply: Any) -> bool:
    """Return whether the user may not run a command, or the server lacks the command or its option."""
    return isinstance(reply, NoPermissionError) or (
        isinstance(reply, ResponseError)
        and reply.message.startswith(("ERR unknown command", "ERR wrong number of arguments"))
    )
