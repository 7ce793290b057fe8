"""Scripts and functions, which run inside the server. Their keys have to share a slot."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import Words, options
from pycluster.client.commands.building import request
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import BroadcastRequest, CommandSet, Request, V, command
from pycluster.client.protocol.resp import Argument, encode

SCRIPTS_MAX: Final = 1_000
"""Scripts that a client remembers at most."""


def _digest(script: Argument) -> str:
    import hashlib  # loads OpenSSL, which takes long

    return hashlib.sha1(encode(script), usedforsecurity=False).hexdigest()


def by_digest(script: Argument, keys: Sequence[Argument], args: Sequence[Argument]) -> Request[Any]:
    """A script by its digest; a node that lacks it is then sent the script itself."""
    return _by_digest("EVALSHA", _digest(script), script, (len(keys), *keys, *args))


def _by_digest(
    command: str, digest: Argument, script: Argument | None, words: tuple[Argument, ...]
) -> Request[Any]:
    made = request(command, digest, *words)
    if script is not None:
        made.unless_known = (command.replace("SHA", ""), script, *words)
    return made


class ScriptCommands(CommandSet[V]):
    """Lua scripts, and functions that were loaded before."""

    @command
    def eval(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Run a script: ``eval("return redis.call('GET', KEYS[1])", 1, "key")``.

        One that runs often is sent by its digest if it comes from ``register_script``.
        """
        return request("EVAL", script, numkeys, *keys_and_args)

    @command
    def eval_ro(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """As :meth:`eval`, for a script that writes nothing; replicas run it too."""
        return request("EVAL_RO", script, numkeys, *keys_and_args)

    @command
    def evalsha(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Run a script by its digest. A node that lacks it is sent the script if this client has loaded it;
        otherwise this raises NoScriptError."""
        return _by_digest("EVALSHA", sha, self.scripts.get(replies.text(sha)), (numkeys, *keys_and_args))

    @command
    def evalsha_ro(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """As :meth:`evalsha`, for a script that writes nothing."""
        return _by_digest("EVALSHA_RO", sha, self.scripts.get(replies.text(sha)), (numkeys, *keys_and_args))

    @command
    def script_load(self, script: str | bytes) -> BroadcastRequest[str]:
        """Load a script into all primaries; returns its digest."""
        if len(self.scripts) < SCRIPTS_MAX:
            self.scripts[_digest(script)] = script
        return BroadcastRequest(("SCRIPT", "LOAD", script), Access.IDEMPOTENT, _first_text)

    @command
    def script_exists(self, *args: str | bytes) -> BroadcastRequest[list[bool]]:
        """Whether all primaries know the scripts with these digests."""
        return BroadcastRequest(("SCRIPT", "EXISTS", *args), READ, _everywhere)

    @command
    def script_flush(self, sync_type: str | None = None) -> BroadcastRequest[bool]:
        """Let all primaries forget their scripts; ``sync_type``: SYNC or ASYNC."""
        words: Words = () if sync_type is None else (sync_type,)
        return BroadcastRequest(("SCRIPT", "FLUSH", *words), Access.IDEMPOTENT, replies.every)

    @command
    def function_load(self, code: str | bytes, replace: bool = False) -> BroadcastRequest[str]:
        """Load a library into all primaries; returns its name."""
        words: Words = ("REPLACE",) if replace else ()
        access = Access.IDEMPOTENT if replace else WRITE
        return BroadcastRequest(("FUNCTION", "LOAD", *words, code), access, replies.first)

    @command
    def function_delete(self, library: str | bytes) -> BroadcastRequest[bool]:
        """Delete a library from all primaries."""
        return BroadcastRequest(("FUNCTION", "DELETE", library), WRITE, replies.every)

    @command
    def function_flush(self, mode: str = "SYNC") -> BroadcastRequest[bool]:
        """Delete all libraries from all primaries."""
        return BroadcastRequest(("FUNCTION", "FLUSH", mode), Access.IDEMPOTENT, replies.every)

    @command
    def function_list(self, library: str | None = "*", withcode: bool = False) -> Request[list[Any]]:
        """The libraries that match a pattern, as lists of names and values in turns."""
        words: Words = options(libraryname=library) + ("WITHCODE",) * withcode
        return request("FUNCTION", "LIST", *words, decode=replies.maps_in_turns)

    @command
    def function_dump(self) -> Request[bytes]:
        """All libraries, as :meth:`function_restore` takes them."""
        made = request("FUNCTION", "DUMP")
        made.binary = True
        return made

    @command
    def function_restore(self, payload: bytes, policy: str | None = "APPEND") -> BroadcastRequest[bool]:
        """Load the libraries of a dump into all primaries; ``policy``: APPEND, REPLACE or FLUSH."""
        words: Words = () if policy is None else (policy,)
        return BroadcastRequest(("FUNCTION", "RESTORE", payload, *words), WRITE, replies.every)

    @command
    def fcall(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Call a function."""
        return request("FCALL", function, numkeys, *keys_and_args)

    @command
    def fcall_ro(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Call a function that writes nothing; replicas run it too."""
        return request("FCALL_RO", function, numkeys, *keys_and_args)


def _first_text(answers: Any) -> str:
    return replies.text(answers[0])


def _everywhere(answers: Any) -> list[bool]:
    return [all(known) for known in zip(*answers, strict=True)]
