"""Sorted set commands. All keys of a multi-key command must be in the same slot."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import (
    CommandArgs,
    OneOrMany,
    check_mutually_exclusive,
    flag_args,
    flatten_args,
    options,
)
from pycluster.client.commands.builders import blocking_request, request, scan_request
from pycluster.client.commands.replies import Cast
from pycluster.client.errors import UsageError
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument

Keys = Sequence[Argument] | Mapping[Any, float]
"""The keys of the input sorted sets, or a mapping from each key to its weight."""


def _limit_args(start: int | None, num: int | None) -> tuple[Argument, ...]:
    if start is None and num is None:
        return ()
    if start is None or num is None:
        raise UsageError("start (or offset) and num must be specified together")
    return ("LIMIT", start, num)


def _score_decoder(withscores: bool, cast: Cast = float) -> Callable[[Any], Any] | None:
    return replies.scored_members_decoder(cast) if withscores else None


def _source_args(keys: Keys, aggregate: str | None) -> tuple[Argument, ...]:
    """Return the numkeys, key, WEIGHTS and AGGREGATE arguments of a union or intersection."""
    weights: CommandArgs = ("WEIGHTS", *keys.values()) if isinstance(keys, Mapping) else ()
    return (len(keys), *keys, *weights, *options(aggregate=aggregate))


def _min_or_max(min: bool, max: bool) -> str:
    if min == max:
        raise UsageError("specify exactly one of min and max")
    return "MIN" if min else "MAX"


class SortedSetCommands[V: (bytes, str)](CommandSet[V]):
    """Commands on sorted sets, whose members are ordered by score."""

    @command
    def zadd(
        self,
        name: Argument,
        mapping: Mapping[Any, float],
        nx: bool = False,
        xx: bool = False,
        ch: bool = False,
        incr: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Request[int | float | None]:
        """Add members to a sorted set, or update the scores of existing members.

        Args:
            name: The key of the sorted set.
            mapping: Maps each member to its score.
            nx: Only add new members.
            xx: Only update existing members.
            ch: Also count members whose score changed.
            incr: Increment the score of the single member in ``mapping`` instead of setting it.
            gt: Update a score only if the new score is greater.
            lt: Update a score only if the new score is less.

        Returns:
            The number of members added. With ``incr``, the new score, or None if a condition prevented the
            update.
        """
        check_mutually_exclusive(nx=nx, xx=xx)
        check_mutually_exclusive(nx=nx, gt=gt, lt=lt)
        if not mapping or (incr and len(mapping) > 1):
            raise UsageError("mapping must have at least one member, and exactly one with incr")
        args = flag_args(nx=nx, xx=xx, gt=gt, lt=lt, ch=ch, incr=incr)
        members = tuple(arg for member, score in mapping.items() for arg in (score, member))
        decode = replies.as_float_or_none if incr else None
        return request("ZADD", name, *args, *members, decode=decode)

    @command
    def zincrby(self, name: Argument, amount: float, value: Argument) -> Request[float]:
        """Increment a member's score by ``amount`` and return the new score. A new member starts at 0."""
        return request("ZINCRBY", name, amount, value, decode=replies.as_float)

    @command
    def zrem(self, name: Argument, *values: Argument) -> Request[int]:
        """Remove members from a sorted set and return the number removed."""
        return request("ZREM", name, *values)

    @command
    def zcard(self, name: Argument) -> Request[int]:
        """Return the number of members in a sorted set."""
        return request("ZCARD", name)

    @command
    def zcount(self, name: Argument, min: Argument, max: Argument) -> Request[int]:
        """Return the number of members with scores between ``min`` and ``max``.

        A bound is a number (inclusive), a string such as ``"(5"`` (exclusive), ``"-inf"`` or ``"+inf"``.
        """
        return request("ZCOUNT", name, min, max)

    @command
    def zlexcount(self, name: Argument, min: Argument, max: Argument) -> Request[int]:
        """Return the number of members between ``min`` and ``max`` in lexicographical order.

        A bound is a string such as ``"[a"`` (inclusive) or ``"(a"`` (exclusive), or ``"-"`` or ``"+"`` for an
        open end.
        """
        return request("ZLEXCOUNT", name, min, max)

    @command
    def zscore(self, name: Argument, value: Argument) -> Request[float | None]:
        """Return the score of a member, or None if the member does not exist."""
        return request("ZSCORE", name, value, decode=replies.as_float_or_none)

    @command
    def zmscore(self, key: Argument, members: Iterable[Argument]) -> Request[list[float | None]]:
        """Return the scores of the given members, with None for each missing member."""
        return request("ZMSCORE", key, *members, decode=replies.as_floats)

    @command
    def zrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = float
    ) -> Request[Any]:
        """Return a member's zero-based rank by ascending score, or None if the member does not exist.

        With ``withscore``, the result is ``[rank, score]``.
        """
        decode = replies.rank_with_score_decoder(score_cast_func) if withscore else None
        return request("ZRANK", name, value, *flag_args(withscore=withscore), decode=decode)

    @command
    def zrevrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = float
    ) -> Request[Any]:
        """Return a member's zero-based rank by descending score. Otherwise the same as :meth:`zrank`."""
        decode = replies.rank_with_score_decoder(score_cast_func) if withscore else None
        return request("ZREVRANK", name, value, *flag_args(withscore=withscore), decode=decode)

    @command
    def zrange(
        self,
        name: Argument,
        start: Argument,
        end: Argument,
        desc: bool = False,
        withscores: bool = False,
        score_cast_func: Cast = float,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Request[list[Any]]:
        """Return a range of members by rank, by score (``byscore``) or lexicographically (``bylex``).

        With ``withscores``, the result is a list of ``(member, score)`` pairs.
        """
        check_mutually_exclusive(byscore=byscore, bylex=bylex)
        args = (
            flag_args(byscore=byscore, bylex=bylex, rev=desc)
            + _limit_args(offset, num)
            + flag_args(withscores=withscores)
        )
        return request("ZRANGE", name, start, end, *args, decode=_score_decoder(withscores, score_cast_func))

    @command
    def zrevrange(
        self,
        name: Argument,
        start: int,
        end: int,
        withscores: bool = False,
        score_cast_func: Cast = float,
    ) -> Request[list[Any]]:
        """Return the members ranked from ``start`` to ``end``, highest score first."""
        args = flag_args(withscores=withscores)
        return request(
            "ZREVRANGE", name, start, end, *args, decode=_score_decoder(withscores, score_cast_func)
        )

    @command
    def zrangestore(
        self,
        dest: Argument,
        name: Argument,
        start: Argument,
        end: Argument,
        byscore: bool = False,
        bylex: bool = False,
        desc: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Request[int]:
        """Store the range that :meth:`zrange` would return in ``dest``, and return its size."""
        check_mutually_exclusive(byscore=byscore, bylex=bylex)
        args = flag_args(byscore=byscore, bylex=bylex, rev=desc) + _limit_args(offset, num)
        return request("ZRANGESTORE", dest, name, start, end, *args)

    @command
    def zrangebyscore(
        self,
        name: Argument,
        min: Argument,
        max: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = float,
    ) -> Request[list[Any]]:
        """Return the members with scores between ``min`` and ``max``. See :meth:`zcount` for the bounds."""
        args = flag_args(withscores=withscores) + _limit_args(start, num)
        return request(
            "ZRANGEBYSCORE", name, min, max, *args, decode=_score_decoder(withscores, score_cast_func)
        )

    @command
    def zrevrangebyscore(
        self,
        name: Argument,
        max: Argument,
        min: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = float,
    ) -> Request[list[Any]]:
        """Return the members with scores between ``max`` and ``min``, highest score first."""
        args = flag_args(withscores=withscores) + _limit_args(start, num)
        return request(
            "ZREVRANGEBYSCORE", name, max, min, *args, decode=_score_decoder(withscores, score_cast_func)
        )

    @command
    def zrangebylex(
        self, name: Argument, min: Argument, max: Argument, start: int | None = None, num: int | None = None
    ) -> Request[list[V]]:
        """Return the members in a lexicographical range. See :meth:`zlexcount` for the bounds."""
        return request("ZRANGEBYLEX", name, min, max, *_limit_args(start, num))

    @command
    def zrevrangebylex(
        self, name: Argument, max: Argument, min: Argument, start: int | None = None, num: int | None = None
    ) -> Request[list[V]]:
        """Return the members in a lexicographical range, in reverse order. See :meth:`zrangebylex`."""
        return request("ZREVRANGEBYLEX", name, max, min, *_limit_args(start, num))

    @command
    def zremrangebyrank(self, name: Argument, min: int, max: int) -> Request[int]:
        """Remove the members ranked from ``min`` to ``max`` and return the number removed."""
        return request("ZREMRANGEBYRANK", name, min, max)

    @command
    def zremrangebyscore(self, name: Argument, min: Argument, max: Argument) -> Request[int]:
        """Remove the members with scores between ``min`` and ``max`` and return the number removed."""
        return request("ZREMRANGEBYSCORE", name, min, max)

    @command
    def zremrangebylex(self, name: Argument, min: Argument, max: Argument) -> Request[int]:
        """Remove the members in a lexicographical range and return the number removed."""
        return request("ZREMRANGEBYLEX", name, min, max)

    @command
    def zpopmin(self, name: Argument, count: int | None = None) -> Request[list[tuple[V, float]]]:
        """Remove up to ``count`` (default 1) lowest-scoring members and return ``(member, score)`` pairs."""
        args = () if count is None else (count,)
        return request("ZPOPMIN", name, *args, decode=replies.scored_members_decoder())

    @command
    def zpopmax(self, name: Argument, count: int | None = None) -> Request[list[tuple[V, float]]]:
        """Remove up to ``count`` (default 1) highest-scoring members and return ``(member, score)`` pairs."""
        args = () if count is None else (count,)
        return request("ZPOPMAX", name, *args, decode=replies.scored_members_decoder())

    @command
    def bzpopmin(self, keys: OneOrMany, timeout: float = 0) -> Request[tuple[V, V, float] | None]:
        """Pop the lowest-scoring member of the first non-empty sorted set, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely).

        Returns:
            ``(key, member, score)``, or None on timeout.
        """
        return blocking_request("BZPOPMIN", *flatten_args(keys), timeout, decode=replies.as_key_member_score)

    @command
    def bzpopmax(self, keys: OneOrMany, timeout: float = 0) -> Request[tuple[V, V, float] | None]:
        """Like :meth:`bzpopmin`, but pop the highest-scoring member. Returns None on timeout."""
        return blocking_request("BZPOPMAX", *flatten_args(keys), timeout, decode=replies.as_key_member_score)

    @command
    def zmpop(
        self, num_keys: int, keys: Sequence[Argument], min: bool = False, max: bool = False, count: int = 1
    ) -> Request[list[Any] | None]:
        """Pop up to ``count`` members with the lowest (``min``) or highest (``max``) scores.

        Returns:
            ``[key, [[member, score], ...]]`` for the first non-empty sorted set, with the scores as strings,
            or None if all are empty.
        """
        args = (num_keys, *keys, _min_or_max(min, max), *options(count=count))
        return request("ZMPOP", *args, decode=replies.zmpop_result)

    @command
    def bzmpop(
        self,
        timeout: float,
        numkeys: int,
        keys: Sequence[Argument],
        min: bool = False,
        max: bool = False,
        count: int = 1,
    ) -> Request[list[Any] | None]:
        """Like :meth:`zmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
        args = (timeout, numkeys, *keys, _min_or_max(min, max), *options(count=count))
        return blocking_request("BZMPOP", *args, decode=replies.zmpop_result)

    @command
    def zrandmember(self, key: Argument, count: int | None = None, withscores: bool = False) -> Request[Any]:
        """Return a random member of a sorted set, or a list of random members if ``count`` is given.

        With ``count`` and ``withscores``, the list alternates between members and scores.
        """
        if count is None:
            return request("ZRANDMEMBER", key)
        decode = replies.as_flat_scored_members if withscores else None
        return request("ZRANDMEMBER", key, count, *flag_args(withscores=withscores), decode=decode)

    @command
    def zdiff(self, keys: Sequence[Argument], withscores: bool = False) -> Request[list[Any]]:
        """Return the members of the first sorted set that are in none of the others.

        With ``withscores``, the list alternates between members and their scores as strings.
        """
        decode = replies.as_flat_scored_members if withscores else None
        return request("ZDIFF", len(keys), *keys, *flag_args(withscores=withscores), decode=decode)

    @command
    def zdiffstore(self, dest: Argument, keys: Sequence[Argument]) -> Request[int]:
        """Store the result of :meth:`zdiff` in ``dest`` and return its size."""
        return request("ZDIFFSTORE", dest, len(keys), *keys)

    @command
    def zinter(
        self, keys: Keys, aggregate: str | None = None, withscores: bool = False
    ) -> Request[list[Any]]:
        """Return the intersection of the sorted sets. Scores are summed unless ``aggregate`` is MIN or
        MAX.
        """
        args = _source_args(keys, aggregate) + flag_args(withscores=withscores)
        return request("ZINTER", *args, decode=_score_decoder(withscores))

    @command
    def zunion(
        self,
        keys: Keys,
        aggregate: str | None = None,
        withscores: bool = False,
        score_cast_func: Cast = float,
    ) -> Request[list[Any]]:
        """Return the union of the sorted sets. Scores are summed unless ``aggregate`` is MIN or MAX."""
        args = _source_args(keys, aggregate) + flag_args(withscores=withscores)
        return request("ZUNION", *args, decode=_score_decoder(withscores, score_cast_func))

    @command
    def zinterstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> Request[int]:
        """Store the intersection of the sorted sets in ``dest`` and return its size."""
        return request("ZINTERSTORE", dest, *_source_args(keys, aggregate))

    @command
    def zunionstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> Request[int]:
        """Store the union of the sorted sets in ``dest`` and return its size."""
        return request("ZUNIONSTORE", dest, *_source_args(keys, aggregate))

    @command
    def zintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> Request[int]:
        """Return the size of the intersection of the sorted sets. Counting stops at ``limit`` unless it
        is 0.
        """
        return request("ZINTERCARD", numkeys, *keys, *options(limit=limit))

    @command
    def zscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = float,
    ) -> Request[tuple[int, list[tuple[Any, Any]]]]:
        """Scan one page of a sorted set. Returns the next cursor (0 when done) and ``(member, score)``
        pairs.
        """
        args = options(match=match, count=count)
        decode = replies.scan_page_decoder(replies.scored_members_decoder(score_cast_func))
        return scan_request("ZSCAN", name, cursor, *args, decode=decode)
