"""Commands to all primaries together, or to any of them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from pycluster.client.commands import info, replies
from pycluster.client.commands.building import request
from pycluster.client.protocol.command_table import READ, Access
from pycluster.client.protocol.request import BroadcastRequest, CommandSet, Request, V, command
from pycluster.client.protocol.resp import Argument


def _all_pong(answers: Sequence[Any]) -> bool:
    return all(answer in (b"PONG", "PONG") for answer in answers)


def _nothing(answers: Sequence[Any]) -> None:
    """Every primary answered OK, or merging would not have been reached."""


def _joined(answers: Sequence[Any]) -> list[Any]:
    return [one for answer in answers for one in answer]


class ServerCommands(CommandSet[V]):
    """The cluster as a whole."""

    @command
    def ping(self) -> BroadcastRequest[bool]:
        """True when every primary answered."""
        return BroadcastRequest(("PING",), READ, _all_pong)

    @command
    def dbsize(self) -> BroadcastRequest[int]:
        """The number of keys of all primaries."""
        return BroadcastRequest(("DBSIZE",), READ, sum)

    @command
    def keys(self, pattern: Argument = "*") -> BroadcastRequest[list[V]]:
        """All keys that match a glob pattern, at once: ``scan_iter`` does not hold the servers up."""
        return BroadcastRequest(("KEYS", pattern), READ, _joined)

    @command
    def randomkey(self) -> Request[V | None]:
        """A key at random, of any primary; None if that has none."""
        return request("RANDOMKEY")

    @command
    def flush_all(self, *, lazily: bool = False) -> BroadcastRequest[None]:
        """Delete all keys on all primaries; ``lazily``: their memory is freed in the background."""
        return BroadcastRequest(("FLUSHALL", "ASYNC" if lazily else "SYNC"), Access.IDEMPOTENT, _nothing)

    @command
    def flushall(self, asynchronous: bool = False) -> BroadcastRequest[bool]:
        """As :meth:`flush_all`; returns True."""
        words = ("FLUSHALL", "ASYNC" if asynchronous else "SYNC")
        return BroadcastRequest(words, Access.IDEMPOTENT, replies.every)

    @command
    def flushdb(self, asynchronous: bool = False) -> BroadcastRequest[bool]:
        """As :meth:`flushall`, for the database that is selected; a cluster has one."""
        words = ("FLUSHDB", "ASYNC" if asynchronous else "SYNC")
        return BroadcastRequest(words, Access.IDEMPOTENT, replies.every)

    @command
    def publish(self, channel: Argument, message: Argument) -> Request[int]:
        """Send a message to all subscribers; returns how many of them one node has."""
        return request("PUBLISH", channel, message)

    @command
    def spublish(self, shard_channel: Argument, message: Argument) -> Request[int]:
        """Send a message to the subscribers of a sharded channel; returns how many there are."""
        return request("SPUBLISH", shard_channel, message)

    @command
    def time(self) -> Request[tuple[int, int]]:
        """The clock of one primary: seconds and microseconds."""
        return request("TIME", decode=lambda reply: (int(reply[0]), int(reply[1])))

    @command
    def echo(self, value: Argument) -> Request[V]:
        """The value, from any primary."""
        return request("ECHO", value)

    @command
    def info(self, section: str | None = None, *args: str) -> Request[dict[str, Any]]:
        """What one primary tells of itself; for all of them there is ``execute_all("INFO")``."""
        return request("INFO", *(() if section is None else (section,)), *args, decode=info.parse)

    @command
    def config_get(self, pattern: Argument = "*", *args: Argument) -> Request[dict[str, str]]:
        """Settings of one primary whose names match."""
        return request("CONFIG", "GET", pattern, *args, decode=_settings)

    @command
    def config_set(self, name: Argument, value: Argument, *args: Argument) -> BroadcastRequest[bool]:
        """Change a setting of all nodes; ``args`` are further names and values."""
        words = ("CONFIG", "SET", name, value, *args)
        return BroadcastRequest(words, Access.IDEMPOTENT, replies.every, replicas=True)

    @command
    def pubsub_channels(self, pattern: Argument = "*") -> BroadcastRequest[list[V]]:
        """Channels that anybody has subscribed to."""
        return BroadcastRequest(("PUBSUB", "CHANNELS", pattern), READ, _distinct, replicas=True)

    @command
    def pubsub_numsub(self, *args: Argument) -> BroadcastRequest[list[tuple[V, int]]]:
        """How many subscribers channels have."""
        return BroadcastRequest(("PUBSUB", "NUMSUB", *args), READ, _added_up, replicas=True)

    @command
    def pubsub_numpat(self) -> BroadcastRequest[int]:
        """How many patterns are subscribed to."""
        return BroadcastRequest(("PUBSUB", "NUMPAT"), READ, sum, replicas=True)


def _settings(reply: Any) -> dict[str, str]:
    return {replies.text(name): replies.text(value) for name, value in replies.as_dict(reply).items()}


def _distinct(answers: Sequence[Any]) -> list[Any]:
    return list(dict.fromkeys(_joined(answers)))


def _added_up(answers: Sequence[Any]) -> list[tuple[Any, int]]:
    counts = [replies.as_dict(answer) for answer in answers]
    return [(name, sum(int(count[name]) for count in counts)) for name in counts[0]]
