"""Geospatial commands. A geospatial index is a sorted set whose scores encode coordinates."""

from collections.abc import Callable, Sequence
from typing import Any

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import CommandArgs, check_mutually_exclusive, flag_args, options
from pycluster.client.commands.builders import request
from pycluster.client.errors import UsageError
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument


def _radius_args(
    radius: float,
    unit: str | None,
    *,
    dist: bool,
    coord: bool,
    hash_: bool,
    extra_args: CommandArgs,
    store: Argument | None,
    store_dist: Argument | None,
) -> tuple[CommandArgs, Callable[[Any], Any] | None]:
    """Return the GEORADIUS or GEORADIUSBYMEMBER arguments that follow the centre, and the reply decoder."""
    check_mutually_exclusive(store=store, store_dist=store_dist)
    store_args = options(store=store, storedist=store_dist)
    args = (
        radius,
        unit or "m",
        *flag_args(withcoord=coord, withdist=dist, withhash=hash_),
        *extra_args,
        *store_args,
    )
    return args, None if store_args else replies.geo_results_decoder(dist=dist, hash_=hash_, coord=coord)


def _count_args(count: int | None, any_: bool) -> tuple[Argument, ...]:
    if any_ and count is None:
        raise UsageError("the 'any' option requires 'count'")
    return options(count=count) + flag_args(any=any_)


def _sort_args(order: str | None) -> tuple[Argument, ...]:
    if order not in (None, "ASC", "DESC"):
        raise UsageError(f"sort must be ASC or DESC, not {order!r}")
    return () if order is None else (order,)


def _area_args(
    member: Argument | None,
    longitude: float | None,
    latitude: float | None,
    radius: float | None,
    width: float | None,
    height: float | None,
    unit: str,
) -> tuple[Argument, ...]:
    """Return the GEOSEARCH arguments for the centre and the shape of the search area."""
    if member is not None and longitude is None and latitude is None:
        centre: tuple[Argument, ...] = ("FROMMEMBER", member)
    elif member is None and longitude is not None and latitude is not None:
        centre = ("FROMLONLAT", longitude, latitude)
    else:
        raise UsageError("specify either a member, or both longitude and latitude")
    if radius is not None and width is None and height is None:
        return (*centre, "BYRADIUS", radius, unit)
    if radius is None and width is not None and height is not None:
        return (*centre, "BYBOX", width, height, unit)
    raise UsageError("specify either a radius, or both width and height")


class GeoCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for storing and searching locations by longitude and latitude."""

    @command
    def geoadd(
        self, name: Argument, values: Sequence[Argument], nx: bool = False, xx: bool = False, ch: bool = False
    ) -> Request[int]:
        """Add members to a geospatial index and return the number added.

        ``values`` is a flat sequence of longitude, latitude and member name, repeated for each member.
        """
        check_mutually_exclusive(nx=nx, xx=xx)
        if len(values) % 3:
            raise UsageError("values must be a flat sequence of longitude, latitude and name triples")
        return request("GEOADD", name, *flag_args(nx=nx, xx=xx, ch=ch), *values)

    @command
    def geodist(
        self, name: Argument, place1: Argument, place2: Argument, unit: str | None = None
    ) -> Request[float | None]:
        """Return the distance between two members, or None if either is missing.

        The distance is in metres unless ``unit`` is ``"km"``, ``"mi"`` or ``"ft"``.
        """
        args = () if unit is None else (unit,)
        return request("GEODIST", name, place1, place2, *args, decode=replies.as_float_or_none)

    @command
    def geohash(self, name: Argument, *values: Argument) -> Request[list[str | None]]:
        """Return the geohash string of each member, or None for a missing member."""
        return request("GEOHASH", name, *values, decode=replies.as_strs)

    @command
    def geopos(self, name: Argument, *values: Argument) -> Request[list[tuple[float, float] | None]]:
        """Return the ``(longitude, latitude)`` of each member, or None for a missing member."""
        return request("GEOPOS", name, *values, decode=replies.as_geo_positions)

    @command
    def geosearch(
        self,
        name: Argument,
        member: Argument | None = None,
        longitude: float | None = None,
        latitude: float | None = None,
        unit: str = "m",
        radius: float | None = None,
        width: float | None = None,
        height: float | None = None,
        sort: str | None = None,
        count: int | None = None,
        any: bool = False,
        withcoord: bool = False,
        withdist: bool = False,
        withhash: bool = False,
    ) -> Request[list[Any]]:
        """Find the members within a radius or box, centred on a member or on a longitude and latitude.

        Returns:
            A list of member names. With ``withdist``, ``withhash`` or ``withcoord``, each item is instead a
            list of the name followed by the requested distance, hash and coordinates, in that order.
        """
        args = _area_args(member, longitude, latitude, radius, width, height, unit)
        args += _sort_args(sort) + _count_args(count, any)
        args += flag_args(withcoord=withcoord, withdist=withdist, withhash=withhash)
        decode = replies.geo_results_decoder(dist=withdist, hash_=withhash, coord=withcoord)
        return request("GEOSEARCH", name, *args, decode=decode)

    @command
    def geosearchstore(
        self,
        dest: Argument,
        name: Argument,
        member: Argument | None = None,
        longitude: float | None = None,
        latitude: float | None = None,
        unit: str = "m",
        radius: float | None = None,
        width: float | None = None,
        height: float | None = None,
        sort: str | None = None,
        count: int | None = None,
        any: bool = False,
        storedist: bool = False,
    ) -> Request[int]:
        """Search like :meth:`geosearch`, store the matches in ``dest`` and return their number.

        With ``storedist``, each member's score is its distance from the centre.
        """
        args = _area_args(member, longitude, latitude, radius, width, height, unit)
        args += _sort_args(sort) + _count_args(count, any) + flag_args(storedist=storedist)
        return request("GEOSEARCHSTORE", dest, name, *args)

    @command
    def georadius(
        self,
        name: Argument,
        longitude: float,
        latitude: float,
        radius: float,
        unit: str | None = None,
        withdist: bool = False,
        withcoord: bool = False,
        withhash: bool = False,
        count: int | None = None,
        sort: str | None = None,
        store: Argument | None = None,
        store_dist: Argument | None = None,
        any: bool = False,
    ) -> Request[Any]:
        """Find the members within ``radius`` of a longitude and latitude. Superseded by :meth:`geosearch`."""
        args, decode = _radius_args(
            radius,
            unit,
            dist=withdist,
            coord=withcoord,
            hash_=withhash,
            extra_args=_count_args(count, any) + _sort_args(sort),
            store=store,
            store_dist=store_dist,
        )
        return request("GEORADIUS", name, longitude, latitude, *args, decode=decode)

    @command
    def georadiusbymember(
        self,
        name: Argument,
        member: Argument,
        radius: float,
        unit: str | None = None,
        withdist: bool = False,
        withcoord: bool = False,
        withhash: bool = False,
        count: int | None = None,
        sort: str | None = None,
        store: Argument | None = None,
        store_dist: Argument | None = None,
        any: bool = False,
    ) -> Request[Any]:
        """Find the members within ``radius`` of another member. Superseded by :meth:`geosearch`."""
        args, decode = _radius_args(
            radius,
            unit,
            dist=withdist,
            coord=withcoord,
            hash_=withhash,
            extra_args=_count_args(count, any) + _sort_args(sort),
            store=store,
            store_dist=store_dist,
        )
        return request("GEORADIUSBYMEMBER", name, member, *args, decode=decode)
