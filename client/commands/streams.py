"""Commands on streams."""

from collections.abc import Mapping, Sequence
from typing import Any

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import (
    CommandArgs,
    check_mutually_exclusive,
    flag_args,
    flatten_args,
    flatten_mapping,
    options,
)
from pycluster.client.commands.builders import blocking_request, request
from pycluster.client.errors import UsageError
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument

Entry = tuple[Any, dict[Any, Any] | None]
"""A stream entry: its ID and its fields. The fields are None if the entry has been deleted."""


def _trim_args(
    maxlen: int | None, minid: Argument | None, limit: int | None, *, approximate: bool
) -> tuple[Argument, ...]:
    """Return the MAXLEN or MINID arguments that trim a stream."""
    check_mutually_exclusive(maxlen=maxlen, minid=minid)
    if maxlen is None and minid is None:
        return ()
    args: tuple[Argument, ...] = ("MAXLEN",) if minid is None else ("MINID",)
    args += ("~",) * approximate
    bound = maxlen if minid is None else minid
    return args + (() if bound is None else (bound,)) + options(limit=limit)


def _read_request(
    args: CommandArgs, streams: Mapping[Any, Argument], count: int | None, block: int | None, *extra_args: str
) -> Request[Any]:
    """Build an XREAD or XREADGROUP request. ``block`` is in milliseconds; 0 blocks indefinitely."""
    if not streams:
        raise UsageError("at least one stream is required")
    args += (*options(count=count, block=block), *extra_args, "STREAMS", *streams, *streams.values())
    return blocking_request(*args, decode=replies.as_streams)


