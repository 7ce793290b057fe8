"""Server and Pub/Sub commands. Most are broadcast to all primaries or sent to an arbitrary primary."""

from collections.abc import Sequence
from typing import Any

from pycluster.client.commands import info, replies
from pycluster.client.commands.builders import request
from pycluster.client.protocol.command_table import READ, Access
from pycluster.client.protocol.request import BroadcastRequest, CommandSet, Request, command
from pycluster.client.protocol.resp import Argument


def _all_pong(node_replies: Sequence[Any]) -> bool:
    return all(reply in (b"PONG", "PONG") for reply in node_replies)


def _discard(node_replies: Sequence[Any]) -> None:
    """Discard the replies. They are merged only if every primary replied OK."""


def _concatenate(node_replies: Sequence[Any]) -> list[Any]:
    return [item for reply in node_replies for item in reply]


class ServerCommands[V: (bytes, str)](CommandSet[V]):
    """Commands that apply to the entire cluster."""

    @command
    def ping(self) -> BroadcastRequest[bool]:
        """Ping all primaries and return True if every one replies PONG."""
        return BroadcastRequest(("PING",), READ, _all_pong)

    @command
    def dbsize(self) -> BroadcastRequest[int]:
        """Return the total number of keys on all primaries."""
        return BroadcastRequest(("DBSIZE",), READ, sum)

    @command
    def keys(self, pattern: Argument = "*") -> BroadcastRequest[list[V]]:
        """Return all keys that match a glob pattern. Prefer ``scan_iter``, which does not block the
        servers.
        """
        return BroadcastRequest(("KEYS", pattern), READ, _concatenate)

    @command
    def randomkey(self) -> Request[V | None]:
        """Return a random key from an arbitrary primary, or None if that primary has no keys."""
        return request("RANDOMKEY")

    @command
    def flush_all(self, *, lazily: bool = False) -> BroadcastRequest[None]:
        """Delete all keys on all primaries. With ``lazily``, their memory is freed in the background."""
        return BroadcastRequest(("FLUSHALL", "ASYNC" if lazily else "SYNC"), Access.WRITE, _discard)

    @command
    def flushall(self, asynchronous: bool = False) -> BroadcastRequest[bool]:
        """Delete all keys on all primaries and return True. This is the redis-py form of
        :meth:`flush_all`.
        """
        command_args = ("FLUSHALL", "ASYNC" if asynchronous else "SYNC")
        return BroadcastRequest(command_args, Access.WRITE, replies.all_succeeded)

    @command
    def flushdb(self, asynchronous: bool = False) -> BroadcastRequest[bool]:
        """Delete all keys in the selected database and return True."""
        command_args = ("FLUSHDB", "ASYNC" if asynchronous else "SYNC")
        return BroadcastRequest(command_args, Access.WRITE, replies.all_succeeded)

    @command
    def publish(self, channel: Argument, message: Argument) -> Request[int]:
        """Publish a message to all subscribers of a channel.

        Returns the number of subscribers on the node that received the command, not in the entire cluster.
        """
        return request("PUBLISH", channel, message).replace(use_token=False)

    @command
    def spublish(self, shard_channel: Argument, message: Argument) -> Request[int]:
        """Publish a message to a shard channel and return the number of subscribers."""
        return request("SPUBLISH", shard_channel, message).replace(use_token=False)

    @command
    def time(self) -> Request[tuple[int, int]]:
        """Return the current Unix time of an arbitrary primary as ``(seconds, microseconds)``."""
        return request("TIME", decode=lambda reply: (int(reply[0]), int(reply[1])))

    @command
    def echo(self, value: Argument) -> Request[V]:
        """Send ``value`` to an arbitrary primary and return its echo."""
        return request("ECHO", value)

    @command
    def info(self, section: str | None = None, *args: str) -> Request[dict[str, Any]]:
        """Return the INFO fields of one primary as a dict. To query all of them, use
        ``execute_all("INFO")``.
        """
        return request("INFO", *(() if section is None else (section,)), *args, decode=info.parse)

    @command
    def config_get(self, pattern: Argument = "*", *args: Argument) -> Request[dict[str, str]]:
        """Return the settings of one primary whose names match the glob patterns."""
        return request("CONFIG", "GET", pattern, *args, decode=_decode_settings)

    @command
    def config_set(self, name: Argument, value: Argument, *args: Argument) -> BroadcastRequest[bool]:
        """Change a setting on all nodes and return True. ``args`` holds additional names and values."""
        command_args = ("CONFIG", "SET", name, value, *args)
        return BroadcastRequest(command_args, Access.IDEMPOTENT, replies.all_succeeded, replicas=True)

    @command
    def pubsub_channels(self, pattern: Argument = "*") -> BroadcastRequest[list[V]]:
        """Return the channels that match ``pattern`` and have at least one subscriber on any node."""
        return BroadcastRequest(("PUBSUB", "CHANNELS", pattern), READ, _merge_distinct, replicas=True)

    @command
    def pubsub_numsub(self, *args: Argument) -> BroadcastRequest[list[tuple[V, int]]]:
        """Return a ``(channel, subscriber count)`` pair for each channel, summed over all nodes."""
        return BroadcastRequest(("PUBSUB", "NUMSUB", *args), READ, _sum_subscriber_counts, replicas=True)

    @command
    def pubsub_numpat(self) -> BroadcastRequest[int]:
        """Return the number of subscribed patterns, summed over all nodes."""
        return BroadcastRequest(("PUBSUB", "NUMPAT"), READ, sum, replicas=True)


def _decode_settings(reply: Any) -> dict[str, str]:
    return {replies.as_str(name): replies.as_str(value) for name, value in replies.as_dict(reply).items()}


def _merge_distinct(node_replies: Sequence[Any]) -> list[Any]:
    return list(dict.fromkeys(_concatenate(node_replies)))


def _sum_subscriber_counts(node_replies: Sequence[Any]) -> list[tuple[Any, int]]:
    counts = [replies.as_dict(reply) for reply in node_replies]
    return [(name, sum(int(count[name]) for count in counts)) for name in counts[0]]
