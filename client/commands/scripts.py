"""Commands for server-side Lua scripts and functions. All keys of a call must be in the same slot."""

from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import CommandArgs, options
from pycluster.client.commands.builders import request
from pycluster.client.forks import defer_forks
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import BroadcastRequest, CommandSet, Request, command
from pycluster.client.protocol.resp import Argument, encode

CACHED_SCRIPTS_MAX: Final = 1_000
"""The maximum number of script sources that a client caches."""
AWAIT_REPLICA_LUA: Final = "if redis.await_replica then redis.await_replica() end"
"""Makes a script's reply wait for an in-sync replica on another host, if the server and its shard can."""


def _digest(script: Argument) -> str:
    with defer_forks():  # lazy import: loading OpenSSL is slow
        import hashlib

    return hashlib.sha1(encode(script), usedforsecurity=False).hexdigest()


def script_request(script: Argument, keys: Sequence[Argument], args: Sequence[Argument]) -> Request[Any]:
    """Build an EVALSHA request that falls back to EVAL if the node does not have the script."""
    return _evalsha_request("EVALSHA", _digest(script), script, (len(keys), *keys, *args))


def _evalsha_request(
    command: str, digest: Argument, script: Argument | None, args: tuple[Argument, ...]
) -> Request[Any]:
    built = request(command, digest, *args)
    if script is not None:
        built.noscript_fallback = (command.replace("SHA", ""), script, *args)
    return built


class ScriptCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for Lua scripts and function libraries."""

    @command
    def eval(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Run a Lua script and return its result: ``eval("return redis.call('GET', KEYS[1])", 1, "key")``.

        For a script that runs often, use ``register_script``, which sends only the script's digest.
        """
        return request("EVAL", script, numkeys, *keys_and_args)

    @command
    def eval_ro(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Run a read-only Lua script like :meth:`eval`. Replicas can serve this variant."""
        return request("EVAL_RO", script, numkeys, *keys_and_args)

    @command
    def evalsha(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Run a cached script by its SHA-1 digest and return its result.

        If the node does not have the script but this client loaded it earlier, the source is sent
        automatically. Otherwise ``NoScriptError`` is raised.
        """
        return _evalsha_request(
            "EVALSHA", sha, self.scripts.get(replies.as_str(sha)), (numkeys, *keys_and_args)
        )

    @command
    def evalsha_ro(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Run a read-only cached script by its SHA-1 digest, like :meth:`evalsha`."""
        return _evalsha_request(
            "EVALSHA_RO", sha, self.scripts.get(replies.as_str(sha)), (numkeys, *keys_and_args)
        )

    @command
    def script_load(self, script: str | bytes) -> BroadcastRequest[str]:
        """Load a script on all primaries and return its SHA-1 digest."""
        if len(self.scripts) < CACHED_SCRIPTS_MAX:
            self.scripts[_digest(script)] = script
        return BroadcastRequest(("SCRIPT", "LOAD", script), Access.IDEMPOTENT, _first_reply_as_str)

    @command
    def script_exists(self, *args: str | bytes) -> BroadcastRequest[list[bool]]:
        """Return, for each SHA-1 digest, whether every primary has the script cached."""
        return BroadcastRequest(("SCRIPT", "EXISTS", *args), READ, _exists_on_all_nodes)

    @command
    def script_flush(self, sync_type: str | None = None) -> BroadcastRequest[bool]:
        """Clear the script cache on all primaries and return True. ``sync_type`` is SYNC or ASYNC."""
        args: CommandArgs = () if sync_type is None else (sync_type,)
        return BroadcastRequest(("SCRIPT", "FLUSH", *args), Access.IDEMPOTENT, replies.all_succeeded)

    @command
    def function_load(self, code: str | bytes, replace: bool = False) -> BroadcastRequest[str]:
        """Load a function library on all primaries and return the library's name."""
        args: CommandArgs = ("REPLACE",) if replace else ()
        access = Access.IDEMPOTENT if replace else WRITE
        return BroadcastRequest(("FUNCTION", "LOAD", *args, code), access, replies.first_reply)

    @command
    def function_delete(self, library: str | bytes) -> BroadcastRequest[bool]:
        """Delete a function library from all primaries and return True."""
        return BroadcastRequest(("FUNCTION", "DELETE", library), WRITE, replies.all_succeeded)

    @command
    def function_flush(self, mode: str = "SYNC") -> BroadcastRequest[bool]:
        """Delete all function libraries from all primaries and return True."""
        return BroadcastRequest(("FUNCTION", "FLUSH", mode), Access.IDEMPOTENT, replies.all_succeeded)

    @command
    def function_list(self, library: str | None = "*", withcode: bool = False) -> Request[list[Any]]:
        """Describe the libraries whose names match a pattern, each as a list of alternating keys and
        values.
        """
        args: CommandArgs = options(libraryname=library) + ("WITHCODE",) * withcode
        return request("FUNCTION", "LIST", *args, decode=replies.flatten_maps)

    @command
    def function_dump(self) -> Request[bytes]:
        """Serialize all function libraries to a payload for :meth:`function_restore`."""
        built = request("FUNCTION", "DUMP")
        built.binary = True
        return built

    @command
    def function_restore(self, payload: bytes, policy: str | None = "APPEND") -> BroadcastRequest[bool]:
        """Restore the libraries from :meth:`function_dump` on all primaries and return True.

        ``policy`` is APPEND, REPLACE or FLUSH.
        """
        args: CommandArgs = () if policy is None else (policy,)
        return BroadcastRequest(("FUNCTION", "RESTORE", payload, *args), WRITE, replies.all_succeeded)

    @command
    def fcall(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Call a function from a loaded library and return its result."""
        return request("FCALL", function, numkeys, *keys_and_args)

    @command
    def fcall_ro(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Request[Any]:
        """Call a read-only function and return its result. Replicas can serve this variant."""
        return request("FCALL_RO", function, numkeys, *keys_and_args)


def _first_reply_as_str(node_replies: Any) -> str:
    return replies.as_str(node_replies[0])


def _exists_on_all_nodes(node_replies: Any) -> list[bool]:
    return [all(known) for known in zip(*node_replies, strict=True)]