class StreamCommands[V: (bytes, str)](CommandSet[V]):
    """Commands on streams and consumer groups."""

    @command
    def xadd(
        self,
        name: Argument,
        fields: Mapping[Any, Argument],
        id: Argument = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        nomkstream: bool = False,
        minid: Argument | None = None,
        limit: int | None = None,
    ) -> Request[V | None]:
        """Append an entry to a stream and return its ID.

        Args:
            name: The key of the stream.
            fields: The entry's fields and values.
            id: The entry's ID. With ``*``, the server generates one.
            maxlen: Trim the stream to this length.
            approximate: Allow trimming to leave some extra entries, which is faster.
            nomkstream: If the stream does not exist, return None instead of creating it.
            minid: Remove entries with IDs lower than this one.
            limit: The maximum number of entries that trimming removes.
        """
        if not fields:
            raise UsageError("a stream entry requires at least one field")
        args = flag_args(nomkstream=nomkstream) + _trim_args(maxlen, minid, limit, approximate=approximate)
        return request("XADD", name, *args, id, *flatten_mapping(fields))

    @command
    def xlen(self, name: Argument) -> Request[int]:
        """Return the number of entries in a stream."""
        return request("XLEN", name)

    @command
    def xrange(
        self, name: Argument, min: Argument = "-", max: Argument = "+", count: int | None = None
    ) -> Request[list[Entry]]:
        """Return the entries with IDs from ``min`` to ``max`` as ``(id, fields)`` pairs."""
        return request("XRANGE", name, min, max, *options(count=count), decode=replies.as_stream_entries)

    @command
    def xrevrange(
        self, name: Argument, max: Argument = "+", min: Argument = "-", count: int | None = None
    ) -> Request[list[Entry]]:
        """Return the entries with IDs from ``max`` down to ``min`` as ``(id, fields)`` pairs, newest
        first.
        """
        return request("XREVRANGE", name, max, min, *options(count=count), decode=replies.as_stream_entries)

    @command
    def xread(
        self, streams: Mapping[Any, Argument], count: int | None = None, block: int | None = None
    ) -> Request[list[list[Any]]]:
        """Read the entries after the given ID of each stream, and return a list of ``[stream, entries]``.

        With ``block``, wait for up to that many milliseconds for new entries (0 waits indefinitely).
        """
        return _read_request(("XREAD",), streams, count, block)

    @command
    def xreadgroup(
        self,
        groupname: str | bytes,
        consumername: str | bytes,
        streams: Mapping[Any, Argument],
        count: int | None = None,
        block: int | None = None,
        noack: bool = False,
        claim_min_idle_time: int | None = None,
    ) -> Request[list[list[Any]]]:
        """Read entries as a consumer in a group, and return a list of ``[stream, entries]``.

        The ID ``>`` requests entries that have not been delivered to the group yet.
        """
        args: tuple[Argument, ...] = ("XREADGROUP", "GROUP", groupname, consumername)
        args += options(claim=claim_min_idle_time)
        return _read_request(args, streams, count, block, *("NOACK",) * noack)

    @command
    def xdel(self, name: Argument, *ids: Argument) -> Request[int]:
        """Delete entries from a stream and return the number deleted."""
        return request("XDEL", name, *ids)

    @command
    def xtrim(
        self,
        name: Argument,
        maxlen: int | None = None,
        approximate: bool = True,
        minid: Argument | None = None,
        limit: int | None = None,
    ) -> Request[int]:
        """Trim a stream and return the number of entries removed. See :meth:`xadd` for the options."""
        if maxlen is None and minid is None:
            raise UsageError("specify maxlen or minid")
        return request("XTRIM", name, *_trim_args(maxlen, minid, limit, approximate=approximate))

    @command
    def xack(self, name: Argument, groupname: Argument, *ids: Argument) -> Request[int]:
        """Acknowledge entries for a consumer group and return how many of them were pending."""
        return request("XACK", name, groupname, *ids)

    @command
    def xpending(self, name: Argument, groupname: Argument) -> Request[dict[str, Any]]:
        """Return a summary of a consumer group's pending entries.

        The dict holds their number (``pending_summary``), their lowest and highest IDs (``min``, ``max``) and
        the count for each consumer (``consumers``).
        """
        return request("XPENDING", name, groupname, decode=replies.pending_summary)

    @command
    def xpending_range(
        self,
        name: Argument,
        groupname: Argument,
        min: Argument,
        max: Argument,
        count: int,
        consumername: Argument | None = None,
        idle: int | None = None,
    ) -> Request[list[dict[str, Any]]]:
        """Return the details of each pending entry with an ID from ``min`` to ``max``.

        With ``idle``, only entries that were delivered at least that many milliseconds ago are included.
        """
        args = (*options(idle=idle), min, max, count, *(() if consumername is None else (consumername,)))
        return request("XPENDING", name, groupname, *args, decode=replies.pending_entries)

    @command
    def xclaim(
        self,
        name: Argument,
        groupname: Argument,
        consumername: Argument,
        min_idle_time: int,
        message_ids: Sequence[Argument],
        idle: int | None = None,
        time: int | None = None,
        retrycount: int | None = None,
        force: bool = False,
        justid: bool = False,
    ) -> Request[list[Any]]:
        """Transfer pending entries that have been idle for at least ``min_idle_time`` ms to ``consumername``.

        Returns the claimed entries, or only their IDs with ``justid``.
        """
        args = (*flatten_args(message_ids), *options(idle=idle, time=time, retrycount=retrycount))
        args += flag_args(force=force, justid=justid)
        decode = None if justid else replies.as_stream_entries
        return request("XCLAIM", name, groupname, consumername, min_idle_time, *args, decode=decode)

    @command
    def xautoclaim(
        self,
        name: Argument,
        groupname: Argument,
        consumername: Argument,
        min_idle_time: int,
        start_id: Argument = "0-0",
        count: int | None = None,
        justid: bool = False,
    ) -> Request[list[Any]]:
        """Like :meth:`xclaim`, but scan from ``start_id`` for entries that have been idle long enough.

        Returns:
            A list of the next start ID, the claimed entries and the IDs of deleted entries. With ``justid``,
            only the IDs of the claimed entries.
        """
        args = (
            name,
            groupname,
            consumername,
            min_idle_time,
            start_id,
            *options(count=count),
            *flag_args(justid=justid),
        )
        return request("XAUTOCLAIM", *args, decode=_claimed_ids if justid else replies.autoclaim_result)

    @command
    def xgroup_create(
        self,
        name: Argument,
        groupname: Argument,
        id: Argument = "$",
        mkstream: bool = False,
        entries_read: int | None = None,
    ) -> Request[bool]:
        """Create a consumer group that starts reading after ``id`` (``$`` is the last entry). Returns True.

        With ``mkstream``, the stream is created if it does not exist.
        """
        args = flag_args(mkstream=mkstream) + options(entriesread=entries_read)
        return request("XGROUP", "CREATE", name, groupname, id, *args, decode=replies.as_bool)

    @command
    def xgroup_setid(
        self, name: Argument, groupname: Argument, id: Argument, entries_read: int | None = None
    ) -> Request[bool]:
        """Set a consumer group's last delivered ID, so that it continues after ``id``. Returns True."""
        args = options(entriesread=entries_read)
        return request("XGROUP", "SETID", name, groupname, id, *args, decode=replies.as_bool)

    @command
    def xgroup_destroy(self, name: Argument, groupname: Argument) -> Request[bool]:
        """Delete a consumer group. Returns False if it did not exist."""
        return request("XGROUP", "DESTROY", name, groupname, decode=replies.as_bool)

    @command
    def xgroup_createconsumer(
        self, name: Argument, groupname: Argument, consumername: Argument
    ) -> Request[int]:
        """Create a consumer in a group. Returns 1 if it was created, or 0 if it already exists."""
        return request("XGROUP", "CREATECONSUMER", name, groupname, consumername)

    @command
    def xgroup_delconsumer(self, name: Argument, groupname: Argument, consumername: Argument) -> Request[int]:
        """Delete a consumer from a group and return the number of pending entries it had."""
        return request("XGROUP", "DELCONSUMER", name, groupname, consumername)

    @command
    def xinfo_stream(self, name: Argument, full: bool = False) -> Request[dict[str, Any]]:
        """Return information about a stream. With ``full``, include its entries, groups and consumers."""
        decode = replies.full_stream_info if full else replies.stream_info
        return request("XINFO", "STREAM", name, *flag_args(full=full), decode=decode)

    @command
    def xinfo_groups(self, name: Argument) -> Request[list[dict[str, Any]]]:
        """Return information about each consumer group of a stream."""
        return request("XINFO", "GROUPS", name, decode=replies.as_str_dicts)

    @command
    def xinfo_consumers(self, name: Argument, groupname: Argument) -> Request[list[dict[str, Any]]]:
        """Return information about each consumer in a group."""
        return request("XINFO", "CONSUMERS", name, groupname, decode=replies.as_str_dicts)


def _claimed_ids(reply: Any) -> Any:
    return reply[1]
