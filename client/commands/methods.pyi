"""All methods by kind of client, for type checkers. Made by scripts/generate client-types."""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Literal, overload

from pycluster.client.commands.arguments import Duration, ExpireCondition, OneOrMany, Timestamp
from pycluster.client.commands.replies import Cast
from pycluster.client.commands.search_results import AggregateResult, SearchResult
from pycluster.client.commands.search_schema import SchemaField
from pycluster.client.commands.sketches import Counts, ExpelledItems, Flags, TopItems
from pycluster.client.commands.sorted_sets import Keys
from pycluster.client.commands.streams import Entry
from pycluster.client.commands.vector_sets import Attributes, Quantization, Vector
from pycluster.client.pipelines.queue import Queued
from pycluster.client.protocol.resp import Argument

class _BlockingGenericCommands[V: (bytes, str)]:
    def delete(self, *keys: Argument) -> int:
        """Delete keys and return the number deleted. Sends one DEL per hash slot."""
    def unlink(self, *keys: Argument) -> int:
        """Delete keys like :meth:`delete`, but free large values in the background. Returns the number
        deleted.
        """
    def exists(self, *keys: Argument) -> int:
        """Return how many of the keys exist. A key that is passed twice is counted twice."""
    def touch(self, *keys: Argument) -> int:
        """Update the last access time of the keys and return how many of them exist."""
    def expire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Set a key's time to live in seconds.

        Args:
            name: The key to expire.
            time: The time to live, as an integer or a ``timedelta``.
            condition: ``"NX"``, ``"XX"``, ``"GT"`` or ``"LT"``. True means NX.
            xx: Set the expiry only if the key already has one.
            gt: Set the expiry only if it is later than the current one.
            lt: Set the expiry only if it is earlier than the current one.
            nx: Set the expiry only if the key has none.

        Returns:
            True if the expiry was set, False if the key does not exist or the condition is not met.
        """
    def pexpire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Set a key's time to live in milliseconds. Options and return value are as for :meth:`expire`."""
    def expireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Expire a key at a Unix time in seconds. Options and return value are as for :meth:`expire`."""
    def pexpireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Expire a key at a Unix time in milliseconds. Options and return value are as for :meth:`expire`."""
    def persist(self, name: Argument) -> bool:
        """Remove a key's expiry. Returns False if the key has no expiry or does not exist."""
    def ttl(self, name: Argument) -> int:
        """Return a key's time to live, rounded to seconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
    def pttl(self, name: Argument) -> int:
        """Return a key's time to live in milliseconds: -1 if it has no expiry, -2 if it does not exist."""
    def expiretime(self, key: Argument) -> int:
        """Return a key's expiry as a Unix time in seconds: -1 if it has none, -2 if the key does not
        exist.
        """
    def pexpiretime(self, key: Argument) -> int:
        """Return a key's expiry as a Unix time in milliseconds: -1 if it has none, -2 if the key does not
        exist.
        """
    def type(self, name: Argument) -> str:
        """Return a key's data type, such as ``"string"``, or ``"none"`` if the key does not exist."""
    def rename(self, src: Argument, dst: Argument) -> None:
        """Rename a key, overwriting ``dst`` if it exists. Both names must be in the same hash slot.

        Raises:
            ResponseError: ``src`` does not exist.
        """
    def renamenx(self, src: Argument, dst: Argument) -> bool:
        """Rename ``src`` to ``dst`` in the same hash slot. Returns False if ``dst`` already exists."""
    def copy(
        self,
        source: Argument,
        destination: Argument,
        destination_db: int | None = None,
        replace: bool = False,
    ) -> bool:
        """Copy a key to another key in the same hash slot.

        Returns False if ``source`` does not exist, or if ``destination`` exists and ``replace`` is not set.
        """
    def object_encoding(self, key: Argument) -> str | None:
        """Return the internal encoding of a key's value, such as ``"embstr"``, or None if the key is
        missing.
        """
    def memory_usage(self, key: Argument, samples: int | None = None) -> int | None:
        """Return the approximate memory usage of a key in bytes, or None if the key does not exist."""
    def dump(self, name: Argument) -> bytes | None:
        """Serialize a key's value for :meth:`restore`. Returns bytes, or None if the key does not exist."""
    def restore(
        self,
        name: Argument,
        ttl: int,
        value: bytes,
        replace: bool = False,
        absttl: bool = False,
        idletime: int | None = None,
        frequency: int | None = None,
    ) -> V:
        """Create a key from the output of :meth:`dump` and return OK.

        ``ttl`` is the time to live in milliseconds; 0 means no expiry.
        """

class _AsyncGenericCommands[V: (bytes, str)]:
    async def delete(self, *keys: Argument) -> int:
        """Delete keys and return the number deleted. Sends one DEL per hash slot."""
    async def unlink(self, *keys: Argument) -> int:
        """Delete keys like :meth:`delete`, but free large values in the background. Returns the number
        deleted.
        """
    async def exists(self, *keys: Argument) -> int:
        """Return how many of the keys exist. A key that is passed twice is counted twice."""
    async def touch(self, *keys: Argument) -> int:
        """Update the last access time of the keys and return how many of them exist."""
    async def expire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Set a key's time to live in seconds.

        Args:
            name: The key to expire.
            time: The time to live, as an integer or a ``timedelta``.
            condition: ``"NX"``, ``"XX"``, ``"GT"`` or ``"LT"``. True means NX.
            xx: Set the expiry only if the key already has one.
            gt: Set the expiry only if it is later than the current one.
            lt: Set the expiry only if it is earlier than the current one.
            nx: Set the expiry only if the key has none.

        Returns:
            True if the expiry was set, False if the key does not exist or the condition is not met.
        """
    async def pexpire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Set a key's time to live in milliseconds. Options and return value are as for :meth:`expire`."""
    async def expireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Expire a key at a Unix time in seconds. Options and return value are as for :meth:`expire`."""
    async def pexpireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> bool:
        """Expire a key at a Unix time in milliseconds. Options and return value are as for :meth:`expire`."""
    async def persist(self, name: Argument) -> bool:
        """Remove a key's expiry. Returns False if the key has no expiry or does not exist."""
    async def ttl(self, name: Argument) -> int:
        """Return a key's time to live, rounded to seconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
    async def pttl(self, name: Argument) -> int:
        """Return a key's time to live in milliseconds: -1 if it has no expiry, -2 if it does not exist."""
    async def expiretime(self, key: Argument) -> int:
        """Return a key's expiry as a Unix time in seconds: -1 if it has none, -2 if the key does not
        exist.
        """
    async def pexpiretime(self, key: Argument) -> int:
        """Return a key's expiry as a Unix time in milliseconds: -1 if it has none, -2 if the key does not
        exist.
        """
    async def type(self, name: Argument) -> str:
        """Return a key's data type, such as ``"string"``, or ``"none"`` if the key does not exist."""
    async def rename(self, src: Argument, dst: Argument) -> None:
        """Rename a key, overwriting ``dst`` if it exists. Both names must be in the same hash slot.

        Raises:
            ResponseError: ``src`` does not exist.
        """
    async def renamenx(self, src: Argument, dst: Argument) -> bool:
        """Rename ``src`` to ``dst`` in the same hash slot. Returns False if ``dst`` already exists."""
    async def copy(
        self,
        source: Argument,
        destination: Argument,
        destination_db: int | None = None,
        replace: bool = False,
    ) -> bool:
        """Copy a key to another key in the same hash slot.

        Returns False if ``source`` does not exist, or if ``destination`` exists and ``replace`` is not set.
        """
    async def object_encoding(self, key: Argument) -> str | None:
        """Return the internal encoding of a key's value, such as ``"embstr"``, or None if the key is
        missing.
        """
    async def memory_usage(self, key: Argument, samples: int | None = None) -> int | None:
        """Return the approximate memory usage of a key in bytes, or None if the key does not exist."""
    async def dump(self, name: Argument) -> bytes | None:
        """Serialize a key's value for :meth:`restore`. Returns bytes, or None if the key does not exist."""
    async def restore(
        self,
        name: Argument,
        ttl: int,
        value: bytes,
        replace: bool = False,
        absttl: bool = False,
        idletime: int | None = None,
        frequency: int | None = None,
    ) -> V:
        """Create a key from the output of :meth:`dump` and return OK.

        ``ttl`` is the time to live in milliseconds; 0 means no expiry.
        """

class _QueuedGenericCommands[V: (bytes, str)]:
    def delete(self, *keys: Argument) -> Queued[int]:
        """Delete keys and return the number deleted. Sends one DEL per hash slot."""
    def unlink(self, *keys: Argument) -> Queued[int]:
        """Delete keys like :meth:`delete`, but free large values in the background. Returns the number
        deleted.
        """
    def exists(self, *keys: Argument) -> Queued[int]:
        """Return how many of the keys exist. A key that is passed twice is counted twice."""
    def touch(self, *keys: Argument) -> Queued[int]:
        """Update the last access time of the keys and return how many of them exist."""
    def expire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Queued[bool]:
        """Set a key's time to live in seconds.

        Args:
            name: The key to expire.
            time: The time to live, as an integer or a ``timedelta``.
            condition: ``"NX"``, ``"XX"``, ``"GT"`` or ``"LT"``. True means NX.
            xx: Set the expiry only if the key already has one.
            gt: Set the expiry only if it is later than the current one.
            lt: Set the expiry only if it is earlier than the current one.
            nx: Set the expiry only if the key has none.

        Returns:
            True if the expiry was set, False if the key does not exist or the condition is not met.
        """
    def pexpire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Queued[bool]:
        """Set a key's time to live in milliseconds. Options and return value are as for :meth:`expire`."""
    def expireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Queued[bool]:
        """Expire a key at a Unix time in seconds. Options and return value are as for :meth:`expire`."""
    def pexpireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Queued[bool]:
        """Expire a key at a Unix time in milliseconds. Options and return value are as for :meth:`expire`."""
    def persist(self, name: Argument) -> Queued[bool]:
        """Remove a key's expiry. Returns False if the key has no expiry or does not exist."""
    def ttl(self, name: Argument) -> Queued[int]:
        """Return a key's time to live, rounded to seconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
    def pttl(self, name: Argument) -> Queued[int]:
        """Return a key's time to live in milliseconds: -1 if it has no expiry, -2 if it does not exist."""
    def expiretime(self, key: Argument) -> Queued[int]:
        """Return a key's expiry as a Unix time in seconds: -1 if it has none, -2 if the key does not
        exist.
        """
    def pexpiretime(self, key: Argument) -> Queued[int]:
        """Return a key's expiry as a Unix time in milliseconds: -1 if it has none, -2 if the key does not
        exist.
        """
    def type(self, name: Argument) -> Queued[str]:
        """Return a key's data type, such as ``"string"``, or ``"none"`` if the key does not exist."""
    def rename(self, src: Argument, dst: Argument) -> Queued[None]:
        """Rename a key, overwriting ``dst`` if it exists. Both names must be in the same hash slot.

        Raises:
            ResponseError: ``src`` does not exist.
        """
    def renamenx(self, src: Argument, dst: Argument) -> Queued[bool]:
        """Rename ``src`` to ``dst`` in the same hash slot. Returns False if ``dst`` already exists."""
    def copy(
        self,
        source: Argument,
        destination: Argument,
        destination_db: int | None = None,
        replace: bool = False,
    ) -> Queued[bool]:
        """Copy a key to another key in the same hash slot.

        Returns False if ``source`` does not exist, or if ``destination`` exists and ``replace`` is not set.
        """
    def object_encoding(self, key: Argument) -> Queued[str | None]:
        """Return the internal encoding of a key's value, such as ``"embstr"``, or None if the key is
        missing.
        """
    def memory_usage(self, key: Argument, samples: int | None = None) -> Queued[int | None]:
        """Return the approximate memory usage of a key in bytes, or None if the key does not exist."""
    def dump(self, name: Argument) -> Queued[bytes | None]:
        """Serialize a key's value for :meth:`restore`. Returns bytes, or None if the key does not exist."""
    def restore(
        self,
        name: Argument,
        ttl: int,
        value: bytes,
        replace: bool = False,
        absttl: bool = False,
        idletime: int | None = None,
        frequency: int | None = None,
    ) -> Queued[V]:
        """Create a key from the output of :meth:`dump` and return OK.

        ``ttl`` is the time to live in milliseconds; 0 means no expiry.
        """

class _BlockingGeoCommands[V: (bytes, str)]:
    def geoadd(
        self, name: Argument, values: Sequence[Argument], nx: bool = False, xx: bool = False, ch: bool = False
    ) -> int:
        """Add members to a geospatial index and return the number added.

        ``values`` is a flat sequence of longitude, latitude and member name, repeated for each member.
        """
    def geodist(
        self, name: Argument, place1: Argument, place2: Argument, unit: str | None = None
    ) -> float | None:
        """Return the distance between two members, or None if either is missing.

        The distance is in metres unless ``unit`` is ``"km"``, ``"mi"`` or ``"ft"``.
        """
    def geohash(self, name: Argument, *values: Argument) -> list[str | None]:
        """Return the geohash string of each member, or None for a missing member."""
    def geopos(self, name: Argument, *values: Argument) -> list[tuple[float, float] | None]:
        """Return the ``(longitude, latitude)`` of each member, or None for a missing member."""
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
    ) -> list[Any]:
        """Find the members within a radius or box, centred on a member or on a longitude and latitude.

        Returns:
            A list of member names. With ``withdist``, ``withhash`` or ``withcoord``, each item is instead a
            list of the name followed by the requested distance, hash and coordinates, in that order.
        """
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
    ) -> int:
        """Search like :meth:`geosearch`, store the matches in ``dest`` and return their number.

        With ``storedist``, each member's score is its distance from the centre.
        """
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
    ) -> Any:
        """Find the members within ``radius`` of a longitude and latitude. Superseded by :meth:`geosearch`."""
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
    ) -> Any:
        """Find the members within ``radius`` of another member. Superseded by :meth:`geosearch`."""

class _AsyncGeoCommands[V: (bytes, str)]:
    async def geoadd(
        self, name: Argument, values: Sequence[Argument], nx: bool = False, xx: bool = False, ch: bool = False
    ) -> int:
        """Add members to a geospatial index and return the number added.

        ``values`` is a flat sequence of longitude, latitude and member name, repeated for each member.
        """
    async def geodist(
        self, name: Argument, place1: Argument, place2: Argument, unit: str | None = None
    ) -> float | None:
        """Return the distance between two members, or None if either is missing.

        The distance is in metres unless ``unit`` is ``"km"``, ``"mi"`` or ``"ft"``.
        """
    async def geohash(self, name: Argument, *values: Argument) -> list[str | None]:
        """Return the geohash string of each member, or None for a missing member."""
    async def geopos(self, name: Argument, *values: Argument) -> list[tuple[float, float] | None]:
        """Return the ``(longitude, latitude)`` of each member, or None for a missing member."""
    async def geosearch(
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
    ) -> list[Any]:
        """Find the members within a radius or box, centred on a member or on a longitude and latitude.

        Returns:
            A list of member names. With ``withdist``, ``withhash`` or ``withcoord``, each item is instead a
            list of the name followed by the requested distance, hash and coordinates, in that order.
        """
    async def geosearchstore(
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
    ) -> int:
        """Search like :meth:`geosearch`, store the matches in ``dest`` and return their number.

        With ``storedist``, each member's score is its distance from the centre.
        """
    async def georadius(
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
    ) -> Any:
        """Find the members within ``radius`` of a longitude and latitude. Superseded by :meth:`geosearch`."""
    async def georadiusbymember(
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
    ) -> Any:
        """Find the members within ``radius`` of another member. Superseded by :meth:`geosearch`."""

class _QueuedGeoCommands[V: (bytes, str)]:
    def geoadd(
        self, name: Argument, values: Sequence[Argument], nx: bool = False, xx: bool = False, ch: bool = False
    ) -> Queued[int]:
        """Add members to a geospatial index and return the number added.

        ``values`` is a flat sequence of longitude, latitude and member name, repeated for each member.
        """
    def geodist(
        self, name: Argument, place1: Argument, place2: Argument, unit: str | None = None
    ) -> Queued[float | None]:
        """Return the distance between two members, or None if either is missing.

        The distance is in metres unless ``unit`` is ``"km"``, ``"mi"`` or ``"ft"``.
        """
    def geohash(self, name: Argument, *values: Argument) -> Queued[list[str | None]]:
        """Return the geohash string of each member, or None for a missing member."""
    def geopos(self, name: Argument, *values: Argument) -> Queued[list[tuple[float, float] | None]]:
        """Return the ``(longitude, latitude)`` of each member, or None for a missing member."""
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
    ) -> Queued[list[Any]]:
        """Find the members within a radius or box, centred on a member or on a longitude and latitude.

        Returns:
            A list of member names. With ``withdist``, ``withhash`` or ``withcoord``, each item is instead a
            list of the name followed by the requested distance, hash and coordinates, in that order.
        """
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
    ) -> Queued[int]:
        """Search like :meth:`geosearch`, store the matches in ``dest`` and return their number.

        With ``storedist``, each member's score is its distance from the centre.
        """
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
    ) -> Queued[Any]:
        """Find the members within ``radius`` of a longitude and latitude. Superseded by :meth:`geosearch`."""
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
    ) -> Queued[Any]:
        """Find the members within ``radius`` of another member. Superseded by :meth:`geosearch`."""

class _BlockingHashCommands[V: (bytes, str)]:
    def hget(self, name: Argument, key: Argument) -> V | None:
        """Return the value of the field ``key`` in the hash ``name``, or None if the field does not exist."""
    def hset(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
    ) -> int:
        """Set fields in a hash and return the number of fields that were newly added.

        Pass one field as ``key`` and ``value``, or several as ``mapping`` or as ``items`` (alternating fields
        and values).
        """
    def hsetnx(self, name: Argument, key: Argument, value: Argument) -> int:
        """Set a field only if it does not exist. Returns 1 if the field was set, otherwise 0."""
    def hmset(self, name: Argument, mapping: Mapping[Any, Argument]) -> bool:
        """Set the fields in ``mapping`` and return True. Use :meth:`hset` to get the number of new fields."""
    def hmget(self, name: Argument, keys: OneOrMany, *args: Argument) -> list[V | None]:
        """Return the values of the given fields, with None for each missing field."""
    def hgetall(self, name: Argument) -> dict[V, V]:
        """Return all fields and values of a hash as a dict."""
    def hkeys(self, name: Argument) -> list[V]:
        """Return all field names of a hash."""
    def hvals(self, name: Argument) -> list[V]:
        """Return all values of a hash."""
    def hlen(self, name: Argument) -> int:
        """Return the number of fields in a hash."""
    def hstrlen(self, name: Argument, key: Argument) -> int:
        """Return the length of a field's value in bytes, or 0 if the field does not exist."""
    def hexists(self, name: Argument, key: Argument) -> bool:
        """Return whether the field ``key`` exists in the hash ``name``."""
    def hdel(self, name: Argument, *keys: Argument) -> int:
        """Delete fields from a hash and return the number deleted."""
    def hincrby(self, name: Argument, key: Argument, amount: int = 1) -> int:
        """Increment a field by the integer ``amount`` and return the new value. A missing field counts
        as 0.
        """
    def hincrbyfloat(self, name: Argument, key: Argument, amount: float = 1.0) -> float:
        """Increment a field by the float ``amount`` and return the new value. A missing field counts as 0."""
    def hrandfield(
        self, key: Argument, count: int | None = None, withvalues: bool = False
    ) -> V | list[V] | None:
        """Return a random field of a hash, or a list of random fields if ``count`` is given.

        With ``count`` and ``withvalues``, the list alternates between fields and values.
        """
    def hscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> tuple[int, Any]:
        """Scan one page of a hash. Returns the next cursor (0 when done) and a dict of fields and values.

        With ``no_values``, the page is a list of fields instead.
        """
    def hgetdel(self, name: Argument, *keys: Argument) -> list[V | None]:
        """Delete fields from a hash and return their values, with None for each missing field."""
    def hgetex(
        self,
        name: Argument,
        *keys: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> list[V | None]:
        """Return the values of the given fields, and set their expiry or remove it (``persist``)."""
    def hsetex(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        data_persist_option: Literal["FNX", "FXX"] | None = None,
        keepttl: bool = False,
    ) -> int:
        """Set fields in a hash together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="FNX"``, the fields are set only if none of them exists; with ``"FXX"``,
        only if all of them exist.
        """
    def hexpire(
        self,
        name: Argument,
        seconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Set the time to live of hash fields, in seconds.

        Returns:
            One code per field: 1 if the expiry was set, 0 if the condition was not met, 2 if the field was
            deleted because the time has already passed, or -2 if the field does not exist.
        """
    def hpexpire(
        self,
        name: Argument,
        milliseconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Set the time to live of hash fields, in milliseconds. Returns the same codes as :meth:`hexpire`."""
    def hexpireat(
        self,
        name: Argument,
        unix_time_seconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Expire hash fields at a Unix time in seconds. Returns the same codes as :meth:`hexpire`."""
    def hpexpireat(
        self,
        name: Argument,
        unix_time_milliseconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Expire hash fields at a Unix time in milliseconds. Returns the same codes as :meth:`hexpire`."""
    def hpersist(self, name: Argument, *fields: Argument) -> list[int]:
        """Remove the expiry of hash fields.

        Returns:
            One code per field: 1 if the expiry was removed, -1 if the field had none, or -2 if the field does
            not exist.
        """
    def httl(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's time to live in seconds: -1 if it has no expiry, -2 if it does not exist."""
    def hpttl(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's time to live in milliseconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
    def hexpiretime(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's expiry as a Unix time in seconds: -1 if it has none, -2 if it is missing."""
    def hpexpiretime(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's expiry as a Unix time in milliseconds: -1 if it has none, -2 if it is
        missing.
        """

class _AsyncHashCommands[V: (bytes, str)]:
    async def hget(self, name: Argument, key: Argument) -> V | None:
        """Return the value of the field ``key`` in the hash ``name``, or None if the field does not exist."""
    async def hset(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
    ) -> int:
        """Set fields in a hash and return the number of fields that were newly added.

        Pass one field as ``key`` and ``value``, or several as ``mapping`` or as ``items`` (alternating fields
        and values).
        """
    async def hsetnx(self, name: Argument, key: Argument, value: Argument) -> int:
        """Set a field only if it does not exist. Returns 1 if the field was set, otherwise 0."""
    async def hmset(self, name: Argument, mapping: Mapping[Any, Argument]) -> bool:
        """Set the fields in ``mapping`` and return True. Use :meth:`hset` to get the number of new fields."""
    async def hmget(self, name: Argument, keys: OneOrMany, *args: Argument) -> list[V | None]:
        """Return the values of the given fields, with None for each missing field."""
    async def hgetall(self, name: Argument) -> dict[V, V]:
        """Return all fields and values of a hash as a dict."""
    async def hkeys(self, name: Argument) -> list[V]:
        """Return all field names of a hash."""
    async def hvals(self, name: Argument) -> list[V]:
        """Return all values of a hash."""
    async def hlen(self, name: Argument) -> int:
        """Return the number of fields in a hash."""
    async def hstrlen(self, name: Argument, key: Argument) -> int:
        """Return the length of a field's value in bytes, or 0 if the field does not exist."""
    async def hexists(self, name: Argument, key: Argument) -> bool:
        """Return whether the field ``key`` exists in the hash ``name``."""
    async def hdel(self, name: Argument, *keys: Argument) -> int:
        """Delete fields from a hash and return the number deleted."""
    async def hincrby(self, name: Argument, key: Argument, amount: int = 1) -> int:
        """Increment a field by the integer ``amount`` and return the new value. A missing field counts
        as 0.
        """
    async def hincrbyfloat(self, name: Argument, key: Argument, amount: float = 1.0) -> float:
        """Increment a field by the float ``amount`` and return the new value. A missing field counts as 0."""
    async def hrandfield(
        self, key: Argument, count: int | None = None, withvalues: bool = False
    ) -> V | list[V] | None:
        """Return a random field of a hash, or a list of random fields if ``count`` is given.

        With ``count`` and ``withvalues``, the list alternates between fields and values.
        """
    async def hscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> tuple[int, Any]:
        """Scan one page of a hash. Returns the next cursor (0 when done) and a dict of fields and values.

        With ``no_values``, the page is a list of fields instead.
        """
    async def hgetdel(self, name: Argument, *keys: Argument) -> list[V | None]:
        """Delete fields from a hash and return their values, with None for each missing field."""
    async def hgetex(
        self,
        name: Argument,
        *keys: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> list[V | None]:
        """Return the values of the given fields, and set their expiry or remove it (``persist``)."""
    async def hsetex(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        data_persist_option: Literal["FNX", "FXX"] | None = None,
        keepttl: bool = False,
    ) -> int:
        """Set fields in a hash together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="FNX"``, the fields are set only if none of them exists; with ``"FXX"``,
        only if all of them exist.
        """
    async def hexpire(
        self,
        name: Argument,
        seconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Set the time to live of hash fields, in seconds.

        Returns:
            One code per field: 1 if the expiry was set, 0 if the condition was not met, 2 if the field was
            deleted because the time has already passed, or -2 if the field does not exist.
        """
    async def hpexpire(
        self,
        name: Argument,
        milliseconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Set the time to live of hash fields, in milliseconds. Returns the same codes as :meth:`hexpire`."""
    async def hexpireat(
        self,
        name: Argument,
        unix_time_seconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Expire hash fields at a Unix time in seconds. Returns the same codes as :meth:`hexpire`."""
    async def hpexpireat(
        self,
        name: Argument,
        unix_time_milliseconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> list[int]:
        """Expire hash fields at a Unix time in milliseconds. Returns the same codes as :meth:`hexpire`."""
    async def hpersist(self, name: Argument, *fields: Argument) -> list[int]:
        """Remove the expiry of hash fields.

        Returns:
            One code per field: 1 if the expiry was removed, -1 if the field had none, or -2 if the field does
            not exist.
        """
    async def httl(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's time to live in seconds: -1 if it has no expiry, -2 if it does not exist."""
    async def hpttl(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's time to live in milliseconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
    async def hexpiretime(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's expiry as a Unix time in seconds: -1 if it has none, -2 if it is missing."""
    async def hpexpiretime(self, key: Argument, *fields: Argument) -> list[int]:
        """Return each field's expiry as a Unix time in milliseconds: -1 if it has none, -2 if it is
        missing.
        """

class _QueuedHashCommands[V: (bytes, str)]:
    def hget(self, name: Argument, key: Argument) -> Queued[V | None]:
        """Return the value of the field ``key`` in the hash ``name``, or None if the field does not exist."""
    def hset(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
    ) -> Queued[int]:
        """Set fields in a hash and return the number of fields that were newly added.

        Pass one field as ``key`` and ``value``, or several as ``mapping`` or as ``items`` (alternating fields
        and values).
        """
    def hsetnx(self, name: Argument, key: Argument, value: Argument) -> Queued[int]:
        """Set a field only if it does not exist. Returns 1 if the field was set, otherwise 0."""
    def hmset(self, name: Argument, mapping: Mapping[Any, Argument]) -> Queued[bool]:
        """Set the fields in ``mapping`` and return True. Use :meth:`hset` to get the number of new fields."""
    def hmget(self, name: Argument, keys: OneOrMany, *args: Argument) -> Queued[list[V | None]]:
        """Return the values of the given fields, with None for each missing field."""
    def hgetall(self, name: Argument) -> Queued[dict[V, V]]:
        """Return all fields and values of a hash as a dict."""
    def hkeys(self, name: Argument) -> Queued[list[V]]:
        """Return all field names of a hash."""
    def hvals(self, name: Argument) -> Queued[list[V]]:
        """Return all values of a hash."""
    def hlen(self, name: Argument) -> Queued[int]:
        """Return the number of fields in a hash."""
    def hstrlen(self, name: Argument, key: Argument) -> Queued[int]:
        """Return the length of a field's value in bytes, or 0 if the field does not exist."""
    def hexists(self, name: Argument, key: Argument) -> Queued[bool]:
        """Return whether the field ``key`` exists in the hash ``name``."""
    def hdel(self, name: Argument, *keys: Argument) -> Queued[int]:
        """Delete fields from a hash and return the number deleted."""
    def hincrby(self, name: Argument, key: Argument, amount: int = 1) -> Queued[int]:
        """Increment a field by the integer ``amount`` and return the new value. A missing field counts
        as 0.
        """
    def hincrbyfloat(self, name: Argument, key: Argument, amount: float = 1.0) -> Queued[float]:
        """Increment a field by the float ``amount`` and return the new value. A missing field counts as 0."""
    def hrandfield(
        self, key: Argument, count: int | None = None, withvalues: bool = False
    ) -> Queued[V | list[V] | None]:
        """Return a random field of a hash, or a list of random fields if ``count`` is given.

        With ``count`` and ``withvalues``, the list alternates between fields and values.
        """
    def hscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> Queued[tuple[int, Any]]:
        """Scan one page of a hash. Returns the next cursor (0 when done) and a dict of fields and values.

        With ``no_values``, the page is a list of fields instead.
        """
    def hgetdel(self, name: Argument, *keys: Argument) -> Queued[list[V | None]]:
        """Delete fields from a hash and return their values, with None for each missing field."""
    def hgetex(
        self,
        name: Argument,
        *keys: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> Queued[list[V | None]]:
        """Return the values of the given fields, and set their expiry or remove it (``persist``)."""
    def hsetex(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        data_persist_option: Literal["FNX", "FXX"] | None = None,
        keepttl: bool = False,
    ) -> Queued[int]:
        """Set fields in a hash together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="FNX"``, the fields are set only if none of them exists; with ``"FXX"``,
        only if all of them exist.
        """
    def hexpire(
        self,
        name: Argument,
        seconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Queued[list[int]]:
        """Set the time to live of hash fields, in seconds.

        Returns:
            One code per field: 1 if the expiry was set, 0 if the condition was not met, 2 if the field was
            deleted because the time has already passed, or -2 if the field does not exist.
        """
    def hpexpire(
        self,
        name: Argument,
        milliseconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Queued[list[int]]:
        """Set the time to live of hash fields, in milliseconds. Returns the same codes as :meth:`hexpire`."""
    def hexpireat(
        self,
        name: Argument,
        unix_time_seconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Queued[list[int]]:
        """Expire hash fields at a Unix time in seconds. Returns the same codes as :meth:`hexpire`."""
    def hpexpireat(
        self,
        name: Argument,
        unix_time_milliseconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Queued[list[int]]:
        """Expire hash fields at a Unix time in milliseconds. Returns the same codes as :meth:`hexpire`."""
    def hpersist(self, name: Argument, *fields: Argument) -> Queued[list[int]]:
        """Remove the expiry of hash fields.

        Returns:
            One code per field: 1 if the expiry was removed, -1 if the field had none, or -2 if the field does
            not exist.
        """
    def httl(self, key: Argument, *fields: Argument) -> Queued[list[int]]:
        """Return each field's time to live in seconds: -1 if it has no expiry, -2 if it does not exist."""
    def hpttl(self, key: Argument, *fields: Argument) -> Queued[list[int]]:
        """Return each field's time to live in milliseconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
    def hexpiretime(self, key: Argument, *fields: Argument) -> Queued[list[int]]:
        """Return each field's expiry as a Unix time in seconds: -1 if it has none, -2 if it is missing."""
    def hpexpiretime(self, key: Argument, *fields: Argument) -> Queued[list[int]]:
        """Return each field's expiry as a Unix time in milliseconds: -1 if it has none, -2 if it is
        missing.
        """

class _BlockingListCommands[V: (bytes, str)]:
    def lpush(self, name: Argument, *values: Argument) -> int:
        """Push values onto the head of a list, one at a time, and return the list's new length."""
    def rpush(self, name: Argument, *values: Argument) -> int:
        """Append values to the tail of a list and return the list's new length."""
    def lpushx(self, name: Argument, *values: Argument) -> int:
        """Push values onto the head of an existing list. Returns the new length, or 0 if there is no list."""
    def rpushx(self, name: Argument, *values: Argument) -> int:
        """Append values to an existing list. Returns the new length, or 0 if there is no list."""
    def lpop(self, name: Argument, count: int | None = None) -> V | list[V] | None:
        """Remove and return the first element, or a list of the first ``count`` elements.

        Returns None if the list does not exist.
        """
    def rpop(self, name: Argument, count: int | None = None) -> V | list[V] | None:
        """Remove and return the last element, or a list of the last ``count`` elements.

        Returns None if the list does not exist.
        """
    def llen(self, name: Argument) -> int:
        """Return the length of a list, or 0 if it does not exist."""
    def lindex(self, name: Argument, index: int) -> V | None:
        """Return the element at ``index``, or None if it is out of range. Negative indexes count from the
        end.
        """
    def lrange(self, name: Argument, start: int, end: int) -> list[V]:
        """Return the elements from ``start`` to ``end``, inclusive. Negative indexes count from the end."""
    def lset(self, name: Argument, index: int, value: Argument) -> bool:
        """Replace the element at ``index`` and return True. Raises ``ResponseError`` if it does not exist."""
    def linsert(self, name: Argument, where: str, refvalue: Argument, value: Argument) -> int:
        """Insert ``value`` next to the first occurrence of ``refvalue``; ``where`` is BEFORE or AFTER.

        Returns the list's new length, or -1 if ``refvalue`` was not found.
        """
    def lrem(self, name: Argument, count: int, value: Argument) -> int:
        """Remove up to ``count`` occurrences of ``value`` and return the number removed.

        A positive ``count`` searches from the head, a negative one from the tail, and 0 removes all.
        """
    def ltrim(self, name: Argument, start: int, end: int) -> bool:
        """Trim a list to the elements from ``start`` to ``end``, inclusive, and return True."""
    def lpos(
        self,
        name: Argument,
        value: Argument,
        rank: int | None = None,
        count: int | None = None,
        maxlen: int | None = None,
    ) -> int | list[int] | None:
        """Return the index of ``value`` in a list, or None if it is not found.

        ``rank`` selects the n-th occurrence. With ``count``, a list of indexes is returned.
        """
    def lmove(
        self, first_list: Argument, second_list: Argument, src: str = "LEFT", dest: str = "RIGHT"
    ) -> V | None:
        """Pop an element from the ``src`` end of one list and push it onto the ``dest`` end of another.

        Returns the element, or None if ``first_list`` is empty. Both keys must be in the same slot.
        """
    def rpoplpush(self, src: Argument, dst: Argument) -> V | None:
        """Move the last element of ``src`` to the head of ``dst``.

        Returns the element, or None if ``src`` is empty. Both keys must be in the same slot.
        """
    def lmpop(
        self, num_keys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> list[Any] | None:
        """Pop up to ``count`` elements from the first non-empty list. Returns ``[key, elements]`` or None."""
    def blpop(self, keys: OneOrMany, timeout: float | None = 0) -> tuple[V, V] | None:
        """Pop the first element of the first non-empty list, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely). The client's own timeout is added to that.

        Returns:
            ``(key, element)``, or None on timeout.
        """
    def brpop(self, keys: OneOrMany, timeout: float | None = 0) -> tuple[V, V] | None:
        """Like :meth:`blpop`, but pop the last element. Returns ``(key, element)``, or None on timeout."""
    def blmove(
        self,
        first_list: Argument,
        second_list: Argument,
        timeout: float,
        src: str = "LEFT",
        dest: str = "RIGHT",
    ) -> V | None:
        """Like :meth:`lmove`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def brpoplpush(self, src: Argument, dst: Argument, timeout: float | None = 0) -> V | None:
        """Like :meth:`rpoplpush`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def blmpop(
        self, timeout: float, numkeys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> list[Any] | None:
        """Like :meth:`lmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def sort(
        self,
        name: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
        store: Argument | None = None,
        groups: bool = False,
    ) -> Any:
        """Return the sorted elements of a list, set or sorted set.

        With ``store``, save the result under that key and return its length instead. With ``groups``, return
        the values of several ``get`` patterns as one tuple per element.
        """
    def sort_ro(
        self,
        key: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
    ) -> list[Any]:
        """Return sorted elements like :meth:`sort`. This variant is read-only, so replicas can serve it."""

class _AsyncListCommands[V: (bytes, str)]:
    async def lpush(self, name: Argument, *values: Argument) -> int:
        """Push values onto the head of a list, one at a time, and return the list's new length."""
    async def rpush(self, name: Argument, *values: Argument) -> int:
        """Append values to the tail of a list and return the list's new length."""
    async def lpushx(self, name: Argument, *values: Argument) -> int:
        """Push values onto the head of an existing list. Returns the new length, or 0 if there is no list."""
    async def rpushx(self, name: Argument, *values: Argument) -> int:
        """Append values to an existing list. Returns the new length, or 0 if there is no list."""
    async def lpop(self, name: Argument, count: int | None = None) -> V | list[V] | None:
        """Remove and return the first element, or a list of the first ``count`` elements.

        Returns None if the list does not exist.
        """
    async def rpop(self, name: Argument, count: int | None = None) -> V | list[V] | None:
        """Remove and return the last element, or a list of the last ``count`` elements.

        Returns None if the list does not exist.
        """
    async def llen(self, name: Argument) -> int:
        """Return the length of a list, or 0 if it does not exist."""
    async def lindex(self, name: Argument, index: int) -> V | None:
        """Return the element at ``index``, or None if it is out of range. Negative indexes count from the
        end.
        """
    async def lrange(self, name: Argument, start: int, end: int) -> list[V]:
        """Return the elements from ``start`` to ``end``, inclusive. Negative indexes count from the end."""
    async def lset(self, name: Argument, index: int, value: Argument) -> bool:
        """Replace the element at ``index`` and return True. Raises ``ResponseError`` if it does not exist."""
    async def linsert(self, name: Argument, where: str, refvalue: Argument, value: Argument) -> int:
        """Insert ``value`` next to the first occurrence of ``refvalue``; ``where`` is BEFORE or AFTER.

        Returns the list's new length, or -1 if ``refvalue`` was not found.
        """
    async def lrem(self, name: Argument, count: int, value: Argument) -> int:
        """Remove up to ``count`` occurrences of ``value`` and return the number removed.

        A positive ``count`` searches from the head, a negative one from the tail, and 0 removes all.
        """
    async def ltrim(self, name: Argument, start: int, end: int) -> bool:
        """Trim a list to the elements from ``start`` to ``end``, inclusive, and return True."""
    async def lpos(
        self,
        name: Argument,
        value: Argument,
        rank: int | None = None,
        count: int | None = None,
        maxlen: int | None = None,
    ) -> int | list[int] | None:
        """Return the index of ``value`` in a list, or None if it is not found.

        ``rank`` selects the n-th occurrence. With ``count``, a list of indexes is returned.
        """
    async def lmove(
        self, first_list: Argument, second_list: Argument, src: str = "LEFT", dest: str = "RIGHT"
    ) -> V | None:
        """Pop an element from the ``src`` end of one list and push it onto the ``dest`` end of another.

        Returns the element, or None if ``first_list`` is empty. Both keys must be in the same slot.
        """
    async def rpoplpush(self, src: Argument, dst: Argument) -> V | None:
        """Move the last element of ``src`` to the head of ``dst``.

        Returns the element, or None if ``src`` is empty. Both keys must be in the same slot.
        """
    async def lmpop(
        self, num_keys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> list[Any] | None:
        """Pop up to ``count`` elements from the first non-empty list. Returns ``[key, elements]`` or None."""
    async def blpop(self, keys: OneOrMany, timeout: float | None = 0) -> tuple[V, V] | None:
        """Pop the first element of the first non-empty list, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely). The client's own timeout is added to that.

        Returns:
            ``(key, element)``, or None on timeout.
        """
    async def brpop(self, keys: OneOrMany, timeout: float | None = 0) -> tuple[V, V] | None:
        """Like :meth:`blpop`, but pop the last element. Returns ``(key, element)``, or None on timeout."""
    async def blmove(
        self,
        first_list: Argument,
        second_list: Argument,
        timeout: float,
        src: str = "LEFT",
        dest: str = "RIGHT",
    ) -> V | None:
        """Like :meth:`lmove`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    async def brpoplpush(self, src: Argument, dst: Argument, timeout: float | None = 0) -> V | None:
        """Like :meth:`rpoplpush`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    async def blmpop(
        self, timeout: float, numkeys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> list[Any] | None:
        """Like :meth:`lmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    async def sort(
        self,
        name: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
        store: Argument | None = None,
        groups: bool = False,
    ) -> Any:
        """Return the sorted elements of a list, set or sorted set.

        With ``store``, save the result under that key and return its length instead. With ``groups``, return
        the values of several ``get`` patterns as one tuple per element.
        """
    async def sort_ro(
        self,
        key: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
    ) -> list[Any]:
        """Return sorted elements like :meth:`sort`. This variant is read-only, so replicas can serve it."""

class _QueuedListCommands[V: (bytes, str)]:
    def lpush(self, name: Argument, *values: Argument) -> Queued[int]:
        """Push values onto the head of a list, one at a time, and return the list's new length."""
    def rpush(self, name: Argument, *values: Argument) -> Queued[int]:
        """Append values to the tail of a list and return the list's new length."""
    def lpushx(self, name: Argument, *values: Argument) -> Queued[int]:
        """Push values onto the head of an existing list. Returns the new length, or 0 if there is no list."""
    def rpushx(self, name: Argument, *values: Argument) -> Queued[int]:
        """Append values to an existing list. Returns the new length, or 0 if there is no list."""
    def lpop(self, name: Argument, count: int | None = None) -> Queued[V | list[V] | None]:
        """Remove and return the first element, or a list of the first ``count`` elements.

        Returns None if the list does not exist.
        """
    def rpop(self, name: Argument, count: int | None = None) -> Queued[V | list[V] | None]:
        """Remove and return the last element, or a list of the last ``count`` elements.

        Returns None if the list does not exist.
        """
    def llen(self, name: Argument) -> Queued[int]:
        """Return the length of a list, or 0 if it does not exist."""
    def lindex(self, name: Argument, index: int) -> Queued[V | None]:
        """Return the element at ``index``, or None if it is out of range. Negative indexes count from the
        end.
        """
    def lrange(self, name: Argument, start: int, end: int) -> Queued[list[V]]:
        """Return the elements from ``start`` to ``end``, inclusive. Negative indexes count from the end."""
    def lset(self, name: Argument, index: int, value: Argument) -> Queued[bool]:
        """Replace the element at ``index`` and return True. Raises ``ResponseError`` if it does not exist."""
    def linsert(self, name: Argument, where: str, refvalue: Argument, value: Argument) -> Queued[int]:
        """Insert ``value`` next to the first occurrence of ``refvalue``; ``where`` is BEFORE or AFTER.

        Returns the list's new length, or -1 if ``refvalue`` was not found.
        """
    def lrem(self, name: Argument, count: int, value: Argument) -> Queued[int]:
        """Remove up to ``count`` occurrences of ``value`` and return the number removed.

        A positive ``count`` searches from the head, a negative one from the tail, and 0 removes all.
        """
    def ltrim(self, name: Argument, start: int, end: int) -> Queued[bool]:
        """Trim a list to the elements from ``start`` to ``end``, inclusive, and return True."""
    def lpos(
        self,
        name: Argument,
        value: Argument,
        rank: int | None = None,
        count: int | None = None,
        maxlen: int | None = None,
    ) -> Queued[int | list[int] | None]:
        """Return the index of ``value`` in a list, or None if it is not found.

        ``rank`` selects the n-th occurrence. With ``count``, a list of indexes is returned.
        """
    def lmove(
        self, first_list: Argument, second_list: Argument, src: str = "LEFT", dest: str = "RIGHT"
    ) -> Queued[V | None]:
        """Pop an element from the ``src`` end of one list and push it onto the ``dest`` end of another.

        Returns the element, or None if ``first_list`` is empty. Both keys must be in the same slot.
        """
    def rpoplpush(self, src: Argument, dst: Argument) -> Queued[V | None]:
        """Move the last element of ``src`` to the head of ``dst``.

        Returns the element, or None if ``src`` is empty. Both keys must be in the same slot.
        """
    def lmpop(
        self, num_keys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> Queued[list[Any] | None]:
        """Pop up to ``count`` elements from the first non-empty list. Returns ``[key, elements]`` or None."""
    def blpop(self, keys: OneOrMany, timeout: float | None = 0) -> Queued[tuple[V, V] | None]:
        """Pop the first element of the first non-empty list, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely). The client's own timeout is added to that.

        Returns:
            ``(key, element)``, or None on timeout.
        """
    def brpop(self, keys: OneOrMany, timeout: float | None = 0) -> Queued[tuple[V, V] | None]:
        """Like :meth:`blpop`, but pop the last element. Returns ``(key, element)``, or None on timeout."""
    def blmove(
        self,
        first_list: Argument,
        second_list: Argument,
        timeout: float,
        src: str = "LEFT",
        dest: str = "RIGHT",
    ) -> Queued[V | None]:
        """Like :meth:`lmove`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def brpoplpush(self, src: Argument, dst: Argument, timeout: float | None = 0) -> Queued[V | None]:
        """Like :meth:`rpoplpush`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def blmpop(
        self, timeout: float, numkeys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> Queued[list[Any] | None]:
        """Like :meth:`lmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def sort(
        self,
        name: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
        store: Argument | None = None,
        groups: bool = False,
    ) -> Queued[Any]:
        """Return the sorted elements of a list, set or sorted set.

        With ``store``, save the result under that key and return its length instead. With ``groups``, return
        the values of several ``get`` patterns as one tuple per element.
        """
    def sort_ro(
        self,
        key: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
    ) -> Queued[list[Any]]:
        """Return sorted elements like :meth:`sort`. This variant is read-only, so replicas can serve it."""

class _BlockingBloomCommands[V: (bytes, str)]:
    def reserve(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> bool:
        """Create a filter for ``capacity`` items, and return True. The key must not exist.

        A full filter grows by the factor ``expansion``. With ``noScale``, it rejects new items instead.
        """
    def create(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> bool:
        """Alias of :meth:`reserve`."""
    def add(self, key: Argument, item: Argument) -> bool:
        """Add an item, creating the filter if necessary. Return False if it may have been added before."""
    def madd(self, key: Argument, *items: Argument) -> list[bool]:
        """Add several items like :meth:`add`. If the filter rejects an item, earlier items stay added."""
    def insert(
        self,
        key: Argument,
        items: OneOrMany,
        capacity: int | None = None,
        error: float | None = None,
        noCreate: bool = False,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> list[bool]:
        """Add items like :meth:`madd`. The options apply if the filter has to be created.

        With ``noCreate``, a missing filter is an error.
        """
    def exists(self, key: Argument, item: Argument) -> bool:
        """Return whether the item may have been added. Returns False if the key does not exist."""
    def mexists(self, key: Argument, *items: Argument) -> list[bool]:
        """Return whether each item may have been added."""
    def card(self, key: Argument) -> int:
        """Return the number of items that were detected as new when they were added."""
    def info(self, key: Argument) -> dict[str, Any]:
        """Return the filter's parameters and stats, by the server's field names."""
    def scandump(self, key: Argument, iter: int) -> tuple[int, bytes]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
    def loadchunk(self, key: Argument, iter: int, data: bytes) -> bool:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""

class _AsyncBloomCommands[V: (bytes, str)]:
    async def reserve(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> bool:
        """Create a filter for ``capacity`` items, and return True. The key must not exist.

        A full filter grows by the factor ``expansion``. With ``noScale``, it rejects new items instead.
        """
    async def create(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> bool:
        """Alias of :meth:`reserve`."""
    async def add(self, key: Argument, item: Argument) -> bool:
        """Add an item, creating the filter if necessary. Return False if it may have been added before."""
    async def madd(self, key: Argument, *items: Argument) -> list[bool]:
        """Add several items like :meth:`add`. If the filter rejects an item, earlier items stay added."""
    async def insert(
        self,
        key: Argument,
        items: OneOrMany,
        capacity: int | None = None,
        error: float | None = None,
        noCreate: bool = False,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> list[bool]:
        """Add items like :meth:`madd`. The options apply if the filter has to be created.

        With ``noCreate``, a missing filter is an error.
        """
    async def exists(self, key: Argument, item: Argument) -> bool:
        """Return whether the item may have been added. Returns False if the key does not exist."""
    async def mexists(self, key: Argument, *items: Argument) -> list[bool]:
        """Return whether each item may have been added."""
    async def card(self, key: Argument) -> int:
        """Return the number of items that were detected as new when they were added."""
    async def info(self, key: Argument) -> dict[str, Any]:
        """Return the filter's parameters and stats, by the server's field names."""
    async def scandump(self, key: Argument, iter: int) -> tuple[int, bytes]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
    async def loadchunk(self, key: Argument, iter: int, data: bytes) -> bool:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""

class _QueuedBloomCommands[V: (bytes, str)]:
    def reserve(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> Queued[bool]:
        """Create a filter for ``capacity`` items, and return True. The key must not exist.

        A full filter grows by the factor ``expansion``. With ``noScale``, it rejects new items instead.
        """
    def create(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> Queued[bool]:
        """Alias of :meth:`reserve`."""
    def add(self, key: Argument, item: Argument) -> Queued[bool]:
        """Add an item, creating the filter if necessary. Return False if it may have been added before."""
    def madd(self, key: Argument, *items: Argument) -> Queued[list[bool]]:
        """Add several items like :meth:`add`. If the filter rejects an item, earlier items stay added."""
    def insert(
        self,
        key: Argument,
        items: OneOrMany,
        capacity: int | None = None,
        error: float | None = None,
        noCreate: bool = False,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> Queued[list[bool]]:
        """Add items like :meth:`madd`. The options apply if the filter has to be created.

        With ``noCreate``, a missing filter is an error.
        """
    def exists(self, key: Argument, item: Argument) -> Queued[bool]:
        """Return whether the item may have been added. Returns False if the key does not exist."""
    def mexists(self, key: Argument, *items: Argument) -> Queued[list[bool]]:
        """Return whether each item may have been added."""
    def card(self, key: Argument) -> Queued[int]:
        """Return the number of items that were detected as new when they were added."""
    def info(self, key: Argument) -> Queued[dict[str, Any]]:
        """Return the filter's parameters and stats, by the server's field names."""
    def scandump(self, key: Argument, iter: int) -> Queued[tuple[int, bytes]]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
    def loadchunk(self, key: Argument, iter: int, data: bytes) -> Queued[bool]:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""

class _BlockingCuckooCommands[V: (bytes, str)]:
    def reserve(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> bool:
        """Create a filter for about ``capacity`` items, and return True. The key must not exist."""
    def create(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> bool:
        """Alias of :meth:`reserve`."""
    def add(self, key: Argument, item: Argument) -> bool:
        """Add one occurrence of an item, creating the filter if necessary, and return True."""
    def addnx(self, key: Argument, item: Argument) -> bool:
        """Add an item unless it may exist already, and return whether it was added."""
    def insert(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> list[int]:
        """Add items. The result for each item is 1, or -1 if the filter is full."""
    def insertnx(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> list[int]:
        """Add new items. The result for each is 1, 0 if it may exist already, or -1 if the filter is full."""
    def exists(self, key: Argument, item: Argument) -> bool:
        """Return whether the item may exist. Returns False if the key does not exist."""
    def mexists(self, key: Argument, *items: Argument) -> list[bool]:
        """Return whether each item may exist."""
    def delete(self, key: Argument, item: Argument) -> bool:
        """Delete one occurrence of an item, and return whether one was found.

        Deleting an item that was never added can remove another item.
        """
    def count(self, key: Argument, item: Argument) -> int:
        """Return an upper bound for the number of occurrences of an item."""
    def info(self, key: Argument) -> dict[str, Any]:
        """Return the filter's parameters and stats, by the server's field names."""
    def scandump(self, key: Argument, iter: int) -> tuple[int, bytes]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
    def loadchunk(self, key: Argument, iter: int, data: bytes) -> bool:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""

class _AsyncCuckooCommands[V: (bytes, str)]:
    async def reserve(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> bool:
        """Create a filter for about ``capacity`` items, and return True. The key must not exist."""
    async def create(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> bool:
        """Alias of :meth:`reserve`."""
    async def add(self, key: Argument, item: Argument) -> bool:
        """Add one occurrence of an item, creating the filter if necessary, and return True."""
    async def addnx(self, key: Argument, item: Argument) -> bool:
        """Add an item unless it may exist already, and return whether it was added."""
    async def insert(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> list[int]:
        """Add items. The result for each item is 1, or -1 if the filter is full."""
    async def insertnx(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> list[int]:
        """Add new items. The result for each is 1, 0 if it may exist already, or -1 if the filter is full."""
    async def exists(self, key: Argument, item: Argument) -> bool:
        """Return whether the item may exist. Returns False if the key does not exist."""
    async def mexists(self, key: Argument, *items: Argument) -> list[bool]:
        """Return whether each item may exist."""
    async def delete(self, key: Argument, item: Argument) -> bool:
        """Delete one occurrence of an item, and return whether one was found.

        Deleting an item that was never added can remove another item.
        """
    async def count(self, key: Argument, item: Argument) -> int:
        """Return an upper bound for the number of occurrences of an item."""
    async def info(self, key: Argument) -> dict[str, Any]:
        """Return the filter's parameters and stats, by the server's field names."""
    async def scandump(self, key: Argument, iter: int) -> tuple[int, bytes]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
    async def loadchunk(self, key: Argument, iter: int, data: bytes) -> bool:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""

class _QueuedCuckooCommands[V: (bytes, str)]:
    def reserve(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> Queued[bool]:
        """Create a filter for about ``capacity`` items, and return True. The key must not exist."""
    def create(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> Queued[bool]:
        """Alias of :meth:`reserve`."""
    def add(self, key: Argument, item: Argument) -> Queued[bool]:
        """Add one occurrence of an item, creating the filter if necessary, and return True."""
    def addnx(self, key: Argument, item: Argument) -> Queued[bool]:
        """Add an item unless it may exist already, and return whether it was added."""
    def insert(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> Queued[list[int]]:
        """Add items. The result for each item is 1, or -1 if the filter is full."""
    def insertnx(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> Queued[list[int]]:
        """Add new items. The result for each is 1, 0 if it may exist already, or -1 if the filter is full."""
    def exists(self, key: Argument, item: Argument) -> Queued[bool]:
        """Return whether the item may exist. Returns False if the key does not exist."""
    def mexists(self, key: Argument, *items: Argument) -> Queued[list[bool]]:
        """Return whether each item may exist."""
    def delete(self, key: Argument, item: Argument) -> Queued[bool]:
        """Delete one occurrence of an item, and return whether one was found.

        Deleting an item that was never added can remove another item.
        """
    def count(self, key: Argument, item: Argument) -> Queued[int]:
        """Return an upper bound for the number of occurrences of an item."""
    def info(self, key: Argument) -> Queued[dict[str, Any]]:
        """Return the filter's parameters and stats, by the server's field names."""
    def scandump(self, key: Argument, iter: int) -> Queued[tuple[int, bytes]]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
    def loadchunk(self, key: Argument, iter: int, data: bytes) -> Queued[bool]:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""

class _BlockingJsonCommands[V: (bytes, str)]:
    def set(self, name: Argument, path: str, obj: Any, nx: bool = False, xx: bool = False) -> bool:
        """Set the value at ``path``, and return whether it was set. A new key requires the root path.

        With ``nx``, the path must not exist yet. With ``xx``, it must exist.
        """
    def get(self, name: Argument, *paths: str) -> Any:
        """Return the document, or the result of one path, or a dict of the results of several paths.

        Returns None if the key does not exist.
        """
    def mget(self, keys: OneOrMany, path: str) -> list[Any]:
        """Return the result of ``path`` for each key in the order given, with None for each missing key.

        Sends one JSON.MGET per hash slot, so the read is not atomic across slots.
        """
    def mset(self, triplets: Iterable[tuple[Argument, str, Any]]) -> bool:
        """Set the value of each ``(key, path, value)`` triplet, and return True.

        Sends one JSON.MSET per hash slot, so the write is not atomic across slots.
        """
    def merge(self, name: Argument, path: str, obj: Any) -> bool:
        """Apply a merge patch (RFC 7396) at ``path``, and return True. None in the patch deletes a member."""
    def delete(self, key: Argument, path: str = ".") -> int:
        """Delete the values at ``path`` and return their number. Deleting the root deletes the key."""
    def forget(self, key: Argument, path: str = ".") -> int:
        """Alias of :meth:`delete`."""
    def clear(self, name: Argument, path: str = ".") -> int:
        """Empty the arrays and objects at ``path``, set the numbers to 0, and return how many changed."""
    def type(self, name: Argument, path: str = ".") -> Any:
        """Return the type name of the value at ``path`` as ``str``, such as ``object`` or ``integer``."""
    def toggle(self, name: Argument, path: str = ".") -> Any:
        """Invert the boolean at ``path`` and return its new value."""
    def numincrby(self, name: Argument, path: str, number: float) -> Any:
        """Add to the number at ``path`` and return the new value."""
    def nummultby(self, name: Argument, path: str, number: float) -> Any:
        """Multiply the number at ``path`` and return the new value."""
    def strappend(self, name: Argument, value: str, path: str = ".") -> Any:
        """Append to the string at ``path`` and return its new length."""
    def strlen(self, name: Argument, path: str = ".") -> Any:
        """Return the length of the string at ``path``."""
    def arrappend(self, name: Argument, path: str, *values: Any) -> Any:
        """Append values to the array at ``path`` and return its new length."""
    def arrinsert(self, name: Argument, path: str, index: int, *values: Any) -> Any:
        """Insert values before ``index`` in the array at ``path``, and return its new length."""
    def arrindex(
        self, name: Argument, path: str, scalar: Any, start: int | None = None, stop: int | None = None
    ) -> Any:
        """Return the first index of a value in the array at ``path``, or -1. ``stop`` is exclusive."""
    def arrlen(self, name: Argument, path: str = ".") -> Any:
        """Return the length of the array at ``path``."""
    def arrpop(self, name: Argument, path: str = ".", index: int = -1) -> Any:
        """Remove and return an element of the array at ``path``. Returns None for an empty array."""
    def arrtrim(self, name: Argument, path: str, start: int, stop: int) -> Any:
        """Keep only the elements from ``start`` to ``stop`` inclusive, and return the new length."""
    def objkeys(self, name: Argument, path: str = ".") -> Any:
        """Return the member names of the object at ``path``, as ``str``."""
    def objlen(self, name: Argument, path: str = ".") -> Any:
        """Return the number of members of the object at ``path``."""

class _AsyncJsonCommands[V: (bytes, str)]:
    async def set(self, name: Argument, path: str, obj: Any, nx: bool = False, xx: bool = False) -> bool:
        """Set the value at ``path``, and return whether it was set. A new key requires the root path.

        With ``nx``, the path must not exist yet. With ``xx``, it must exist.
        """
    async def get(self, name: Argument, *paths: str) -> Any:
        """Return the document, or the result of one path, or a dict of the results of several paths.

        Returns None if the key does not exist.
        """
    async def mget(self, keys: OneOrMany, path: str) -> list[Any]:
        """Return the result of ``path`` for each key in the order given, with None for each missing key.

        Sends one JSON.MGET per hash slot, so the read is not atomic across slots.
        """
    async def mset(self, triplets: Iterable[tuple[Argument, str, Any]]) -> bool:
        """Set the value of each ``(key, path, value)`` triplet, and return True.

        Sends one JSON.MSET per hash slot, so the write is not atomic across slots.
        """
    async def merge(self, name: Argument, path: str, obj: Any) -> bool:
        """Apply a merge patch (RFC 7396) at ``path``, and return True. None in the patch deletes a member."""
    async def delete(self, key: Argument, path: str = ".") -> int:
        """Delete the values at ``path`` and return their number. Deleting the root deletes the key."""
    async def forget(self, key: Argument, path: str = ".") -> int:
        """Alias of :meth:`delete`."""
    async def clear(self, name: Argument, path: str = ".") -> int:
        """Empty the arrays and objects at ``path``, set the numbers to 0, and return how many changed."""
    async def type(self, name: Argument, path: str = ".") -> Any:
        """Return the type name of the value at ``path`` as ``str``, such as ``object`` or ``integer``."""
    async def toggle(self, name: Argument, path: str = ".") -> Any:
        """Invert the boolean at ``path`` and return its new value."""
    async def numincrby(self, name: Argument, path: str, number: float) -> Any:
        """Add to the number at ``path`` and return the new value."""
    async def nummultby(self, name: Argument, path: str, number: float) -> Any:
        """Multiply the number at ``path`` and return the new value."""
    async def strappend(self, name: Argument, value: str, path: str = ".") -> Any:
        """Append to the string at ``path`` and return its new length."""
    async def strlen(self, name: Argument, path: str = ".") -> Any:
        """Return the length of the string at ``path``."""
    async def arrappend(self, name: Argument, path: str, *values: Any) -> Any:
        """Append values to the array at ``path`` and return its new length."""
    async def arrinsert(self, name: Argument, path: str, index: int, *values: Any) -> Any:
        """Insert values before ``index`` in the array at ``path``, and return its new length."""
    async def arrindex(
        self, name: Argument, path: str, scalar: Any, start: int | None = None, stop: int | None = None
    ) -> Any:
        """Return the first index of a value in the array at ``path``, or -1. ``stop`` is exclusive."""
    async def arrlen(self, name: Argument, path: str = ".") -> Any:
        """Return the length of the array at ``path``."""
    async def arrpop(self, name: Argument, path: str = ".", index: int = -1) -> Any:
        """Remove and return an element of the array at ``path``. Returns None for an empty array."""
    async def arrtrim(self, name: Argument, path: str, start: int, stop: int) -> Any:
        """Keep only the elements from ``start`` to ``stop`` inclusive, and return the new length."""
    async def objkeys(self, name: Argument, path: str = ".") -> Any:
        """Return the member names of the object at ``path``, as ``str``."""
    async def objlen(self, name: Argument, path: str = ".") -> Any:
        """Return the number of members of the object at ``path``."""

class _QueuedJsonCommands[V: (bytes, str)]:
    def set(self, name: Argument, path: str, obj: Any, nx: bool = False, xx: bool = False) -> Queued[bool]:
        """Set the value at ``path``, and return whether it was set. A new key requires the root path.

        With ``nx``, the path must not exist yet. With ``xx``, it must exist.
        """
    def get(self, name: Argument, *paths: str) -> Queued[Any]:
        """Return the document, or the result of one path, or a dict of the results of several paths.

        Returns None if the key does not exist.
        """
    def mget(self, keys: OneOrMany, path: str) -> Queued[list[Any]]:
        """Return the result of ``path`` for each key in the order given, with None for each missing key.

        Sends one JSON.MGET per hash slot, so the read is not atomic across slots.
        """
    def mset(self, triplets: Iterable[tuple[Argument, str, Any]]) -> Queued[bool]:
        """Set the value of each ``(key, path, value)`` triplet, and return True.

        Sends one JSON.MSET per hash slot, so the write is not atomic across slots.
        """
    def merge(self, name: Argument, path: str, obj: Any) -> Queued[bool]:
        """Apply a merge patch (RFC 7396) at ``path``, and return True. None in the patch deletes a member."""
    def delete(self, key: Argument, path: str = ".") -> Queued[int]:
        """Delete the values at ``path`` and return their number. Deleting the root deletes the key."""
    def forget(self, key: Argument, path: str = ".") -> Queued[int]:
        """Alias of :meth:`delete`."""
    def clear(self, name: Argument, path: str = ".") -> Queued[int]:
        """Empty the arrays and objects at ``path``, set the numbers to 0, and return how many changed."""
    def type(self, name: Argument, path: str = ".") -> Queued[Any]:
        """Return the type name of the value at ``path`` as ``str``, such as ``object`` or ``integer``."""
    def toggle(self, name: Argument, path: str = ".") -> Queued[Any]:
        """Invert the boolean at ``path`` and return its new value."""
    def numincrby(self, name: Argument, path: str, number: float) -> Queued[Any]:
        """Add to the number at ``path`` and return the new value."""
    def nummultby(self, name: Argument, path: str, number: float) -> Queued[Any]:
        """Multiply the number at ``path`` and return the new value."""
    def strappend(self, name: Argument, value: str, path: str = ".") -> Queued[Any]:
        """Append to the string at ``path`` and return its new length."""
    def strlen(self, name: Argument, path: str = ".") -> Queued[Any]:
        """Return the length of the string at ``path``."""
    def arrappend(self, name: Argument, path: str, *values: Any) -> Queued[Any]:
        """Append values to the array at ``path`` and return its new length."""
    def arrinsert(self, name: Argument, path: str, index: int, *values: Any) -> Queued[Any]:
        """Insert values before ``index`` in the array at ``path``, and return its new length."""
    def arrindex(
        self, name: Argument, path: str, scalar: Any, start: int | None = None, stop: int | None = None
    ) -> Queued[Any]:
        """Return the first index of a value in the array at ``path``, or -1. ``stop`` is exclusive."""
    def arrlen(self, name: Argument, path: str = ".") -> Queued[Any]:
        """Return the length of the array at ``path``."""
    def arrpop(self, name: Argument, path: str = ".", index: int = -1) -> Queued[Any]:
        """Remove and return an element of the array at ``path``. Returns None for an empty array."""
    def arrtrim(self, name: Argument, path: str, start: int, stop: int) -> Queued[Any]:
        """Keep only the elements from ``start`` to ``stop`` inclusive, and return the new length."""
    def objkeys(self, name: Argument, path: str = ".") -> Queued[Any]:
        """Return the member names of the object at ``path``, as ``str``."""
    def objlen(self, name: Argument, path: str = ".") -> Queued[Any]:
        """Return the number of members of the object at ``path``."""

class _BlockingSearchCommands[V: (bytes, str)]:
    def create_index(
        self,
        fields: SchemaField | Iterable[SchemaField],
        *,
        prefix: OneOrMany = (),
        on: Literal["HASH", "JSON"] | None = None,
        language: str | None = None,
        stopwords: Iterable[str] | None = None,
        skip_initial_scan: bool = False,
        filter: str | None = None,
    ) -> bool:
        """Create the index and return True. Raises ``ResponseError`` if it already exists.

        Args:
            fields: The schema.
            prefix: Index the keys that start with one of these prefixes. The default is all keys.
            on: The type of the indexed keys. The default is HASH, but a schema with a JSONPath must set it.
            language: The language for stemming. The default is English.
            stopwords: The words that are not indexed, or None for the default list.
            skip_initial_scan: Index only the keys that are written from now on.
            filter: Index only the documents for which this expression is true, such as ``@stock > 0``.
        """
    def alter_schema_add(self, fields: SchemaField | Iterable[SchemaField]) -> bool:
        """Add fields to the index and return True."""
    def dropindex(self, delete_documents: bool = False) -> bool:
        """Drop the index and return True. With ``delete_documents``, also delete the indexed keys."""
    def info(self) -> dict[str, Any]:
        """Return the definition and the statistics of the index, such as ``num_docs`` and ``indexing``."""
    def list_indexes(self) -> list[str]:
        """Return the sorted names of all indexes."""
    def search(
        self,
        query: str,
        query_params: Mapping[str, Argument] | None = None,
        *,
        return_fields: OneOrMany | None = None,
        sort_by: str | None = None,
        asc: bool = True,
        offset: int = 0,
        limit: int = 10,
        with_scores: bool = False,
        scorer: str | None = None,
        verbatim: bool = False,
        highlight: OneOrMany | bool = False,
        highlight_tags: tuple[str, str] = ("<b>", "</b>"),
        summarize: OneOrMany | bool = False,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> SearchResult[V]:
        """Return the number of documents that match a query, and one page of them.

        Args:
            query: The query, such as ``@price:[0 $limit]``.
            query_params: The values of the query's ``$name`` parameters.
            return_fields: The fields to return: all if None, and none if empty.
            sort_by: The field to sort by. The default is the relevance score.
            asc: Whether ``sort_by`` sorts in ascending order.
            offset: The number of matches to skip.
            limit: The maximum number of documents to return.
            with_scores: Also return each document's relevance score.
            scorer: The scoring function, such as BM25STD or TFIDF.
            verbatim: Match the words of the query without stemming or synonyms.
            highlight: The text fields in which to mark the matching words, or True for all.
            highlight_tags: The strings before and after each marked word.
            summarize: The text fields to shorten to the fragments around the matches, or True for all.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
    def aggregate(
        self,
        query: str,
        *steps: Sequence[Argument],
        query_params: Mapping[str, Argument] | None = None,
        cursor_count: int | None = None,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> AggregateResult:
        """Run the matches of a query through a pipeline of steps, and return the resulting rows.

        Args:
            query: The query.
            steps: The arguments of each step, such as ``("GROUPBY", 1, "@city")``.
            query_params: The values of the query's ``$name`` parameters.
            cursor_count: Return only this many rows, and a cursor for :meth:`cursor_read`.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
    def cursor_read(self, cursor: int, count: int | None = None) -> AggregateResult:
        """Return the next rows of a cursor. This is not retried after a lost reply, which would skip rows."""
    def cursor_delete(self, cursor: int) -> bool:
        """Release a cursor that has unread rows, and return True."""
    def hybrid_search(
        self,
        query: str,
        vector_field: str,
        vector: bytes,
        *,
        query_params: Mapping[str, Argument] | None = None,
        limit: int = 10,
        load: Iterable[str] = (),
        timeout_ms: int | None = None,
    ) -> list[dict[str, Any]]:
        """Combine a text query and a nearest-neighbour query by reciprocal rank fusion.

        Args:
            query: The text query, in query syntax. Pass user input as a parameter, such as ``$text``.
            vector_field: The name of the vector field, with or without ``@``.
            vector: The result of ``pack_vector``.
            query_params: The values of the query's ``$name`` parameters.
            limit: The maximum number of rows to return.
            load: The fields to return.
            timeout_ms: The time limit on the server.

        Returns:
            The best rows. Each has ``__key``, ``__score`` and the fields named in ``load``.
        """
    def explain(self, query: str, query_params: Mapping[str, Argument] | None = None) -> str:
        """Return the execution plan of a query."""
    def profile(
        self, query: str, query_params: Mapping[str, Argument] | None = None, *, limited: bool = False
    ) -> dict[str, Any]:
        """Run a search, and return only its timings: ``Shards`` has one entry per shard.

        With ``limited``, the alternatives of a union are not listed.
        """
    def synupdate(self, groupid: str, skipinitial: bool = False, *terms: str) -> bool:
        """Add words to a synonym group and return True.

        Synonyms apply to all documents at once. ``skipinitial`` only keeps the signature of redis-py.
        """
    def syndump(self) -> dict[str, list[str]]:
        """Return the groups of each synonym."""
    def tagvals(self, tagfield: str) -> list[V]:
        """Return the distinct values of a tag field."""
    def aliasadd(self, alias: str) -> bool:
        """Add an alias for the index and return True. Raises ``ResponseError`` if the alias exists."""
    def aliasupdate(self, alias: str) -> bool:
        """Point a new or existing alias at the index, and return True."""
    def aliasdel(self, alias: str) -> bool:
        """Delete an alias and return True."""

class _AsyncSearchCommands[V: (bytes, str)]:
    async def create_index(
        self,
        fields: SchemaField | Iterable[SchemaField],
        *,
        prefix: OneOrMany = (),
        on: Literal["HASH", "JSON"] | None = None,
        language: str | None = None,
        stopwords: Iterable[str] | None = None,
        skip_initial_scan: bool = False,
        filter: str | None = None,
    ) -> bool:
        """Create the index and return True. Raises ``ResponseError`` if it already exists.

        Args:
            fields: The schema.
            prefix: Index the keys that start with one of these prefixes. The default is all keys.
            on: The type of the indexed keys. The default is HASH, but a schema with a JSONPath must set it.
            language: The language for stemming. The default is English.
            stopwords: The words that are not indexed, or None for the default list.
            skip_initial_scan: Index only the keys that are written from now on.
            filter: Index only the documents for which this expression is true, such as ``@stock > 0``.
        """
    async def alter_schema_add(self, fields: SchemaField | Iterable[SchemaField]) -> bool:
        """Add fields to the index and return True."""
    async def dropindex(self, delete_documents: bool = False) -> bool:
        """Drop the index and return True. With ``delete_documents``, also delete the indexed keys."""
    async def info(self) -> dict[str, Any]:
        """Return the definition and the statistics of the index, such as ``num_docs`` and ``indexing``."""
    async def list_indexes(self) -> list[str]:
        """Return the sorted names of all indexes."""
    async def search(
        self,
        query: str,
        query_params: Mapping[str, Argument] | None = None,
        *,
        return_fields: OneOrMany | None = None,
        sort_by: str | None = None,
        asc: bool = True,
        offset: int = 0,
        limit: int = 10,
        with_scores: bool = False,
        scorer: str | None = None,
        verbatim: bool = False,
        highlight: OneOrMany | bool = False,
        highlight_tags: tuple[str, str] = ("<b>", "</b>"),
        summarize: OneOrMany | bool = False,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> SearchResult[V]:
        """Return the number of documents that match a query, and one page of them.

        Args:
            query: The query, such as ``@price:[0 $limit]``.
            query_params: The values of the query's ``$name`` parameters.
            return_fields: The fields to return: all if None, and none if empty.
            sort_by: The field to sort by. The default is the relevance score.
            asc: Whether ``sort_by`` sorts in ascending order.
            offset: The number of matches to skip.
            limit: The maximum number of documents to return.
            with_scores: Also return each document's relevance score.
            scorer: The scoring function, such as BM25STD or TFIDF.
            verbatim: Match the words of the query without stemming or synonyms.
            highlight: The text fields in which to mark the matching words, or True for all.
            highlight_tags: The strings before and after each marked word.
            summarize: The text fields to shorten to the fragments around the matches, or True for all.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
    async def aggregate(
        self,
        query: str,
        *steps: Sequence[Argument],
        query_params: Mapping[str, Argument] | None = None,
        cursor_count: int | None = None,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> AggregateResult:
        """Run the matches of a query through a pipeline of steps, and return the resulting rows.

        Args:
            query: The query.
            steps: The arguments of each step, such as ``("GROUPBY", 1, "@city")``.
            query_params: The values of the query's ``$name`` parameters.
            cursor_count: Return only this many rows, and a cursor for :meth:`cursor_read`.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
    async def cursor_read(self, cursor: int, count: int | None = None) -> AggregateResult:
        """Return the next rows of a cursor. This is not retried after a lost reply, which would skip rows."""
    async def cursor_delete(self, cursor: int) -> bool:
        """Release a cursor that has unread rows, and return True."""
    async def hybrid_search(
        self,
        query: str,
        vector_field: str,
        vector: bytes,
        *,
        query_params: Mapping[str, Argument] | None = None,
        limit: int = 10,
        load: Iterable[str] = (),
        timeout_ms: int | None = None,
    ) -> list[dict[str, Any]]:
        """Combine a text query and a nearest-neighbour query by reciprocal rank fusion.

        Args:
            query: The text query, in query syntax. Pass user input as a parameter, such as ``$text``.
            vector_field: The name of the vector field, with or without ``@``.
            vector: The result of ``pack_vector``.
            query_params: The values of the query's ``$name`` parameters.
            limit: The maximum number of rows to return.
            load: The fields to return.
            timeout_ms: The time limit on the server.

        Returns:
            The best rows. Each has ``__key``, ``__score`` and the fields named in ``load``.
        """
    async def explain(self, query: str, query_params: Mapping[str, Argument] | None = None) -> str:
        """Return the execution plan of a query."""
    async def profile(
        self, query: str, query_params: Mapping[str, Argument] | None = None, *, limited: bool = False
    ) -> dict[str, Any]:
        """Run a search, and return only its timings: ``Shards`` has one entry per shard.

        With ``limited``, the alternatives of a union are not listed.
        """
    async def synupdate(self, groupid: str, skipinitial: bool = False, *terms: str) -> bool:
        """Add words to a synonym group and return True.

        Synonyms apply to all documents at once. ``skipinitial`` only keeps the signature of redis-py.
        """
    async def syndump(self) -> dict[str, list[str]]:
        """Return the groups of each synonym."""
    async def tagvals(self, tagfield: str) -> list[V]:
        """Return the distinct values of a tag field."""
    async def aliasadd(self, alias: str) -> bool:
        """Add an alias for the index and return True. Raises ``ResponseError`` if the alias exists."""
    async def aliasupdate(self, alias: str) -> bool:
        """Point a new or existing alias at the index, and return True."""
    async def aliasdel(self, alias: str) -> bool:
        """Delete an alias and return True."""

class _QueuedSearchCommands[V: (bytes, str)]:
    def create_index(
        self,
        fields: SchemaField | Iterable[SchemaField],
        *,
        prefix: OneOrMany = (),
        on: Literal["HASH", "JSON"] | None = None,
        language: str | None = None,
        stopwords: Iterable[str] | None = None,
        skip_initial_scan: bool = False,
        filter: str | None = None,
    ) -> Queued[bool]:
        """Create the index and return True. Raises ``ResponseError`` if it already exists.

        Args:
            fields: The schema.
            prefix: Index the keys that start with one of these prefixes. The default is all keys.
            on: The type of the indexed keys. The default is HASH, but a schema with a JSONPath must set it.
            language: The language for stemming. The default is English.
            stopwords: The words that are not indexed, or None for the default list.
            skip_initial_scan: Index only the keys that are written from now on.
            filter: Index only the documents for which this expression is true, such as ``@stock > 0``.
        """
    def alter_schema_add(self, fields: SchemaField | Iterable[SchemaField]) -> Queued[bool]:
        """Add fields to the index and return True."""
    def dropindex(self, delete_documents: bool = False) -> Queued[bool]:
        """Drop the index and return True. With ``delete_documents``, also delete the indexed keys."""
    def info(self) -> Queued[dict[str, Any]]:
        """Return the definition and the statistics of the index, such as ``num_docs`` and ``indexing``."""
    def list_indexes(self) -> Queued[list[str]]:
        """Return the sorted names of all indexes."""
    def search(
        self,
        query: str,
        query_params: Mapping[str, Argument] | None = None,
        *,
        return_fields: OneOrMany | None = None,
        sort_by: str | None = None,
        asc: bool = True,
        offset: int = 0,
        limit: int = 10,
        with_scores: bool = False,
        scorer: str | None = None,
        verbatim: bool = False,
        highlight: OneOrMany | bool = False,
        highlight_tags: tuple[str, str] = ("<b>", "</b>"),
        summarize: OneOrMany | bool = False,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> Queued[SearchResult[V]]:
        """Return the number of documents that match a query, and one page of them.

        Args:
            query: The query, such as ``@price:[0 $limit]``.
            query_params: The values of the query's ``$name`` parameters.
            return_fields: The fields to return: all if None, and none if empty.
            sort_by: The field to sort by. The default is the relevance score.
            asc: Whether ``sort_by`` sorts in ascending order.
            offset: The number of matches to skip.
            limit: The maximum number of documents to return.
            with_scores: Also return each document's relevance score.
            scorer: The scoring function, such as BM25STD or TFIDF.
            verbatim: Match the words of the query without stemming or synonyms.
            highlight: The text fields in which to mark the matching words, or True for all.
            highlight_tags: The strings before and after each marked word.
            summarize: The text fields to shorten to the fragments around the matches, or True for all.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
    def aggregate(
        self,
        query: str,
        *steps: Sequence[Argument],
        query_params: Mapping[str, Argument] | None = None,
        cursor_count: int | None = None,
        timeout_ms: int | None = None,
        dialect: int = 2,
    ) -> Queued[AggregateResult]:
        """Run the matches of a query through a pipeline of steps, and return the resulting rows.

        Args:
            query: The query.
            steps: The arguments of each step, such as ``("GROUPBY", 1, "@city")``.
            query_params: The values of the query's ``$name`` parameters.
            cursor_count: Return only this many rows, and a cursor for :meth:`cursor_read`.
            timeout_ms: The time limit on the server.
            dialect: The version of the query syntax.
        """
    def cursor_read(self, cursor: int, count: int | None = None) -> Queued[AggregateResult]:
        """Return the next rows of a cursor. This is not retried after a lost reply, which would skip rows."""
    def cursor_delete(self, cursor: int) -> Queued[bool]:
        """Release a cursor that has unread rows, and return True."""
    def hybrid_search(
        self,
        query: str,
        vector_field: str,
        vector: bytes,
        *,
        query_params: Mapping[str, Argument] | None = None,
        limit: int = 10,
        load: Iterable[str] = (),
        timeout_ms: int | None = None,
    ) -> Queued[list[dict[str, Any]]]:
        """Combine a text query and a nearest-neighbour query by reciprocal rank fusion.

        Args:
            query: The text query, in query syntax. Pass user input as a parameter, such as ``$text``.
            vector_field: The name of the vector field, with or without ``@``.
            vector: The result of ``pack_vector``.
            query_params: The values of the query's ``$name`` parameters.
            limit: The maximum number of rows to return.
            load: The fields to return.
            timeout_ms: The time limit on the server.

        Returns:
            The best rows. Each has ``__key``, ``__score`` and the fields named in ``load``.
        """
    def explain(self, query: str, query_params: Mapping[str, Argument] | None = None) -> Queued[str]:
        """Return the execution plan of a query."""
    def profile(
        self, query: str, query_params: Mapping[str, Argument] | None = None, *, limited: bool = False
    ) -> Queued[dict[str, Any]]:
        """Run a search, and return only its timings: ``Shards`` has one entry per shard.

        With ``limited``, the alternatives of a union are not listed.
        """
    def synupdate(self, groupid: str, skipinitial: bool = False, *terms: str) -> Queued[bool]:
        """Add words to a synonym group and return True.

        Synonyms apply to all documents at once. ``skipinitial`` only keeps the signature of redis-py.
        """
    def syndump(self) -> Queued[dict[str, list[str]]]:
        """Return the groups of each synonym."""
    def tagvals(self, tagfield: str) -> Queued[list[V]]:
        """Return the distinct values of a tag field."""
    def aliasadd(self, alias: str) -> Queued[bool]:
        """Add an alias for the index and return True. Raises ``ResponseError`` if the alias exists."""
    def aliasupdate(self, alias: str) -> Queued[bool]:
        """Point a new or existing alias at the index, and return True."""
    def aliasdel(self, alias: str) -> Queued[bool]:
        """Delete an alias and return True."""

class _BlockingCountMinCommands[V: (bytes, str)]:
    def initbydim(self, key: Argument, width: int, depth: int) -> bool:
        """Create a sketch with ``depth`` rows of ``width`` counters, and return True."""
    def initbyprob(self, key: Argument, error: float, probability: float) -> bool:
        """Create a sketch, and return True.

        An estimate is too high by more than ``error`` times the total count with at most ``probability``.
        """
    def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> list[int]:
        """Add each increment to the count of its item, and return the new estimates."""
    def query(self, key: Argument, *items: Argument) -> list[int]:
        """Return the estimated count of each item."""
    def merge(self, destKey: Argument, numKeys: int, srcKeys: OneOrMany, weights: Iterable[int] = ()) -> bool:
        """Overwrite ``destKey`` with the weighted sum of ``numKeys`` sketches, and return True.

        All sketches must exist, have the same dimensions and be in one hash slot.
        """
    def info(self, key: Argument) -> dict[str, Any]:
        """Return the sketch's ``width``, ``depth`` and total ``count``."""

class _AsyncCountMinCommands[V: (bytes, str)]:
    async def initbydim(self, key: Argument, width: int, depth: int) -> bool:
        """Create a sketch with ``depth`` rows of ``width`` counters, and return True."""
    async def initbyprob(self, key: Argument, error: float, probability: float) -> bool:
        """Create a sketch, and return True.

        An estimate is too high by more than ``error`` times the total count with at most ``probability``.
        """
    async def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> list[int]:
        """Add each increment to the count of its item, and return the new estimates."""
    async def query(self, key: Argument, *items: Argument) -> list[int]:
        """Return the estimated count of each item."""
    async def merge(
        self, destKey: Argument, numKeys: int, srcKeys: OneOrMany, weights: Iterable[int] = ()
    ) -> bool:
        """Overwrite ``destKey`` with the weighted sum of ``numKeys`` sketches, and return True.

        All sketches must exist, have the same dimensions and be in one hash slot.
        """
    async def info(self, key: Argument) -> dict[str, Any]:
        """Return the sketch's ``width``, ``depth`` and total ``count``."""

class _QueuedCountMinCommands[V: (bytes, str)]:
    def initbydim(self, key: Argument, width: int, depth: int) -> Queued[bool]:
        """Create a sketch with ``depth`` rows of ``width`` counters, and return True."""
    def initbyprob(self, key: Argument, error: float, probability: float) -> Queued[bool]:
        """Create a sketch, and return True.

        An estimate is too high by more than ``error`` times the total count with at most ``probability``.
        """
    def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> Queued[list[int]]:
        """Add each increment to the count of its item, and return the new estimates."""
    def query(self, key: Argument, *items: Argument) -> Queued[list[int]]:
        """Return the estimated count of each item."""
    def merge(
        self, destKey: Argument, numKeys: int, srcKeys: OneOrMany, weights: Iterable[int] = ()
    ) -> Queued[bool]:
        """Overwrite ``destKey`` with the weighted sum of ``numKeys`` sketches, and return True.

        All sketches must exist, have the same dimensions and be in one hash slot.
        """
    def info(self, key: Argument) -> Queued[dict[str, Any]]:
        """Return the sketch's ``width``, ``depth`` and total ``count``."""

class _BlockingTopKCommands[V: (bytes, str)]:
    def reserve(self, key: Argument, k: int, width: int = 8, depth: int = 7, decay: float = 0.9) -> bool:
        """Create a sketch for the ``k`` most frequent items, and return True."""
    def add(self, key: Argument, *items: Argument) -> ExpelledItems[V]:
        """Count each item once. The result for each is the item that it expelled from the list, or None."""
    def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> ExpelledItems[V]:
        """Add each increment to the count of its item. The result is that of :meth:`add`."""
    def query(self, key: Argument, *items: Argument) -> Flags:
        """Return whether each item is among the top k."""
    def count(self, key: Argument, *items: Argument) -> Counts:
        """Return the estimated count of each item, which can be lower than the true count."""
    def list(self, key: Argument, withcount: bool = False) -> TopItems:
        """Return the top items, most frequent first. With ``withcount``, each is followed by its count."""
    def info(self, key: Argument) -> dict[str, Any]:
        """Return the sketch's ``k``, ``width``, ``depth`` and ``decay``."""

class _AsyncTopKCommands[V: (bytes, str)]:
    async def reserve(
        self, key: Argument, k: int, width: int = 8, depth: int = 7, decay: float = 0.9
    ) -> bool:
        """Create a sketch for the ``k`` most frequent items, and return True."""
    async def add(self, key: Argument, *items: Argument) -> ExpelledItems[V]:
        """Count each item once. The result for each is the item that it expelled from the list, or None."""
    async def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> ExpelledItems[V]:
        """Add each increment to the count of its item. The result is that of :meth:`add`."""
    async def query(self, key: Argument, *items: Argument) -> Flags:
        """Return whether each item is among the top k."""
    async def count(self, key: Argument, *items: Argument) -> Counts:
        """Return the estimated count of each item, which can be lower than the true count."""
    async def list(self, key: Argument, withcount: bool = False) -> TopItems:
        """Return the top items, most frequent first. With ``withcount``, each is followed by its count."""
    async def info(self, key: Argument) -> dict[str, Any]:
        """Return the sketch's ``k``, ``width``, ``depth`` and ``decay``."""

class _QueuedTopKCommands[V: (bytes, str)]:
    def reserve(
        self, key: Argument, k: int, width: int = 8, depth: int = 7, decay: float = 0.9
    ) -> Queued[bool]:
        """Create a sketch for the ``k`` most frequent items, and return True."""
    def add(self, key: Argument, *items: Argument) -> Queued[ExpelledItems[V]]:
        """Count each item once. The result for each is the item that it expelled from the list, or None."""
    def incrby(self, key: Argument, items: OneOrMany, increments: Iterable[int]) -> Queued[ExpelledItems[V]]:
        """Add each increment to the count of its item. The result is that of :meth:`add`."""
    def query(self, key: Argument, *items: Argument) -> Queued[Flags]:
        """Return whether each item is among the top k."""
    def count(self, key: Argument, *items: Argument) -> Queued[Counts]:
        """Return the estimated count of each item, which can be lower than the true count."""
    def list(self, key: Argument, withcount: bool = False) -> Queued[TopItems]:
        """Return the top items, most frequent first. With ``withcount``, each is followed by its count."""
    def info(self, key: Argument) -> Queued[dict[str, Any]]:
        """Return the sketch's ``k``, ``width``, ``depth`` and ``decay``."""

class _BlockingTDigestCommands[V: (bytes, str)]:
    def create(self, key: Argument, compression: int = 100) -> bool:
        """Create a digest, and return True. A higher ``compression`` trades memory for accuracy."""
    def reset(self, key: Argument) -> bool:
        """Remove all observations, and return True."""
    def add(self, key: Argument, values: Iterable[float]) -> bool:
        """Add observations, and return True."""
    def merge(
        self,
        destination_key: Argument,
        num_keys: int,
        *keys: Argument,
        compression: int | None = None,
        override: bool = False,
    ) -> bool:
        """Merge ``num_keys`` digests into the destination, and return True. All keys must share a slot.

        With ``override``, the destination's own observations are discarded.
        """
    def min(self, key: Argument) -> float:
        """Return the smallest observation."""
    def max(self, key: Argument) -> float:
        """Return the largest observation."""
    def quantile(self, key: Argument, quantile: float, *quantiles: float) -> list[float]:
        """Estimate the value at each quantile, which is between 0 and 1."""
    def cdf(self, key: Argument, value: float, *values: float) -> list[float]:
        """Estimate the fraction of observations below each value. Equal observations count half."""
    def trimmed_mean(self, key: Argument, low_cut_quantile: float, high_cut_quantile: float) -> float:
        """Estimate the mean of the observations between two quantiles."""
    def rank(self, key: Argument, value: float, *values: float) -> list[int]:
        """Estimate each value's rank: -1 below the smallest observation, and -2 if the digest is empty."""
    def revrank(self, key: Argument, value: float, *values: float) -> list[int]:
        """Like :meth:`rank`, counting from the largest observation."""
    def byrank(self, key: Argument, rank: int, *ranks: int) -> list[float]:
        """Estimate the value at each rank, where 0 is the smallest observation."""
    def byrevrank(self, key: Argument, rank: int, *ranks: int) -> list[float]:
        """Estimate the value at each rank, where 0 is the largest observation."""
    def info(self, key: Argument) -> dict[str, Any]:
        """Return the digest's parameters and stats, by the server's field names."""

class _AsyncTDigestCommands[V: (bytes, str)]:
    async def create(self, key: Argument, compression: int = 100) -> bool:
        """Create a digest, and return True. A higher ``compression`` trades memory for accuracy."""
    async def reset(self, key: Argument) -> bool:
        """Remove all observations, and return True."""
    async def add(self, key: Argument, values: Iterable[float]) -> bool:
        """Add observations, and return True."""
    async def merge(
        self,
        destination_key: Argument,
        num_keys: int,
        *keys: Argument,
        compression: int | None = None,
        override: bool = False,
    ) -> bool:
        """Merge ``num_keys`` digests into the destination, and return True. All keys must share a slot.

        With ``override``, the destination's own observations are discarded.
        """
    async def min(self, key: Argument) -> float:
        """Return the smallest observation."""
    async def max(self, key: Argument) -> float:
        """Return the largest observation."""
    async def quantile(self, key: Argument, quantile: float, *quantiles: float) -> list[float]:
        """Estimate the value at each quantile, which is between 0 and 1."""
    async def cdf(self, key: Argument, value: float, *values: float) -> list[float]:
        """Estimate the fraction of observations below each value. Equal observations count half."""
    async def trimmed_mean(self, key: Argument, low_cut_quantile: float, high_cut_quantile: float) -> float:
        """Estimate the mean of the observations between two quantiles."""
    async def rank(self, key: Argument, value: float, *values: float) -> list[int]:
        """Estimate each value's rank: -1 below the smallest observation, and -2 if the digest is empty."""
    async def revrank(self, key: Argument, value: float, *values: float) -> list[int]:
        """Like :meth:`rank`, counting from the largest observation."""
    async def byrank(self, key: Argument, rank: int, *ranks: int) -> list[float]:
        """Estimate the value at each rank, where 0 is the smallest observation."""
    async def byrevrank(self, key: Argument, rank: int, *ranks: int) -> list[float]:
        """Estimate the value at each rank, where 0 is the largest observation."""
    async def info(self, key: Argument) -> dict[str, Any]:
        """Return the digest's parameters and stats, by the server's field names."""

class _QueuedTDigestCommands[V: (bytes, str)]:
    def create(self, key: Argument, compression: int = 100) -> Queued[bool]:
        """Create a digest, and return True. A higher ``compression`` trades memory for accuracy."""
    def reset(self, key: Argument) -> Queued[bool]:
        """Remove all observations, and return True."""
    def add(self, key: Argument, values: Iterable[float]) -> Queued[bool]:
        """Add observations, and return True."""
    def merge(
        self,
        destination_key: Argument,
        num_keys: int,
        *keys: Argument,
        compression: int | None = None,
        override: bool = False,
    ) -> Queued[bool]:
        """Merge ``num_keys`` digests into the destination, and return True. All keys must share a slot.

        With ``override``, the destination's own observations are discarded.
        """
    def min(self, key: Argument) -> Queued[float]:
        """Return the smallest observation."""
    def max(self, key: Argument) -> Queued[float]:
        """Return the largest observation."""
    def quantile(self, key: Argument, quantile: float, *quantiles: float) -> Queued[list[float]]:
        """Estimate the value at each quantile, which is between 0 and 1."""
    def cdf(self, key: Argument, value: float, *values: float) -> Queued[list[float]]:
        """Estimate the fraction of observations below each value. Equal observations count half."""
    def trimmed_mean(self, key: Argument, low_cut_quantile: float, high_cut_quantile: float) -> Queued[float]:
        """Estimate the mean of the observations between two quantiles."""
    def rank(self, key: Argument, value: float, *values: float) -> Queued[list[int]]:
        """Estimate each value's rank: -1 below the smallest observation, and -2 if the digest is empty."""
    def revrank(self, key: Argument, value: float, *values: float) -> Queued[list[int]]:
        """Like :meth:`rank`, counting from the largest observation."""
    def byrank(self, key: Argument, rank: int, *ranks: int) -> Queued[list[float]]:
        """Estimate the value at each rank, where 0 is the smallest observation."""
    def byrevrank(self, key: Argument, rank: int, *ranks: int) -> Queued[list[float]]:
        """Estimate the value at each rank, where 0 is the largest observation."""
    def info(self, key: Argument) -> Queued[dict[str, Any]]:
        """Return the digest's parameters and stats, by the server's field names."""

class _BlockingVectorSetCommands[V: (bytes, str)]:
    def vadd(
        self,
        key: Argument,
        vector: Vector,
        element: Argument,
        reduce_dim: int | None = None,
        cas: bool = False,
        quantization: Quantization | None = None,
        ef: int | None = None,
        attributes: Attributes | None = None,
        numlinks: int | None = None,
    ) -> bool:
        """Add an element or replace its vector, and return whether the element is new.

        ``reduce_dim``, ``quantization`` and ``numlinks`` must be the same for all elements of a set.
        """
    def vsim(
        self,
        key: Argument,
        input: Vector | str | int,
        with_scores: bool = False,
        with_attribs: bool = False,
        count: int | None = None,
        ef: int | None = None,
        filter: str | None = None,
        filter_ef: int | None = None,
        truth: bool = False,
        no_thread: bool = False,
        epsilon: float | None = None,
    ) -> Any:
        """Return the elements that are most similar to a vector, or to an element (``str`` or ``int``).

        The result is a list, best match first. With ``with_scores`` or ``with_attribs``, it is a dict from
        each element to its score or attributes. With both, the values are dicts with the keys ``score`` and
        ``attributes``.
        """
    def vrem(self, key: Argument, element: Argument) -> bool:
        """Remove an element, and return whether it existed."""
    def vismember(self, key: Argument, element: Argument) -> bool:
        """Return whether an element exists."""
    def vcard(self, key: Argument) -> int:
        """Return the number of elements."""
    def vdim(self, key: Argument) -> int:
        """Return the dimension of the stored vectors."""
    def vemb(self, key: Argument, element: Argument, raw: bool = False) -> Any:
        """Return an element's approximate vector as a list of floats, or None if it does not exist.

        With ``raw``, return a dict with the ``quantization``, the stored bytes (``raw``), the norm (``l2``)
        and, for Q8, the ``range``.
        """
    def vgetattr(self, key: Argument, element: Argument) -> Any:
        """Return an element's parsed attributes, or None if it has none."""
    def vsetattr(self, key: Argument, element: Argument, attributes: Attributes | None = None) -> bool:
        """Replace an element's attributes, or remove them with None. Return whether the element exists."""
    def vlinks(self, key: Argument, element: Argument, with_scores: bool = False) -> Any:
        """Return an element's neighbours in each layer of the graph, or None if it does not exist.

        Each layer is a list, or with ``with_scores`` a dict of scores.
        """
    def vrandmember(self, key: Argument, count: int | None = None) -> Any:
        """Return a random element, or a list of ``count`` elements. A negative count allows repetitions."""
    def vrange(self, key: Argument, start: Argument, end: Argument, count: int | None = None) -> list[V]:
        """Return the elements in a lexicographical range, whose bounds are written as for ZRANGEBYLEX."""
    def vinfo(self, key: Argument) -> dict[str, Any] | None:
        """Return the set's parameters and stats by the server's field names, or None if it does not exist."""

class _AsyncVectorSetCommands[V: (bytes, str)]:
    async def vadd(
        self,
        key: Argument,
        vector: Vector,
        element: Argument,
        reduce_dim: int | None = None,
        cas: bool = False,
        quantization: Quantization | None = None,
        ef: int | None = None,
        attributes: Attributes | None = None,
        numlinks: int | None = None,
    ) -> bool:
        """Add an element or replace its vector, and return whether the element is new.

        ``reduce_dim``, ``quantization`` and ``numlinks`` must be the same for all elements of a set.
        """
    async def vsim(
        self,
        key: Argument,
        input: Vector | str | int,
        with_scores: bool = False,
        with_attribs: bool = False,
        count: int | None = None,
        ef: int | None = None,
        filter: str | None = None,
        filter_ef: int | None = None,
        truth: bool = False,
        no_thread: bool = False,
        epsilon: float | None = None,
    ) -> Any:
        """Return the elements that are most similar to a vector, or to an element (``str`` or ``int``).

        The result is a list, best match first. With ``with_scores`` or ``with_attribs``, it is a dict from
        each element to its score or attributes. With both, the values are dicts with the keys ``score`` and
        ``attributes``.
        """
    async def vrem(self, key: Argument, element: Argument) -> bool:
        """Remove an element, and return whether it existed."""
    async def vismember(self, key: Argument, element: Argument) -> bool:
        """Return whether an element exists."""
    async def vcard(self, key: Argument) -> int:
        """Return the number of elements."""
    async def vdim(self, key: Argument) -> int:
        """Return the dimension of the stored vectors."""
    async def vemb(self, key: Argument, element: Argument, raw: bool = False) -> Any:
        """Return an element's approximate vector as a list of floats, or None if it does not exist.

        With ``raw``, return a dict with the ``quantization``, the stored bytes (``raw``), the norm (``l2``)
        and, for Q8, the ``range``.
        """
    async def vgetattr(self, key: Argument, element: Argument) -> Any:
        """Return an element's parsed attributes, or None if it has none."""
    async def vsetattr(self, key: Argument, element: Argument, attributes: Attributes | None = None) -> bool:
        """Replace an element's attributes, or remove them with None. Return whether the element exists."""
    async def vlinks(self, key: Argument, element: Argument, with_scores: bool = False) -> Any:
        """Return an element's neighbours in each layer of the graph, or None if it does not exist.

        Each layer is a list, or with ``with_scores`` a dict of scores.
        """
    async def vrandmember(self, key: Argument, count: int | None = None) -> Any:
        """Return a random element, or a list of ``count`` elements. A negative count allows repetitions."""
    async def vrange(
        self, key: Argument, start: Argument, end: Argument, count: int | None = None
    ) -> list[V]:
        """Return the elements in a lexicographical range, whose bounds are written as for ZRANGEBYLEX."""
    async def vinfo(self, key: Argument) -> dict[str, Any] | None:
        """Return the set's parameters and stats by the server's field names, or None if it does not exist."""

class _QueuedVectorSetCommands[V: (bytes, str)]:
    def vadd(
        self,
        key: Argument,
        vector: Vector,
        element: Argument,
        reduce_dim: int | None = None,
        cas: bool = False,
        quantization: Quantization | None = None,
        ef: int | None = None,
        attributes: Attributes | None = None,
        numlinks: int | None = None,
    ) -> Queued[bool]:
        """Add an element or replace its vector, and return whether the element is new.

        ``reduce_dim``, ``quantization`` and ``numlinks`` must be the same for all elements of a set.
        """
    def vsim(
        self,
        key: Argument,
        input: Vector | str | int,
        with_scores: bool = False,
        with_attribs: bool = False,
        count: int | None = None,
        ef: int | None = None,
        filter: str | None = None,
        filter_ef: int | None = None,
        truth: bool = False,
        no_thread: bool = False,
        epsilon: float | None = None,
    ) -> Queued[Any]:
        """Return the elements that are most similar to a vector, or to an element (``str`` or ``int``).

        The result is a list, best match first. With ``with_scores`` or ``with_attribs``, it is a dict from
        each element to its score or attributes. With both, the values are dicts with the keys ``score`` and
        ``attributes``.
        """
    def vrem(self, key: Argument, element: Argument) -> Queued[bool]:
        """Remove an element, and return whether it existed."""
    def vismember(self, key: Argument, element: Argument) -> Queued[bool]:
        """Return whether an element exists."""
    def vcard(self, key: Argument) -> Queued[int]:
        """Return the number of elements."""
    def vdim(self, key: Argument) -> Queued[int]:
        """Return the dimension of the stored vectors."""
    def vemb(self, key: Argument, element: Argument, raw: bool = False) -> Queued[Any]:
        """Return an element's approximate vector as a list of floats, or None if it does not exist.

        With ``raw``, return a dict with the ``quantization``, the stored bytes (``raw``), the norm (``l2``)
        and, for Q8, the ``range``.
        """
    def vgetattr(self, key: Argument, element: Argument) -> Queued[Any]:
        """Return an element's parsed attributes, or None if it has none."""
    def vsetattr(
        self, key: Argument, element: Argument, attributes: Attributes | None = None
    ) -> Queued[bool]:
        """Replace an element's attributes, or remove them with None. Return whether the element exists."""
    def vlinks(self, key: Argument, element: Argument, with_scores: bool = False) -> Queued[Any]:
        """Return an element's neighbours in each layer of the graph, or None if it does not exist.

        Each layer is a list, or with ``with_scores`` a dict of scores.
        """
    def vrandmember(self, key: Argument, count: int | None = None) -> Queued[Any]:
        """Return a random element, or a list of ``count`` elements. A negative count allows repetitions."""
    def vrange(
        self, key: Argument, start: Argument, end: Argument, count: int | None = None
    ) -> Queued[list[V]]:
        """Return the elements in a lexicographical range, whose bounds are written as for ZRANGEBYLEX."""
    def vinfo(self, key: Argument) -> Queued[dict[str, Any] | None]:
        """Return the set's parameters and stats by the server's field names, or None if it does not exist."""

class _BlockingScriptCommands[V: (bytes, str)]:
    def eval(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a Lua script and return its result: ``eval("return redis.call('GET', KEYS[1])", 1, "key")``.

        For a script that runs often, use ``register_script``, which sends only the script's digest.
        """
    def eval_ro(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a read-only Lua script like :meth:`eval`. Replicas can serve this variant."""
    def evalsha(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a cached script by its SHA-1 digest and return its result.

        If the node does not have the script but this client loaded it earlier, the source is sent
        automatically. Otherwise ``NoScriptError`` is raised.
        """
    def evalsha_ro(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a read-only cached script by its SHA-1 digest, like :meth:`evalsha`."""
    def script_load(self, script: str | bytes) -> str:
        """Load a script on all primaries and return its SHA-1 digest."""
    def script_exists(self, *args: str | bytes) -> list[bool]:
        """Return, for each SHA-1 digest, whether every primary has the script cached."""
    def script_flush(self, sync_type: str | None = None) -> bool:
        """Clear the script cache on all primaries and return True. ``sync_type`` is SYNC or ASYNC."""
    def function_load(self, code: str | bytes, replace: bool = False) -> str:
        """Load a function library on all primaries and return the library's name."""
    def function_delete(self, library: str | bytes) -> bool:
        """Delete a function library from all primaries and return True."""
    def function_flush(self, mode: str = "SYNC") -> bool:
        """Delete all function libraries from all primaries and return True."""
    def function_list(self, library: str | None = "*", withcode: bool = False) -> list[Any]:
        """Describe the libraries whose names match a pattern, each as a list of alternating keys and
        values.
        """
    def function_dump(self) -> bytes:
        """Serialize all function libraries to a payload for :meth:`function_restore`."""
    def function_restore(self, payload: bytes, policy: str | None = "APPEND") -> bool:
        """Restore the libraries from :meth:`function_dump` on all primaries and return True.

        ``policy`` is APPEND, REPLACE or FLUSH.
        """
    def fcall(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Call a function from a loaded library and return its result."""
    def fcall_ro(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Call a read-only function and return its result. Replicas can serve this variant."""

class _AsyncScriptCommands[V: (bytes, str)]:
    async def eval(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a Lua script and return its result: ``eval("return redis.call('GET', KEYS[1])", 1, "key")``.

        For a script that runs often, use ``register_script``, which sends only the script's digest.
        """
    async def eval_ro(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a read-only Lua script like :meth:`eval`. Replicas can serve this variant."""
    async def evalsha(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a cached script by its SHA-1 digest and return its result.

        If the node does not have the script but this client loaded it earlier, the source is sent
        automatically. Otherwise ``NoScriptError`` is raised.
        """
    async def evalsha_ro(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Run a read-only cached script by its SHA-1 digest, like :meth:`evalsha`."""
    async def script_load(self, script: str | bytes) -> str:
        """Load a script on all primaries and return its SHA-1 digest."""
    async def script_exists(self, *args: str | bytes) -> list[bool]:
        """Return, for each SHA-1 digest, whether every primary has the script cached."""
    async def script_flush(self, sync_type: str | None = None) -> bool:
        """Clear the script cache on all primaries and return True. ``sync_type`` is SYNC or ASYNC."""
    async def function_load(self, code: str | bytes, replace: bool = False) -> str:
        """Load a function library on all primaries and return the library's name."""
    async def function_delete(self, library: str | bytes) -> bool:
        """Delete a function library from all primaries and return True."""
    async def function_flush(self, mode: str = "SYNC") -> bool:
        """Delete all function libraries from all primaries and return True."""
    async def function_list(self, library: str | None = "*", withcode: bool = False) -> list[Any]:
        """Describe the libraries whose names match a pattern, each as a list of alternating keys and
        values.
        """
    async def function_dump(self) -> bytes:
        """Serialize all function libraries to a payload for :meth:`function_restore`."""
    async def function_restore(self, payload: bytes, policy: str | None = "APPEND") -> bool:
        """Restore the libraries from :meth:`function_dump` on all primaries and return True.

        ``policy`` is APPEND, REPLACE or FLUSH.
        """
    async def fcall(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Call a function from a loaded library and return its result."""
    async def fcall_ro(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Any:
        """Call a read-only function and return its result. Replicas can serve this variant."""

class _QueuedScriptCommands[V: (bytes, str)]:
    def eval(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Queued[Any]:
        """Run a Lua script and return its result: ``eval("return redis.call('GET', KEYS[1])", 1, "key")``.

        For a script that runs often, use ``register_script``, which sends only the script's digest.
        """
    def eval_ro(self, script: str | bytes, numkeys: int, *keys_and_args: Argument) -> Queued[Any]:
        """Run a read-only Lua script like :meth:`eval`. Replicas can serve this variant."""
    def evalsha(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Queued[Any]:
        """Run a cached script by its SHA-1 digest and return its result.

        If the node does not have the script but this client loaded it earlier, the source is sent
        automatically. Otherwise ``NoScriptError`` is raised.
        """
    def evalsha_ro(self, sha: str | bytes, numkeys: int, *keys_and_args: Argument) -> Queued[Any]:
        """Run a read-only cached script by its SHA-1 digest, like :meth:`evalsha`."""
    def script_load(self, script: str | bytes) -> Queued[str]:
        """Load a script on all primaries and return its SHA-1 digest."""
    def script_exists(self, *args: str | bytes) -> Queued[list[bool]]:
        """Return, for each SHA-1 digest, whether every primary has the script cached."""
    def script_flush(self, sync_type: str | None = None) -> Queued[bool]:
        """Clear the script cache on all primaries and return True. ``sync_type`` is SYNC or ASYNC."""
    def function_load(self, code: str | bytes, replace: bool = False) -> Queued[str]:
        """Load a function library on all primaries and return the library's name."""
    def function_delete(self, library: str | bytes) -> Queued[bool]:
        """Delete a function library from all primaries and return True."""
    def function_flush(self, mode: str = "SYNC") -> Queued[bool]:
        """Delete all function libraries from all primaries and return True."""
    def function_list(self, library: str | None = "*", withcode: bool = False) -> Queued[list[Any]]:
        """Describe the libraries whose names match a pattern, each as a list of alternating keys and
        values.
        """
    def function_dump(self) -> Queued[bytes]:
        """Serialize all function libraries to a payload for :meth:`function_restore`."""
    def function_restore(self, payload: bytes, policy: str | None = "APPEND") -> Queued[bool]:
        """Restore the libraries from :meth:`function_dump` on all primaries and return True.

        ``policy`` is APPEND, REPLACE or FLUSH.
        """
    def fcall(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Queued[Any]:
        """Call a function from a loaded library and return its result."""
    def fcall_ro(self, function: str | bytes, numkeys: int, *keys_and_args: Argument) -> Queued[Any]:
        """Call a read-only function and return its result. Replicas can serve this variant."""

class _BlockingServerCommands[V: (bytes, str)]:
    def ping(self) -> bool:
        """Ping all primaries and return True if every one replies PONG."""
    def dbsize(self) -> int:
        """Return the total number of keys on all primaries."""
    def keys(self, pattern: Argument = "*") -> list[V]:
        """Return all keys that match a glob pattern. Prefer ``scan_iter``, which does not block the
        servers.
        """
    def randomkey(self) -> V | None:
        """Return a random key from an arbitrary primary, or None if that primary has no keys."""
    def flush_all(self, *, lazily: bool = False) -> None:
        """Delete all keys on all primaries. With ``lazily``, their memory is freed in the background."""
    def flushall(self, asynchronous: bool = False) -> bool:
        """Delete all keys on all primaries and return True. This is the redis-py form of
        :meth:`flush_all`.
        """
    def flushdb(self, asynchronous: bool = False) -> bool:
        """Delete all keys in the selected database and return True."""
    def publish(self, channel: Argument, message: Argument) -> int:
        """Publish a message to all subscribers of a channel.

        Returns the number of subscribers on the node that received the command, not in the entire cluster.
        """
    def spublish(self, shard_channel: Argument, message: Argument) -> int:
        """Publish a message to a shard channel and return the number of subscribers."""
    def time(self) -> tuple[int, int]:
        """Return the current Unix time of an arbitrary primary as ``(seconds, microseconds)``."""
    def echo(self, value: Argument) -> V:
        """Send ``value`` to an arbitrary primary and return its echo."""
    def info(self, section: str | None = None, *args: str) -> dict[str, Any]:
        """Return the INFO fields of one primary as a dict. To query all of them, use
        ``execute_all("INFO")``.
        """
    def config_get(self, pattern: Argument = "*", *args: Argument) -> dict[str, str]:
        """Return the settings of one primary whose names match the glob patterns."""
    def config_set(self, name: Argument, value: Argument, *args: Argument) -> bool:
        """Change a setting on all nodes and return True. ``args`` holds additional names and values."""
    def pubsub_channels(self, pattern: Argument = "*") -> list[V]:
        """Return the channels that match ``pattern`` and have at least one subscriber on any node."""
    def pubsub_numsub(self, *args: Argument) -> list[tuple[V, int]]:
        """Return a ``(channel, subscriber count)`` pair for each channel, summed over all nodes."""
    def pubsub_numpat(self) -> int:
        """Return the number of subscribed patterns, summed over all nodes."""

class _AsyncServerCommands[V: (bytes, str)]:
    async def ping(self) -> bool:
        """Ping all primaries and return True if every one replies PONG."""
    async def dbsize(self) -> int:
        """Return the total number of keys on all primaries."""
    async def keys(self, pattern: Argument = "*") -> list[V]:
        """Return all keys that match a glob pattern. Prefer ``scan_iter``, which does not block the
        servers.
        """
    async def randomkey(self) -> V | None:
        """Return a random key from an arbitrary primary, or None if that primary has no keys."""
    async def flush_all(self, *, lazily: bool = False) -> None:
        """Delete all keys on all primaries. With ``lazily``, their memory is freed in the background."""
    async def flushall(self, asynchronous: bool = False) -> bool:
        """Delete all keys on all primaries and return True. This is the redis-py form of
        :meth:`flush_all`.
        """
    async def flushdb(self, asynchronous: bool = False) -> bool:
        """Delete all keys in the selected database and return True."""
    async def publish(self, channel: Argument, message: Argument) -> int:
        """Publish a message to all subscribers of a channel.

        Returns the number of subscribers on the node that received the command, not in the entire cluster.
        """
    async def spublish(self, shard_channel: Argument, message: Argument) -> int:
        """Publish a message to a shard channel and return the number of subscribers."""
    async def time(self) -> tuple[int, int]:
        """Return the current Unix time of an arbitrary primary as ``(seconds, microseconds)``."""
    async def echo(self, value: Argument) -> V:
        """Send ``value`` to an arbitrary primary and return its echo."""
    async def info(self, section: str | None = None, *args: str) -> dict[str, Any]:
        """Return the INFO fields of one primary as a dict. To query all of them, use
        ``execute_all("INFO")``.
        """
    async def config_get(self, pattern: Argument = "*", *args: Argument) -> dict[str, str]:
        """Return the settings of one primary whose names match the glob patterns."""
    async def config_set(self, name: Argument, value: Argument, *args: Argument) -> bool:
        """Change a setting on all nodes and return True. ``args`` holds additional names and values."""
    async def pubsub_channels(self, pattern: Argument = "*") -> list[V]:
        """Return the channels that match ``pattern`` and have at least one subscriber on any node."""
    async def pubsub_numsub(self, *args: Argument) -> list[tuple[V, int]]:
        """Return a ``(channel, subscriber count)`` pair for each channel, summed over all nodes."""
    async def pubsub_numpat(self) -> int:
        """Return the number of subscribed patterns, summed over all nodes."""

class _QueuedServerCommands[V: (bytes, str)]:
    def ping(self) -> Queued[bool]:
        """Ping all primaries and return True if every one replies PONG."""
    def dbsize(self) -> Queued[int]:
        """Return the total number of keys on all primaries."""
    def keys(self, pattern: Argument = "*") -> Queued[list[V]]:
        """Return all keys that match a glob pattern. Prefer ``scan_iter``, which does not block the
        servers.
        """
    def randomkey(self) -> Queued[V | None]:
        """Return a random key from an arbitrary primary, or None if that primary has no keys."""
    def flush_all(self, *, lazily: bool = False) -> Queued[None]:
        """Delete all keys on all primaries. With ``lazily``, their memory is freed in the background."""
    def flushall(self, asynchronous: bool = False) -> Queued[bool]:
        """Delete all keys on all primaries and return True. This is the redis-py form of
        :meth:`flush_all`.
        """
    def flushdb(self, asynchronous: bool = False) -> Queued[bool]:
        """Delete all keys in the selected database and return True."""
    def publish(self, channel: Argument, message: Argument) -> Queued[int]:
        """Publish a message to all subscribers of a channel.

        Returns the number of subscribers on the node that received the command, not in the entire cluster.
        """
    def spublish(self, shard_channel: Argument, message: Argument) -> Queued[int]:
        """Publish a message to a shard channel and return the number of subscribers."""
    def time(self) -> Queued[tuple[int, int]]:
        """Return the current Unix time of an arbitrary primary as ``(seconds, microseconds)``."""
    def echo(self, value: Argument) -> Queued[V]:
        """Send ``value`` to an arbitrary primary and return its echo."""
    def info(self, section: str | None = None, *args: str) -> Queued[dict[str, Any]]:
        """Return the INFO fields of one primary as a dict. To query all of them, use
        ``execute_all("INFO")``.
        """
    def config_get(self, pattern: Argument = "*", *args: Argument) -> Queued[dict[str, str]]:
        """Return the settings of one primary whose names match the glob patterns."""
    def config_set(self, name: Argument, value: Argument, *args: Argument) -> Queued[bool]:
        """Change a setting on all nodes and return True. ``args`` holds additional names and values."""
    def pubsub_channels(self, pattern: Argument = "*") -> Queued[list[V]]:
        """Return the channels that match ``pattern`` and have at least one subscriber on any node."""
    def pubsub_numsub(self, *args: Argument) -> Queued[list[tuple[V, int]]]:
        """Return a ``(channel, subscriber count)`` pair for each channel, summed over all nodes."""
    def pubsub_numpat(self) -> Queued[int]:
        """Return the number of subscribed patterns, summed over all nodes."""

class _BlockingSetCommands[V: (bytes, str)]:
    def sadd(self, name: Argument, *values: Argument) -> int:
        """Add members to a set and return the number that were not already present."""
    def srem(self, name: Argument, *values: Argument) -> int:
        """Remove members from a set and return the number removed."""
    def scard(self, name: Argument) -> int:
        """Return the number of members in a set."""
    def smembers(self, name: Argument) -> set[V]:
        """Return all members of a set."""
    def sismember(self, name: Argument, value: Argument) -> int:
        """Return 1 if ``value`` is a member of the set, otherwise 0."""
    def smismember(self, name: Argument, values: OneOrMany, *args: Argument) -> list[int]:
        """Return a list with 1 for each value that is a member of the set and 0 for each that is not."""
    def smove(self, src: Argument, dst: Argument, value: Argument) -> bool:
        """Move a member from ``src`` to ``dst``. Returns False if it is not a member of ``src``."""
    def spop(self, name: Argument, count: int | None = None) -> V | list[V] | None:
        """Remove and return a random member (None if the set is empty), or a list of up to ``count``
        members.
        """
    def srandmember(self, name: Argument, number: int | None = None) -> V | list[V] | None:
        """Return a random member (None if the set is empty), or a list of up to ``number`` members.

        If ``number`` is negative, the list may contain duplicates.
        """
    def sdiff(self, keys: OneOrMany, *args: Argument) -> set[V]:
        """Return the members of the first set that are in none of the other sets."""
    def sinter(self, keys: OneOrMany, *args: Argument) -> set[V]:
        """Return the intersection of the sets."""
    def sunion(self, keys: OneOrMany, *args: Argument) -> set[V]:
        """Return the union of the sets."""
    def sdiffstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> int:
        """Store the result of :meth:`sdiff` in ``dest`` and return its size."""
    def sinterstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> int:
        """Store the intersection of the sets in ``dest`` and return its size."""
    def sunionstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> int:
        """Store the union of the sets in ``dest`` and return its size."""
    def sintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> int:
        """Return the size of the intersection of the sets. Counting stops at ``limit`` unless it is 0."""
    def sscan(
        self, name: Argument, cursor: int = 0, match: Argument | None = None, count: int | None = None
    ) -> tuple[int, list[Any]]:
        """Scan one page of a set. Returns the next cursor (0 when done) and a list of members."""

class _AsyncSetCommands[V: (bytes, str)]:
    async def sadd(self, name: Argument, *values: Argument) -> int:
        """Add members to a set and return the number that were not already present."""
    async def srem(self, name: Argument, *values: Argument) -> int:
        """Remove members from a set and return the number removed."""
    async def scard(self, name: Argument) -> int:
        """Return the number of members in a set."""
    async def smembers(self, name: Argument) -> set[V]:
        """Return all members of a set."""
    async def sismember(self, name: Argument, value: Argument) -> int:
        """Return 1 if ``value`` is a member of the set, otherwise 0."""
    async def smismember(self, name: Argument, values: OneOrMany, *args: Argument) -> list[int]:
        """Return a list with 1 for each value that is a member of the set and 0 for each that is not."""
    async def smove(self, src: Argument, dst: Argument, value: Argument) -> bool:
        """Move a member from ``src`` to ``dst``. Returns False if it is not a member of ``src``."""
    async def spop(self, name: Argument, count: int | None = None) -> V | list[V] | None:
        """Remove and return a random member (None if the set is empty), or a list of up to ``count``
        members.
        """
    async def srandmember(self, name: Argument, number: int | None = None) -> V | list[V] | None:
        """Return a random member (None if the set is empty), or a list of up to ``number`` members.

        If ``number`` is negative, the list may contain duplicates.
        """
    async def sdiff(self, keys: OneOrMany, *args: Argument) -> set[V]:
        """Return the members of the first set that are in none of the other sets."""
    async def sinter(self, keys: OneOrMany, *args: Argument) -> set[V]:
        """Return the intersection of the sets."""
    async def sunion(self, keys: OneOrMany, *args: Argument) -> set[V]:
        """Return the union of the sets."""
    async def sdiffstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> int:
        """Store the result of :meth:`sdiff` in ``dest`` and return its size."""
    async def sinterstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> int:
        """Store the intersection of the sets in ``dest`` and return its size."""
    async def sunionstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> int:
        """Store the union of the sets in ``dest`` and return its size."""
    async def sintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> int:
        """Return the size of the intersection of the sets. Counting stops at ``limit`` unless it is 0."""
    async def sscan(
        self, name: Argument, cursor: int = 0, match: Argument | None = None, count: int | None = None
    ) -> tuple[int, list[Any]]:
        """Scan one page of a set. Returns the next cursor (0 when done) and a list of members."""

class _QueuedSetCommands[V: (bytes, str)]:
    def sadd(self, name: Argument, *values: Argument) -> Queued[int]:
        """Add members to a set and return the number that were not already present."""
    def srem(self, name: Argument, *values: Argument) -> Queued[int]:
        """Remove members from a set and return the number removed."""
    def scard(self, name: Argument) -> Queued[int]:
        """Return the number of members in a set."""
    def smembers(self, name: Argument) -> Queued[set[V]]:
        """Return all members of a set."""
    def sismember(self, name: Argument, value: Argument) -> Queued[int]:
        """Return 1 if ``value`` is a member of the set, otherwise 0."""
    def smismember(self, name: Argument, values: OneOrMany, *args: Argument) -> Queued[list[int]]:
        """Return a list with 1 for each value that is a member of the set and 0 for each that is not."""
    def smove(self, src: Argument, dst: Argument, value: Argument) -> Queued[bool]:
        """Move a member from ``src`` to ``dst``. Returns False if it is not a member of ``src``."""
    def spop(self, name: Argument, count: int | None = None) -> Queued[V | list[V] | None]:
        """Remove and return a random member (None if the set is empty), or a list of up to ``count``
        members.
        """
    def srandmember(self, name: Argument, number: int | None = None) -> Queued[V | list[V] | None]:
        """Return a random member (None if the set is empty), or a list of up to ``number`` members.

        If ``number`` is negative, the list may contain duplicates.
        """
    def sdiff(self, keys: OneOrMany, *args: Argument) -> Queued[set[V]]:
        """Return the members of the first set that are in none of the other sets."""
    def sinter(self, keys: OneOrMany, *args: Argument) -> Queued[set[V]]:
        """Return the intersection of the sets."""
    def sunion(self, keys: OneOrMany, *args: Argument) -> Queued[set[V]]:
        """Return the union of the sets."""
    def sdiffstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> Queued[int]:
        """Store the result of :meth:`sdiff` in ``dest`` and return its size."""
    def sinterstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> Queued[int]:
        """Store the intersection of the sets in ``dest`` and return its size."""
    def sunionstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> Queued[int]:
        """Store the union of the sets in ``dest`` and return its size."""
    def sintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> Queued[int]:
        """Return the size of the intersection of the sets. Counting stops at ``limit`` unless it is 0."""
    def sscan(
        self, name: Argument, cursor: int = 0, match: Argument | None = None, count: int | None = None
    ) -> Queued[tuple[int, list[Any]]]:
        """Scan one page of a set. Returns the next cursor (0 when done) and a list of members."""

class _BlockingSortedSetCommands[V: (bytes, str)]:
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
    ) -> int | float | None:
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
    def zincrby(self, name: Argument, amount: float, value: Argument) -> float:
        """Increment a member's score by ``amount`` and return the new score. A new member starts at 0."""
    def zrem(self, name: Argument, *values: Argument) -> int:
        """Remove members from a sorted set and return the number removed."""
    def zcard(self, name: Argument) -> int:
        """Return the number of members in a sorted set."""
    def zcount(self, name: Argument, min: Argument, max: Argument) -> int:
        """Return the number of members with scores between ``min`` and ``max``.

        A bound is a number (inclusive), a string such as ``"(5"`` (exclusive), ``"-inf"`` or ``"+inf"``.
        """
    def zlexcount(self, name: Argument, min: Argument, max: Argument) -> int:
        """Return the number of members between ``min`` and ``max`` in lexicographical order.

        A bound is a string such as ``"[a"`` (inclusive) or ``"(a"`` (exclusive), or ``"-"`` or ``"+"`` for an
        open end.
        """
    def zscore(self, name: Argument, value: Argument) -> float | None:
        """Return the score of a member, or None if the member does not exist."""
    def zmscore(self, key: Argument, members: Iterable[Argument]) -> list[float | None]:
        """Return the scores of the given members, with None for each missing member."""
    def zrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = ...
    ) -> Any:
        """Return a member's zero-based rank by ascending score, or None if the member does not exist.

        With ``withscore``, the result is ``[rank, score]``.
        """
    def zrevrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = ...
    ) -> Any:
        """Return a member's zero-based rank by descending score. Otherwise the same as :meth:`zrank`."""
    def zrange(
        self,
        name: Argument,
        start: Argument,
        end: Argument,
        desc: bool = False,
        withscores: bool = False,
        score_cast_func: Cast = ...,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> list[Any]:
        """Return a range of members by rank, by score (``byscore``) or lexicographically (``bylex``).

        With ``withscores``, the result is a list of ``(member, score)`` pairs.
        """
    def zrevrange(
        self, name: Argument, start: int, end: int, withscores: bool = False, score_cast_func: Cast = ...
    ) -> list[Any]:
        """Return the members ranked from ``start`` to ``end``, highest score first."""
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
    ) -> int:
        """Store the range that :meth:`zrange` would return in ``dest``, and return its size."""
    def zrangebyscore(
        self,
        name: Argument,
        min: Argument,
        max: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = ...,
    ) -> list[Any]:
        """Return the members with scores between ``min`` and ``max``. See :meth:`zcount` for the bounds."""
    def zrevrangebyscore(
        self,
        name: Argument,
        max: Argument,
        min: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = ...,
    ) -> list[Any]:
        """Return the members with scores between ``max`` and ``min``, highest score first."""
    def zrangebylex(
        self, name: Argument, min: Argument, max: Argument, start: int | None = None, num: int | None = None
    ) -> list[V]:
        """Return the members in a lexicographical range. See :meth:`zlexcount` for the bounds."""
    def zrevrangebylex(
        self, name: Argument, max: Argument, min: Argument, start: int | None = None, num: int | None = None
    ) -> list[V]:
        """Return the members in a lexicographical range, in reverse order. See :meth:`zrangebylex`."""
    def zremrangebyrank(self, name: Argument, min: int, max: int) -> int:
        """Remove the members ranked from ``min`` to ``max`` and return the number removed."""
    def zremrangebyscore(self, name: Argument, min: Argument, max: Argument) -> int:
        """Remove the members with scores between ``min`` and ``max`` and return the number removed."""
    def zremrangebylex(self, name: Argument, min: Argument, max: Argument) -> int:
        """Remove the members in a lexicographical range and return the number removed."""
    def zpopmin(self, name: Argument, count: int | None = None) -> list[tuple[V, float]]:
        """Remove up to ``count`` (default 1) lowest-scoring members and return ``(member, score)`` pairs."""
    def zpopmax(self, name: Argument, count: int | None = None) -> list[tuple[V, float]]:
        """Remove up to ``count`` (default 1) highest-scoring members and return ``(member, score)`` pairs."""
    def bzpopmin(self, keys: OneOrMany, timeout: float = 0) -> tuple[V, V, float] | None:
        """Pop the lowest-scoring member of the first non-empty sorted set, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely).

        Returns:
            ``(key, member, score)``, or None on timeout.
        """
    def bzpopmax(self, keys: OneOrMany, timeout: float = 0) -> tuple[V, V, float] | None:
        """Like :meth:`bzpopmin`, but pop the highest-scoring member. Returns None on timeout."""
    def zmpop(
        self, num_keys: int, keys: Sequence[Argument], min: bool = False, max: bool = False, count: int = 1
    ) -> list[Any] | None:
        """Pop up to ``count`` members with the lowest (``min``) or highest (``max``) scores.

        Returns:
            ``[key, [[member, score], ...]]`` for the first non-empty sorted set, with the scores as strings,
            or None if all are empty.
        """
    def bzmpop(
        self,
        timeout: float,
        numkeys: int,
        keys: Sequence[Argument],
        min: bool = False,
        max: bool = False,
        count: int = 1,
    ) -> list[Any] | None:
        """Like :meth:`zmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def zrandmember(self, key: Argument, count: int | None = None, withscores: bool = False) -> Any:
        """Return a random member of a sorted set, or a list of random members if ``count`` is given.

        With ``count`` and ``withscores``, the list alternates between members and scores.
        """
    def zdiff(self, keys: Sequence[Argument], withscores: bool = False) -> list[Any]:
        """Return the members of the first sorted set that are in none of the others.

        With ``withscores``, the list alternates between members and their scores as strings.
        """
    def zdiffstore(self, dest: Argument, keys: Sequence[Argument]) -> int:
        """Store the result of :meth:`zdiff` in ``dest`` and return its size."""
    def zinter(self, keys: Keys, aggregate: str | None = None, withscores: bool = False) -> list[Any]:
        """Return the intersection of the sorted sets. Scores are summed unless ``aggregate`` is MIN or
        MAX.
        """
    def zunion(
        self, keys: Keys, aggregate: str | None = None, withscores: bool = False, score_cast_func: Cast = ...
    ) -> list[Any]:
        """Return the union of the sorted sets. Scores are summed unless ``aggregate`` is MIN or MAX."""
    def zinterstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> int:
        """Store the intersection of the sorted sets in ``dest`` and return its size."""
    def zunionstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> int:
        """Store the union of the sorted sets in ``dest`` and return its size."""
    def zintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> int:
        """Return the size of the intersection of the sorted sets. Counting stops at ``limit`` unless it
        is 0.
        """
    def zscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = ...,
    ) -> tuple[int, list[tuple[Any, Any]]]:
        """Scan one page of a sorted set. Returns the next cursor (0 when done) and ``(member, score)``
        pairs.
        """

class _AsyncSortedSetCommands[V: (bytes, str)]:
    async def zadd(
        self,
        name: Argument,
        mapping: Mapping[Any, float],
        nx: bool = False,
        xx: bool = False,
        ch: bool = False,
        incr: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> int | float | None:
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
    async def zincrby(self, name: Argument, amount: float, value: Argument) -> float:
        """Increment a member's score by ``amount`` and return the new score. A new member starts at 0."""
    async def zrem(self, name: Argument, *values: Argument) -> int:
        """Remove members from a sorted set and return the number removed."""
    async def zcard(self, name: Argument) -> int:
        """Return the number of members in a sorted set."""
    async def zcount(self, name: Argument, min: Argument, max: Argument) -> int:
        """Return the number of members with scores between ``min`` and ``max``.

        A bound is a number (inclusive), a string such as ``"(5"`` (exclusive), ``"-inf"`` or ``"+inf"``.
        """
    async def zlexcount(self, name: Argument, min: Argument, max: Argument) -> int:
        """Return the number of members between ``min`` and ``max`` in lexicographical order.

        A bound is a string such as ``"[a"`` (inclusive) or ``"(a"`` (exclusive), or ``"-"`` or ``"+"`` for an
        open end.
        """
    async def zscore(self, name: Argument, value: Argument) -> float | None:
        """Return the score of a member, or None if the member does not exist."""
    async def zmscore(self, key: Argument, members: Iterable[Argument]) -> list[float | None]:
        """Return the scores of the given members, with None for each missing member."""
    async def zrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = ...
    ) -> Any:
        """Return a member's zero-based rank by ascending score, or None if the member does not exist.

        With ``withscore``, the result is ``[rank, score]``.
        """
    async def zrevrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = ...
    ) -> Any:
        """Return a member's zero-based rank by descending score. Otherwise the same as :meth:`zrank`."""
    async def zrange(
        self,
        name: Argument,
        start: Argument,
        end: Argument,
        desc: bool = False,
        withscores: bool = False,
        score_cast_func: Cast = ...,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> list[Any]:
        """Return a range of members by rank, by score (``byscore``) or lexicographically (``bylex``).

        With ``withscores``, the result is a list of ``(member, score)`` pairs.
        """
    async def zrevrange(
        self, name: Argument, start: int, end: int, withscores: bool = False, score_cast_func: Cast = ...
    ) -> list[Any]:
        """Return the members ranked from ``start`` to ``end``, highest score first."""
    async def zrangestore(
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
    ) -> int:
        """Store the range that :meth:`zrange` would return in ``dest``, and return its size."""
    async def zrangebyscore(
        self,
        name: Argument,
        min: Argument,
        max: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = ...,
    ) -> list[Any]:
        """Return the members with scores between ``min`` and ``max``. See :meth:`zcount` for the bounds."""
    async def zrevrangebyscore(
        self,
        name: Argument,
        max: Argument,
        min: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = ...,
    ) -> list[Any]:
        """Return the members with scores between ``max`` and ``min``, highest score first."""
    async def zrangebylex(
        self, name: Argument, min: Argument, max: Argument, start: int | None = None, num: int | None = None
    ) -> list[V]:
        """Return the members in a lexicographical range. See :meth:`zlexcount` for the bounds."""
    async def zrevrangebylex(
        self, name: Argument, max: Argument, min: Argument, start: int | None = None, num: int | None = None
    ) -> list[V]:
        """Return the members in a lexicographical range, in reverse order. See :meth:`zrangebylex`."""
    async def zremrangebyrank(self, name: Argument, min: int, max: int) -> int:
        """Remove the members ranked from ``min`` to ``max`` and return the number removed."""
    async def zremrangebyscore(self, name: Argument, min: Argument, max: Argument) -> int:
        """Remove the members with scores between ``min`` and ``max`` and return the number removed."""
    async def zremrangebylex(self, name: Argument, min: Argument, max: Argument) -> int:
        """Remove the members in a lexicographical range and return the number removed."""
    async def zpopmin(self, name: Argument, count: int | None = None) -> list[tuple[V, float]]:
        """Remove up to ``count`` (default 1) lowest-scoring members and return ``(member, score)`` pairs."""
    async def zpopmax(self, name: Argument, count: int | None = None) -> list[tuple[V, float]]:
        """Remove up to ``count`` (default 1) highest-scoring members and return ``(member, score)`` pairs."""
    async def bzpopmin(self, keys: OneOrMany, timeout: float = 0) -> tuple[V, V, float] | None:
        """Pop the lowest-scoring member of the first non-empty sorted set, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely).

        Returns:
            ``(key, member, score)``, or None on timeout.
        """
    async def bzpopmax(self, keys: OneOrMany, timeout: float = 0) -> tuple[V, V, float] | None:
        """Like :meth:`bzpopmin`, but pop the highest-scoring member. Returns None on timeout."""
    async def zmpop(
        self, num_keys: int, keys: Sequence[Argument], min: bool = False, max: bool = False, count: int = 1
    ) -> list[Any] | None:
        """Pop up to ``count`` members with the lowest (``min``) or highest (``max``) scores.

        Returns:
            ``[key, [[member, score], ...]]`` for the first non-empty sorted set, with the scores as strings,
            or None if all are empty.
        """
    async def bzmpop(
        self,
        timeout: float,
        numkeys: int,
        keys: Sequence[Argument],
        min: bool = False,
        max: bool = False,
        count: int = 1,
    ) -> list[Any] | None:
        """Like :meth:`zmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    async def zrandmember(self, key: Argument, count: int | None = None, withscores: bool = False) -> Any:
        """Return a random member of a sorted set, or a list of random members if ``count`` is given.

        With ``count`` and ``withscores``, the list alternates between members and scores.
        """
    async def zdiff(self, keys: Sequence[Argument], withscores: bool = False) -> list[Any]:
        """Return the members of the first sorted set that are in none of the others.

        With ``withscores``, the list alternates between members and their scores as strings.
        """
    async def zdiffstore(self, dest: Argument, keys: Sequence[Argument]) -> int:
        """Store the result of :meth:`zdiff` in ``dest`` and return its size."""
    async def zinter(self, keys: Keys, aggregate: str | None = None, withscores: bool = False) -> list[Any]:
        """Return the intersection of the sorted sets. Scores are summed unless ``aggregate`` is MIN or
        MAX.
        """
    async def zunion(
        self, keys: Keys, aggregate: str | None = None, withscores: bool = False, score_cast_func: Cast = ...
    ) -> list[Any]:
        """Return the union of the sorted sets. Scores are summed unless ``aggregate`` is MIN or MAX."""
    async def zinterstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> int:
        """Store the intersection of the sorted sets in ``dest`` and return its size."""
    async def zunionstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> int:
        """Store the union of the sorted sets in ``dest`` and return its size."""
    async def zintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> int:
        """Return the size of the intersection of the sorted sets. Counting stops at ``limit`` unless it
        is 0.
        """
    async def zscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = ...,
    ) -> tuple[int, list[tuple[Any, Any]]]:
        """Scan one page of a sorted set. Returns the next cursor (0 when done) and ``(member, score)``
        pairs.
        """

class _QueuedSortedSetCommands[V: (bytes, str)]:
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
    ) -> Queued[int | float | None]:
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
    def zincrby(self, name: Argument, amount: float, value: Argument) -> Queued[float]:
        """Increment a member's score by ``amount`` and return the new score. A new member starts at 0."""
    def zrem(self, name: Argument, *values: Argument) -> Queued[int]:
        """Remove members from a sorted set and return the number removed."""
    def zcard(self, name: Argument) -> Queued[int]:
        """Return the number of members in a sorted set."""
    def zcount(self, name: Argument, min: Argument, max: Argument) -> Queued[int]:
        """Return the number of members with scores between ``min`` and ``max``.

        A bound is a number (inclusive), a string such as ``"(5"`` (exclusive), ``"-inf"`` or ``"+inf"``.
        """
    def zlexcount(self, name: Argument, min: Argument, max: Argument) -> Queued[int]:
        """Return the number of members between ``min`` and ``max`` in lexicographical order.

        A bound is a string such as ``"[a"`` (inclusive) or ``"(a"`` (exclusive), or ``"-"`` or ``"+"`` for an
        open end.
        """
    def zscore(self, name: Argument, value: Argument) -> Queued[float | None]:
        """Return the score of a member, or None if the member does not exist."""
    def zmscore(self, key: Argument, members: Iterable[Argument]) -> Queued[list[float | None]]:
        """Return the scores of the given members, with None for each missing member."""
    def zrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = ...
    ) -> Queued[Any]:
        """Return a member's zero-based rank by ascending score, or None if the member does not exist.

        With ``withscore``, the result is ``[rank, score]``.
        """
    def zrevrank(
        self, name: Argument, value: Argument, withscore: bool = False, score_cast_func: Cast = ...
    ) -> Queued[Any]:
        """Return a member's zero-based rank by descending score. Otherwise the same as :meth:`zrank`."""
    def zrange(
        self,
        name: Argument,
        start: Argument,
        end: Argument,
        desc: bool = False,
        withscores: bool = False,
        score_cast_func: Cast = ...,
        byscore: bool = False,
        bylex: bool = False,
        offset: int | None = None,
        num: int | None = None,
    ) -> Queued[list[Any]]:
        """Return a range of members by rank, by score (``byscore``) or lexicographically (``bylex``).

        With ``withscores``, the result is a list of ``(member, score)`` pairs.
        """
    def zrevrange(
        self, name: Argument, start: int, end: int, withscores: bool = False, score_cast_func: Cast = ...
    ) -> Queued[list[Any]]:
        """Return the members ranked from ``start`` to ``end``, highest score first."""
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
    ) -> Queued[int]:
        """Store the range that :meth:`zrange` would return in ``dest``, and return its size."""
    def zrangebyscore(
        self,
        name: Argument,
        min: Argument,
        max: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = ...,
    ) -> Queued[list[Any]]:
        """Return the members with scores between ``min`` and ``max``. See :meth:`zcount` for the bounds."""
    def zrevrangebyscore(
        self,
        name: Argument,
        max: Argument,
        min: Argument,
        start: int | None = None,
        num: int | None = None,
        withscores: bool = False,
        score_cast_func: Cast = ...,
    ) -> Queued[list[Any]]:
        """Return the members with scores between ``max`` and ``min``, highest score first."""
    def zrangebylex(
        self, name: Argument, min: Argument, max: Argument, start: int | None = None, num: int | None = None
    ) -> Queued[list[V]]:
        """Return the members in a lexicographical range. See :meth:`zlexcount` for the bounds."""
    def zrevrangebylex(
        self, name: Argument, max: Argument, min: Argument, start: int | None = None, num: int | None = None
    ) -> Queued[list[V]]:
        """Return the members in a lexicographical range, in reverse order. See :meth:`zrangebylex`."""
    def zremrangebyrank(self, name: Argument, min: int, max: int) -> Queued[int]:
        """Remove the members ranked from ``min`` to ``max`` and return the number removed."""
    def zremrangebyscore(self, name: Argument, min: Argument, max: Argument) -> Queued[int]:
        """Remove the members with scores between ``min`` and ``max`` and return the number removed."""
    def zremrangebylex(self, name: Argument, min: Argument, max: Argument) -> Queued[int]:
        """Remove the members in a lexicographical range and return the number removed."""
    def zpopmin(self, name: Argument, count: int | None = None) -> Queued[list[tuple[V, float]]]:
        """Remove up to ``count`` (default 1) lowest-scoring members and return ``(member, score)`` pairs."""
    def zpopmax(self, name: Argument, count: int | None = None) -> Queued[list[tuple[V, float]]]:
        """Remove up to ``count`` (default 1) highest-scoring members and return ``(member, score)`` pairs."""
    def bzpopmin(self, keys: OneOrMany, timeout: float = 0) -> Queued[tuple[V, V, float] | None]:
        """Pop the lowest-scoring member of the first non-empty sorted set, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely).

        Returns:
            ``(key, member, score)``, or None on timeout.
        """
    def bzpopmax(self, keys: OneOrMany, timeout: float = 0) -> Queued[tuple[V, V, float] | None]:
        """Like :meth:`bzpopmin`, but pop the highest-scoring member. Returns None on timeout."""
    def zmpop(
        self, num_keys: int, keys: Sequence[Argument], min: bool = False, max: bool = False, count: int = 1
    ) -> Queued[list[Any] | None]:
        """Pop up to ``count`` members with the lowest (``min``) or highest (``max``) scores.

        Returns:
            ``[key, [[member, score], ...]]`` for the first non-empty sorted set, with the scores as strings,
            or None if all are empty.
        """
    def bzmpop(
        self,
        timeout: float,
        numkeys: int,
        keys: Sequence[Argument],
        min: bool = False,
        max: bool = False,
        count: int = 1,
    ) -> Queued[list[Any] | None]:
        """Like :meth:`zmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
    def zrandmember(self, key: Argument, count: int | None = None, withscores: bool = False) -> Queued[Any]:
        """Return a random member of a sorted set, or a list of random members if ``count`` is given.

        With ``count`` and ``withscores``, the list alternates between members and scores.
        """
    def zdiff(self, keys: Sequence[Argument], withscores: bool = False) -> Queued[list[Any]]:
        """Return the members of the first sorted set that are in none of the others.

        With ``withscores``, the list alternates between members and their scores as strings.
        """
    def zdiffstore(self, dest: Argument, keys: Sequence[Argument]) -> Queued[int]:
        """Store the result of :meth:`zdiff` in ``dest`` and return its size."""
    def zinter(self, keys: Keys, aggregate: str | None = None, withscores: bool = False) -> Queued[list[Any]]:
        """Return the intersection of the sorted sets. Scores are summed unless ``aggregate`` is MIN or
        MAX.
        """
    def zunion(
        self, keys: Keys, aggregate: str | None = None, withscores: bool = False, score_cast_func: Cast = ...
    ) -> Queued[list[Any]]:
        """Return the union of the sorted sets. Scores are summed unless ``aggregate`` is MIN or MAX."""
    def zinterstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> Queued[int]:
        """Store the intersection of the sorted sets in ``dest`` and return its size."""
    def zunionstore(self, dest: Argument, keys: Keys, aggregate: str | None = None) -> Queued[int]:
        """Store the union of the sorted sets in ``dest`` and return its size."""
    def zintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> Queued[int]:
        """Return the size of the intersection of the sorted sets. Counting stops at ``limit`` unless it
        is 0.
        """
    def zscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = ...,
    ) -> Queued[tuple[int, list[tuple[Any, Any]]]]:
        """Scan one page of a sorted set. Returns the next cursor (0 when done) and ``(member, score)``
        pairs.
        """

class _BlockingStreamCommands[V: (bytes, str)]:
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
    ) -> V | None:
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
    def xlen(self, name: Argument) -> int:
        """Return the number of entries in a stream."""
    def xrange(
        self, name: Argument, min: Argument = "-", max: Argument = "+", count: int | None = None
    ) -> list[Entry]:
        """Return the entries with IDs from ``min`` to ``max`` as ``(id, fields)`` pairs."""
    def xrevrange(
        self, name: Argument, max: Argument = "+", min: Argument = "-", count: int | None = None
    ) -> list[Entry]:
        """Return the entries with IDs from ``max`` down to ``min`` as ``(id, fields)`` pairs, newest
        first.
        """
    def xread(
        self, streams: Mapping[Any, Argument], count: int | None = None, block: int | None = None
    ) -> list[list[Any]]:
        """Read the entries after the given ID of each stream, and return a list of ``[stream, entries]``.

        With ``block``, wait for up to that many milliseconds for new entries (0 waits indefinitely).
        """
    def xreadgroup(
        self,
        groupname: str | bytes,
        consumername: str | bytes,
        streams: Mapping[Any, Argument],
        count: int | None = None,
        block: int | None = None,
        noack: bool = False,
        claim_min_idle_time: int | None = None,
    ) -> list[list[Any]]:
        """Read entries as a consumer in a group, and return a list of ``[stream, entries]``.

        The ID ``>`` requests entries that have not been delivered to the group yet.
        """
    def xdel(self, name: Argument, *ids: Argument) -> int:
        """Delete entries from a stream and return the number deleted."""
    def xtrim(
        self,
        name: Argument,
        maxlen: int | None = None,
        approximate: bool = True,
        minid: Argument | None = None,
        limit: int | None = None,
    ) -> int:
        """Trim a stream and return the number of entries removed. See :meth:`xadd` for the options."""
    def xack(self, name: Argument, groupname: Argument, *ids: Argument) -> int:
        """Acknowledge entries for a consumer group and return how many of them were pending."""
    def xpending(self, name: Argument, groupname: Argument) -> dict[str, Any]:
        """Return a summary of a consumer group's pending entries.

        The dict holds their number (``pending_summary``), their lowest and highest IDs (``min``, ``max``) and
        the count for each consumer (``consumers``).
        """
    def xpending_range(
        self,
        name: Argument,
        groupname: Argument,
        min: Argument,
        max: Argument,
        count: int,
        consumername: Argument | None = None,
        idle: int | None = None,
    ) -> list[dict[str, Any]]:
        """Return the details of each pending entry with an ID from ``min`` to ``max``.

        With ``idle``, only entries that were delivered at least that many milliseconds ago are included.
        """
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
    ) -> list[Any]:
        """Transfer pending entries that have been idle for at least ``min_idle_time`` ms to ``consumername``.

        Returns the claimed entries, or only their IDs with ``justid``.
        """
    def xautoclaim(
        self,
        name: Argument,
        groupname: Argument,
        consumername: Argument,
        min_idle_time: int,
        start_id: Argument = "0-0",
        count: int | None = None,
        justid: bool = False,
    ) -> list[Any]:
        """Like :meth:`xclaim`, but scan from ``start_id`` for entries that have been idle long enough.

        Returns:
            A list of the next start ID, the claimed entries and the IDs of deleted entries. With ``justid``,
            only the IDs of the claimed entries.
        """
    def xgroup_create(
        self,
        name: Argument,
        groupname: Argument,
        id: Argument = "$",
        mkstream: bool = False,
        entries_read: int | None = None,
    ) -> bool:
        """Create a consumer group that starts reading after ``id`` (``$`` is the last entry). Returns True.

        With ``mkstream``, the stream is created if it does not exist.
        """
    def xgroup_setid(
        self, name: Argument, groupname: Argument, id: Argument, entries_read: int | None = None
    ) -> bool:
        """Set a consumer group's last delivered ID, so that it continues after ``id``. Returns True."""
    def xgroup_destroy(self, name: Argument, groupname: Argument) -> bool:
        """Delete a consumer group. Returns False if it did not exist."""
    def xgroup_createconsumer(self, name: Argument, groupname: Argument, consumername: Argument) -> int:
        """Create a consumer in a group. Returns 1 if it was created, or 0 if it already exists."""
    def xgroup_delconsumer(self, name: Argument, groupname: Argument, consumername: Argument) -> int:
        """Delete a consumer from a group and return the number of pending entries it had."""
    def xinfo_stream(self, name: Argument, full: bool = False) -> dict[str, Any]:
        """Return information about a stream. With ``full``, include its entries, groups and consumers."""
    def xinfo_groups(self, name: Argument) -> list[dict[str, Any]]:
        """Return information about each consumer group of a stream."""
    def xinfo_consumers(self, name: Argument, groupname: Argument) -> list[dict[str, Any]]:
        """Return information about each consumer in a group."""

class _AsyncStreamCommands[V: (bytes, str)]:
    async def xadd(
        self,
        name: Argument,
        fields: Mapping[Any, Argument],
        id: Argument = "*",
        maxlen: int | None = None,
        approximate: bool = True,
        nomkstream: bool = False,
        minid: Argument | None = None,
        limit: int | None = None,
    ) -> V | None:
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
    async def xlen(self, name: Argument) -> int:
        """Return the number of entries in a stream."""
    async def xrange(
        self, name: Argument, min: Argument = "-", max: Argument = "+", count: int | None = None
    ) -> list[Entry]:
        """Return the entries with IDs from ``min`` to ``max`` as ``(id, fields)`` pairs."""
    async def xrevrange(
        self, name: Argument, max: Argument = "+", min: Argument = "-", count: int | None = None
    ) -> list[Entry]:
        """Return the entries with IDs from ``max`` down to ``min`` as ``(id, fields)`` pairs, newest
        first.
        """
    async def xread(
        self, streams: Mapping[Any, Argument], count: int | None = None, block: int | None = None
    ) -> list[list[Any]]:
        """Read the entries after the given ID of each stream, and return a list of ``[stream, entries]``.

        With ``block``, wait for up to that many milliseconds for new entries (0 waits indefinitely).
        """
    async def xreadgroup(
        self,
        groupname: str | bytes,
        consumername: str | bytes,
        streams: Mapping[Any, Argument],
        count: int | None = None,
        block: int | None = None,
        noack: bool = False,
        claim_min_idle_time: int | None = None,
    ) -> list[list[Any]]:
        """Read entries as a consumer in a group, and return a list of ``[stream, entries]``.

        The ID ``>`` requests entries that have not been delivered to the group yet.
        """
    async def xdel(self, name: Argument, *ids: Argument) -> int:
        """Delete entries from a stream and return the number deleted."""
    async def xtrim(
        self,
        name: Argument,
        maxlen: int | None = None,
        approximate: bool = True,
        minid: Argument | None = None,
        limit: int | None = None,
    ) -> int:
        """Trim a stream and return the number of entries removed. See :meth:`xadd` for the options."""
    async def xack(self, name: Argument, groupname: Argument, *ids: Argument) -> int:
        """Acknowledge entries for a consumer group and return how many of them were pending."""
    async def xpending(self, name: Argument, groupname: Argument) -> dict[str, Any]:
        """Return a summary of a consumer group's pending entries.

        The dict holds their number (``pending_summary``), their lowest and highest IDs (``min``, ``max``) and
        the count for each consumer (``consumers``).
        """
    async def xpending_range(
        self,
        name: Argument,
        groupname: Argument,
        min: Argument,
        max: Argument,
        count: int,
        consumername: Argument | None = None,
        idle: int | None = None,
    ) -> list[dict[str, Any]]:
        """Return the details of each pending entry with an ID from ``min`` to ``max``.

        With ``idle``, only entries that were delivered at least that many milliseconds ago are included.
        """
    async def xclaim(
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
    ) -> list[Any]:
        """Transfer pending entries that have been idle for at least ``min_idle_time`` ms to ``consumername``.

        Returns the claimed entries, or only their IDs with ``justid``.
        """
    async def xautoclaim(
        self,
        name: Argument,
        groupname: Argument,
        consumername: Argument,
        min_idle_time: int,
        start_id: Argument = "0-0",
        count: int | None = None,
        justid: bool = False,
    ) -> list[Any]:
        """Like :meth:`xclaim`, but scan from ``start_id`` for entries that have been idle long enough.

        Returns:
            A list of the next start ID, the claimed entries and the IDs of deleted entries. With ``justid``,
            only the IDs of the claimed entries.
        """
    async def xgroup_create(
        self,
        name: Argument,
        groupname: Argument,
        id: Argument = "$",
        mkstream: bool = False,
        entries_read: int | None = None,
    ) -> bool:
        """Create a consumer group that starts reading after ``id`` (``$`` is the last entry). Returns True.

        With ``mkstream``, the stream is created if it does not exist.
        """
    async def xgroup_setid(
        self, name: Argument, groupname: Argument, id: Argument, entries_read: int | None = None
    ) -> bool:
        """Set a consumer group's last delivered ID, so that it continues after ``id``. Returns True."""
    async def xgroup_destroy(self, name: Argument, groupname: Argument) -> bool:
        """Delete a consumer group. Returns False if it did not exist."""
    async def xgroup_createconsumer(self, name: Argument, groupname: Argument, consumername: Argument) -> int:
        """Create a consumer in a group. Returns 1 if it was created, or 0 if it already exists."""
    async def xgroup_delconsumer(self, name: Argument, groupname: Argument, consumername: Argument) -> int:
        """Delete a consumer from a group and return the number of pending entries it had."""
    async def xinfo_stream(self, name: Argument, full: bool = False) -> dict[str, Any]:
        """Return information about a stream. With ``full``, include its entries, groups and consumers."""
    async def xinfo_groups(self, name: Argument) -> list[dict[str, Any]]:
        """Return information about each consumer group of a stream."""
    async def xinfo_consumers(self, name: Argument, groupname: Argument) -> list[dict[str, Any]]:
        """Return information about each consumer in a group."""

class _QueuedStreamCommands[V: (bytes, str)]:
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
    ) -> Queued[V | None]:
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
    def xlen(self, name: Argument) -> Queued[int]:
        """Return the number of entries in a stream."""
    def xrange(
        self, name: Argument, min: Argument = "-", max: Argument = "+", count: int | None = None
    ) -> Queued[list[Entry]]:
        """Return the entries with IDs from ``min`` to ``max`` as ``(id, fields)`` pairs."""
    def xrevrange(
        self, name: Argument, max: Argument = "+", min: Argument = "-", count: int | None = None
    ) -> Queued[list[Entry]]:
        """Return the entries with IDs from ``max`` down to ``min`` as ``(id, fields)`` pairs, newest
        first.
        """
    def xread(
        self, streams: Mapping[Any, Argument], count: int | None = None, block: int | None = None
    ) -> Queued[list[list[Any]]]:
        """Read the entries after the given ID of each stream, and return a list of ``[stream, entries]``.

        With ``block``, wait for up to that many milliseconds for new entries (0 waits indefinitely).
        """
    def xreadgroup(
        self,
        groupname: str | bytes,
        consumername: str | bytes,
        streams: Mapping[Any, Argument],
        count: int | None = None,
        block: int | None = None,
        noack: bool = False,
        claim_min_idle_time: int | None = None,
    ) -> Queued[list[list[Any]]]:
        """Read entries as a consumer in a group, and return a list of ``[stream, entries]``.

        The ID ``>`` requests entries that have not been delivered to the group yet.
        """
    def xdel(self, name: Argument, *ids: Argument) -> Queued[int]:
        """Delete entries from a stream and return the number deleted."""
    def xtrim(
        self,
        name: Argument,
        maxlen: int | None = None,
        approximate: bool = True,
        minid: Argument | None = None,
        limit: int | None = None,
    ) -> Queued[int]:
        """Trim a stream and return the number of entries removed. See :meth:`xadd` for the options."""
    def xack(self, name: Argument, groupname: Argument, *ids: Argument) -> Queued[int]:
        """Acknowledge entries for a consumer group and return how many of them were pending."""
    def xpending(self, name: Argument, groupname: Argument) -> Queued[dict[str, Any]]:
        """Return a summary of a consumer group's pending entries.

        The dict holds their number (``pending_summary``), their lowest and highest IDs (``min``, ``max``) and
        the count for each consumer (``consumers``).
        """
    def xpending_range(
        self,
        name: Argument,
        groupname: Argument,
        min: Argument,
        max: Argument,
        count: int,
        consumername: Argument | None = None,
        idle: int | None = None,
    ) -> Queued[list[dict[str, Any]]]:
        """Return the details of each pending entry with an ID from ``min`` to ``max``.

        With ``idle``, only entries that were delivered at least that many milliseconds ago are included.
        """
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
    ) -> Queued[list[Any]]:
        """Transfer pending entries that have been idle for at least ``min_idle_time`` ms to ``consumername``.

        Returns the claimed entries, or only their IDs with ``justid``.
        """
    def xautoclaim(
        self,
        name: Argument,
        groupname: Argument,
        consumername: Argument,
        min_idle_time: int,
        start_id: Argument = "0-0",
        count: int | None = None,
        justid: bool = False,
    ) -> Queued[list[Any]]:
        """Like :meth:`xclaim`, but scan from ``start_id`` for entries that have been idle long enough.

        Returns:
            A list of the next start ID, the claimed entries and the IDs of deleted entries. With ``justid``,
            only the IDs of the claimed entries.
        """
    def xgroup_create(
        self,
        name: Argument,
        groupname: Argument,
        id: Argument = "$",
        mkstream: bool = False,
        entries_read: int | None = None,
    ) -> Queued[bool]:
        """Create a consumer group that starts reading after ``id`` (``$`` is the last entry). Returns True.

        With ``mkstream``, the stream is created if it does not exist.
        """
    def xgroup_setid(
        self, name: Argument, groupname: Argument, id: Argument, entries_read: int | None = None
    ) -> Queued[bool]:
        """Set a consumer group's last delivered ID, so that it continues after ``id``. Returns True."""
    def xgroup_destroy(self, name: Argument, groupname: Argument) -> Queued[bool]:
        """Delete a consumer group. Returns False if it did not exist."""
    def xgroup_createconsumer(
        self, name: Argument, groupname: Argument, consumername: Argument
    ) -> Queued[int]:
        """Create a consumer in a group. Returns 1 if it was created, or 0 if it already exists."""
    def xgroup_delconsumer(self, name: Argument, groupname: Argument, consumername: Argument) -> Queued[int]:
        """Delete a consumer from a group and return the number of pending entries it had."""
    def xinfo_stream(self, name: Argument, full: bool = False) -> Queued[dict[str, Any]]:
        """Return information about a stream. With ``full``, include its entries, groups and consumers."""
    def xinfo_groups(self, name: Argument) -> Queued[list[dict[str, Any]]]:
        """Return information about each consumer group of a stream."""
    def xinfo_consumers(self, name: Argument, groupname: Argument) -> Queued[list[dict[str, Any]]]:
        """Return information about each consumer in a group."""

class _BlockingStringCommands[V: (bytes, str)]:
    def get(self, name: Argument) -> V | None:
        """Return the value of a key, or None if the key does not exist."""
    @overload
    def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        get: Literal[False] = ...,
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> bool:
        """Set a key to a value. Any existing expiry is removed unless ``keepttl`` is set.

        Args:
            name: The key to set.
            value: The value to store.
            ex: The time to live in seconds.
            px: The time to live in milliseconds.
            nx: Set the key only if it does not exist.
            xx: Set the key only if it already exists.
            keepttl: Keep the key's current expiry.
            get: Return the previous value instead of a bool.
            exat: Expire the key at this Unix time in seconds.
            pxat: Expire the key at this Unix time in milliseconds.
            ifeq: Set the key only if its current value equals this one.
            ifne: Set the key only if it has a different value or does not exist. ``ifne``, ``ifdeq`` and
                ``ifdne`` require pycluster or Redis 8.4.
            ifdeq: Set the key only if its value has this digest, as returned by :meth:`digest`.
            ifdne: Set the key only if its value has a different digest or the key does not exist.

        Returns:
            True if the key was set, False if a condition was not met. With ``get``, the previous value or
            None.
        """
    @overload
    def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        *,
        get: Literal[True],
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> V | None: ...
    def set_and_get(
        self,
        key: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> V | None:
        """Set a key and return its previous value (SET with GET). The options are those of :meth:`set`.

        With ``nx``, the key was set only if the result is None. With ``xx``, it was set only if the result is
        not None.
        """
    def compare_and_set(
        self,
        key: Argument,
        expected: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> bool:
        """Atomically set a key only if its current value equals ``expected`` (SET with IFEQ).

        Returns:
            True if the key was set, False if it had a different value or did not exist.
        """
    def compare_and_delete(self, key: Argument, expected: Argument) -> bool:
        """Atomically delete a key only if its value equals ``expected`` (DELIFEQ). Returns True if
        deleted.
        """
    def delex(
        self,
        name: Argument,
        ifeq: Argument | None = None,
        ifne: Argument | None = None,
        ifdeq: str | bytes | None = None,
        ifdne: str | bytes | None = None,
    ) -> int:
        """Delete a key if its value or digest meets a condition. Returns 1 if it was deleted, otherwise 0.

        The conditions are those of :meth:`set`. Requires pycluster or Redis 8.4; :meth:`compare_and_delete`
        works with pycluster and Valkey.
        """
    def digest(self, name: Argument) -> V | None:
        """Return the digest of a string value, or None if the key does not exist.

        :meth:`set` and :meth:`delex` accept the digest as ``ifdeq`` or ``ifdne``.
        """
    def setex(self, name: Argument, time: Duration, value: Argument) -> bool:
        """Set a key with a time to live of ``time`` seconds, and return True."""
    def psetex(self, name: Argument, time_ms: Duration, value: Argument) -> bool:
        """Set a key with a time to live of ``time_ms`` milliseconds, and return True."""
    def setnx(self, name: Argument, value: Argument) -> bool:
        """Set a key only if it does not exist. Returns True if it was set."""
    def getset(self, name: Argument, value: Argument) -> V | None:
        """Set a key and return its previous value, or None if it did not exist."""
    def getdel(self, name: Argument) -> V | None:
        """Delete a key and return its value, or None if it did not exist."""
    def getex(
        self,
        name: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> V | None:
        """Return the value of a key, and set its expiry as in :meth:`set` or remove it (``persist``)."""
    def mget(self, keys: OneOrMany, *args: Argument) -> list[V | None]:
        """Return the values of the keys in the order given, with None for each missing key.

        Sends one MGET per hash slot, to all nodes concurrently, so the read is not atomic across slots.
        """
    def mset(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> None:
        """Set multiple keys from a mapping.

        Sends one MSET per hash slot, to all nodes concurrently, so the write is not atomic across slots. If
        some nodes fail, the keys on the other nodes are still set.
        """
    def mget_nonatomic(self, keys: OneOrMany, *args: Argument) -> list[V | None]:
        """Return the values of the keys in the order given. This is an alias of :meth:`mget`."""
    def mset_nonatomic(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> list[bool]:
        """Set multiple keys like :meth:`mset`. Returns a list with True for each MSET that was sent."""
    def msetnx(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> bool:
        """Set multiple keys in one slot only if none of them exists. Returns True if they were set."""
    def msetex(
        self,
        mapping: Mapping[str, Argument] | Mapping[bytes, Argument],
        data_persist_option: str | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> int:
        """Set multiple keys in one slot together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="NX"``, the keys are set only if none of them exists; with ``"XX"``, only
        if all of them exist.
        """
    def lcs(
        self,
        key1: Argument,
        key2: Argument,
        len: bool = False,
        idx: bool = False,
        minmatchlen: int | None = 0,
        withmatchlen: bool = False,
    ) -> Any:
        """Return the longest common subsequence of two strings.

        With ``len``, return its length instead. With ``idx``, return the positions of the matches.
        """
    def incr(self, name: Argument, amount: int = 1) -> int:
        """Increment an integer by ``amount`` and return the new value. A missing key counts as 0."""
    def incrby(self, name: Argument, amount: int = 1) -> int:
        """Increment an integer by ``amount`` and return the new value. This is an alias of :meth:`incr`."""
    def decr(self, name: Argument, amount: int = 1) -> int:
        """Decrement an integer by ``amount`` and return the new value. A missing key counts as 0."""
    def decrby(self, name: Argument, amount: int = 1) -> int:
        """Decrement an integer by ``amount`` and return the new value. This is an alias of :meth:`decr`."""
    def incr_float(self, key: Argument, by: float) -> float:
        """Increment a number by the float ``by`` and return the new value. A missing key counts as 0."""
    def incrbyfloat(self, name: Argument, amount: float = 1.0) -> float:
        """Increment a number by the float ``amount`` and return the new value, like :meth:`incr_float`."""
    def append(self, key: Argument, value: Argument) -> int:
        """Append to a string, creating the key if necessary, and return the new length in bytes."""
    def strlen(self, name: Argument) -> int:
        """Return the length of a string in bytes, or 0 if the key does not exist."""
    def getrange(self, key: Argument, start: int, end: int) -> V:
        """Return the bytes from ``start`` to ``end``, inclusive. Negative offsets count from the end."""
    def substr(self, name: Argument, start: int, end: int = -1) -> V:
        """Return the bytes from ``start`` to ``end``, inclusive. This is the old name of :meth:`getrange`."""
    def setrange(self, name: Argument, offset: int, value: Argument) -> int:
        """Overwrite part of a string, starting at ``offset``, and return the new length.

        A string that is shorter than ``offset`` is padded with zero bytes first.
        """
    def getbit(self, name: Argument, offset: int) -> int:
        """Return the bit (0 or 1) at ``offset`` in a string."""
    def setbit(self, name: Argument, offset: int, value: int) -> int:
        """Set or clear the bit at ``offset`` and return its previous value."""
    def bitcount(
        self, key: Argument, start: int | None = None, end: int | None = None, mode: str | None = None
    ) -> int:
        """Return the number of set bits in a string, optionally only from ``start`` to ``end``.

        The offsets are in bytes, or in bits with ``mode="BIT"``.
        """
    def bitpos(
        self,
        key: Argument,
        bit: int,
        start: int | None = None,
        end: int | None = None,
        mode: str | None = None,
    ) -> int:
        """Return the position of the first bit that equals ``bit``, or -1 if there is none."""
    def bitop(self, operation: str, dest: Argument, *keys: Argument) -> int:
        """Combine strings with a bitwise AND, OR, XOR or NOT, store the result in ``dest`` and return its
        length.

        All keys must be in the same slot.
        """
    def pfadd(self, name: Argument, *values: Argument) -> int:
        """Add values to a HyperLogLog. Returns 1 if its estimate may have changed, otherwise 0."""
    def pfcount(self, *sources: Argument) -> int:
        """Return the estimated number of distinct values in the union of HyperLogLogs, all in one slot."""
    def pfmerge(self, dest: Argument, *sources: Argument) -> bool:
        """Merge the source HyperLogLogs into ``dest`` and return True."""

class _AsyncStringCommands[V: (bytes, str)]:
    async def get(self, name: Argument) -> V | None:
        """Return the value of a key, or None if the key does not exist."""
    @overload
    async def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        get: Literal[False] = ...,
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> bool:
        """Set a key to a value. Any existing expiry is removed unless ``keepttl`` is set.

        Args:
            name: The key to set.
            value: The value to store.
            ex: The time to live in seconds.
            px: The time to live in milliseconds.
            nx: Set the key only if it does not exist.
            xx: Set the key only if it already exists.
            keepttl: Keep the key's current expiry.
            get: Return the previous value instead of a bool.
            exat: Expire the key at this Unix time in seconds.
            pxat: Expire the key at this Unix time in milliseconds.
            ifeq: Set the key only if its current value equals this one.
            ifne: Set the key only if it has a different value or does not exist. ``ifne``, ``ifdeq`` and
                ``ifdne`` require pycluster or Redis 8.4.
            ifdeq: Set the key only if its value has this digest, as returned by :meth:`digest`.
            ifdne: Set the key only if its value has a different digest or the key does not exist.

        Returns:
            True if the key was set, False if a condition was not met. With ``get``, the previous value or
            None.
        """
    @overload
    async def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        *,
        get: Literal[True],
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> V | None: ...
    async def set_and_get(
        self,
        key: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> V | None:
        """Set a key and return its previous value (SET with GET). The options are those of :meth:`set`.

        With ``nx``, the key was set only if the result is None. With ``xx``, it was set only if the result is
        not None.
        """
    async def compare_and_set(
        self,
        key: Argument,
        expected: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> bool:
        """Atomically set a key only if its current value equals ``expected`` (SET with IFEQ).

        Returns:
            True if the key was set, False if it had a different value or did not exist.
        """
    async def compare_and_delete(self, key: Argument, expected: Argument) -> bool:
        """Atomically delete a key only if its value equals ``expected`` (DELIFEQ). Returns True if
        deleted.
        """
    async def delex(
        self,
        name: Argument,
        ifeq: Argument | None = None,
        ifne: Argument | None = None,
        ifdeq: str | bytes | None = None,
        ifdne: str | bytes | None = None,
    ) -> int:
        """Delete a key if its value or digest meets a condition. Returns 1 if it was deleted, otherwise 0.

        The conditions are those of :meth:`set`. Requires pycluster or Redis 8.4; :meth:`compare_and_delete`
        works with pycluster and Valkey.
        """
    async def digest(self, name: Argument) -> V | None:
        """Return the digest of a string value, or None if the key does not exist.

        :meth:`set` and :meth:`delex` accept the digest as ``ifdeq`` or ``ifdne``.
        """
    async def setex(self, name: Argument, time: Duration, value: Argument) -> bool:
        """Set a key with a time to live of ``time`` seconds, and return True."""
    async def psetex(self, name: Argument, time_ms: Duration, value: Argument) -> bool:
        """Set a key with a time to live of ``time_ms`` milliseconds, and return True."""
    async def setnx(self, name: Argument, value: Argument) -> bool:
        """Set a key only if it does not exist. Returns True if it was set."""
    async def getset(self, name: Argument, value: Argument) -> V | None:
        """Set a key and return its previous value, or None if it did not exist."""
    async def getdel(self, name: Argument) -> V | None:
        """Delete a key and return its value, or None if it did not exist."""
    async def getex(
        self,
        name: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> V | None:
        """Return the value of a key, and set its expiry as in :meth:`set` or remove it (``persist``)."""
    async def mget(self, keys: OneOrMany, *args: Argument) -> list[V | None]:
        """Return the values of the keys in the order given, with None for each missing key.

        Sends one MGET per hash slot, to all nodes concurrently, so the read is not atomic across slots.
        """
    async def mset(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> None:
        """Set multiple keys from a mapping.

        Sends one MSET per hash slot, to all nodes concurrently, so the write is not atomic across slots. If
        some nodes fail, the keys on the other nodes are still set.
        """
    async def mget_nonatomic(self, keys: OneOrMany, *args: Argument) -> list[V | None]:
        """Return the values of the keys in the order given. This is an alias of :meth:`mget`."""
    async def mset_nonatomic(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> list[bool]:
        """Set multiple keys like :meth:`mset`. Returns a list with True for each MSET that was sent."""
    async def msetnx(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> bool:
        """Set multiple keys in one slot only if none of them exists. Returns True if they were set."""
    async def msetex(
        self,
        mapping: Mapping[str, Argument] | Mapping[bytes, Argument],
        data_persist_option: str | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> int:
        """Set multiple keys in one slot together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="NX"``, the keys are set only if none of them exists; with ``"XX"``, only
        if all of them exist.
        """
    async def lcs(
        self,
        key1: Argument,
        key2: Argument,
        len: bool = False,
        idx: bool = False,
        minmatchlen: int | None = 0,
        withmatchlen: bool = False,
    ) -> Any:
        """Return the longest common subsequence of two strings.

        With ``len``, return its length instead. With ``idx``, return the positions of the matches.
        """
    async def incr(self, name: Argument, amount: int = 1) -> int:
        """Increment an integer by ``amount`` and return the new value. A missing key counts as 0."""
    async def incrby(self, name: Argument, amount: int = 1) -> int:
        """Increment an integer by ``amount`` and return the new value. This is an alias of :meth:`incr`."""
    async def decr(self, name: Argument, amount: int = 1) -> int:
        """Decrement an integer by ``amount`` and return the new value. A missing key counts as 0."""
    async def decrby(self, name: Argument, amount: int = 1) -> int:
        """Decrement an integer by ``amount`` and return the new value. This is an alias of :meth:`decr`."""
    async def incr_float(self, key: Argument, by: float) -> float:
        """Increment a number by the float ``by`` and return the new value. A missing key counts as 0."""
    async def incrbyfloat(self, name: Argument, amount: float = 1.0) -> float:
        """Increment a number by the float ``amount`` and return the new value, like :meth:`incr_float`."""
    async def append(self, key: Argument, value: Argument) -> int:
        """Append to a string, creating the key if necessary, and return the new length in bytes."""
    async def strlen(self, name: Argument) -> int:
        """Return the length of a string in bytes, or 0 if the key does not exist."""
    async def getrange(self, key: Argument, start: int, end: int) -> V:
        """Return the bytes from ``start`` to ``end``, inclusive. Negative offsets count from the end."""
    async def substr(self, name: Argument, start: int, end: int = -1) -> V:
        """Return the bytes from ``start`` to ``end``, inclusive. This is the old name of :meth:`getrange`."""
    async def setrange(self, name: Argument, offset: int, value: Argument) -> int:
        """Overwrite part of a string, starting at ``offset``, and return the new length.

        A string that is shorter than ``offset`` is padded with zero bytes first.
        """
    async def getbit(self, name: Argument, offset: int) -> int:
        """Return the bit (0 or 1) at ``offset`` in a string."""
    async def setbit(self, name: Argument, offset: int, value: int) -> int:
        """Set or clear the bit at ``offset`` and return its previous value."""
    async def bitcount(
        self, key: Argument, start: int | None = None, end: int | None = None, mode: str | None = None
    ) -> int:
        """Return the number of set bits in a string, optionally only from ``start`` to ``end``.

        The offsets are in bytes, or in bits with ``mode="BIT"``.
        """
    async def bitpos(
        self,
        key: Argument,
        bit: int,
        start: int | None = None,
        end: int | None = None,
        mode: str | None = None,
    ) -> int:
        """Return the position of the first bit that equals ``bit``, or -1 if there is none."""
    async def bitop(self, operation: str, dest: Argument, *keys: Argument) -> int:
        """Combine strings with a bitwise AND, OR, XOR or NOT, store the result in ``dest`` and return its
        length.

        All keys must be in the same slot.
        """
    async def pfadd(self, name: Argument, *values: Argument) -> int:
        """Add values to a HyperLogLog. Returns 1 if its estimate may have changed, otherwise 0."""
    async def pfcount(self, *sources: Argument) -> int:
        """Return the estimated number of distinct values in the union of HyperLogLogs, all in one slot."""
    async def pfmerge(self, dest: Argument, *sources: Argument) -> bool:
        """Merge the source HyperLogLogs into ``dest`` and return True."""

class _QueuedStringCommands[V: (bytes, str)]:
    def get(self, name: Argument) -> Queued[V | None]:
        """Return the value of a key, or None if the key does not exist."""
    @overload
    def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        get: Literal[False] = ...,
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> Queued[bool]:
        """Set a key to a value. Any existing expiry is removed unless ``keepttl`` is set.

        Args:
            name: The key to set.
            value: The value to store.
            ex: The time to live in seconds.
            px: The time to live in milliseconds.
            nx: Set the key only if it does not exist.
            xx: Set the key only if it already exists.
            keepttl: Keep the key's current expiry.
            get: Return the previous value instead of a bool.
            exat: Expire the key at this Unix time in seconds.
            pxat: Expire the key at this Unix time in milliseconds.
            ifeq: Set the key only if its current value equals this one.
            ifne: Set the key only if it has a different value or does not exist. ``ifne``, ``ifdeq`` and
                ``ifdne`` require pycluster or Redis 8.4.
            ifdeq: Set the key only if its value has this digest, as returned by :meth:`digest`.
            ifdne: Set the key only if its value has a different digest or the key does not exist.

        Returns:
            True if the key was set, False if a condition was not met. With ``get``, the previous value or
            None.
        """
    @overload
    def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        *,
        get: Literal[True],
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> Queued[V | None]: ...
    def set_and_get(
        self,
        key: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> Queued[V | None]:
        """Set a key and return its previous value (SET with GET). The options are those of :meth:`set`.

        With ``nx``, the key was set only if the result is None. With ``xx``, it was set only if the result is
        not None.
        """
    def compare_and_set(
        self,
        key: Argument,
        expected: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> Queued[bool]:
        """Atomically set a key only if its current value equals ``expected`` (SET with IFEQ).

        Returns:
            True if the key was set, False if it had a different value or did not exist.
        """
    def compare_and_delete(self, key: Argument, expected: Argument) -> Queued[bool]:
        """Atomically delete a key only if its value equals ``expected`` (DELIFEQ). Returns True if
        deleted.
        """
    def delex(
        self,
        name: Argument,
        ifeq: Argument | None = None,
        ifne: Argument | None = None,
        ifdeq: str | bytes | None = None,
        ifdne: str | bytes | None = None,
    ) -> Queued[int]:
        """Delete a key if its value or digest meets a condition. Returns 1 if it was deleted, otherwise 0.

        The conditions are those of :meth:`set`. Requires pycluster or Redis 8.4; :meth:`compare_and_delete`
        works with pycluster and Valkey.
        """
    def digest(self, name: Argument) -> Queued[V | None]:
        """Return the digest of a string value, or None if the key does not exist.

        :meth:`set` and :meth:`delex` accept the digest as ``ifdeq`` or ``ifdne``.
        """
    def setex(self, name: Argument, time: Duration, value: Argument) -> Queued[bool]:
        """Set a key with a time to live of ``time`` seconds, and return True."""
    def psetex(self, name: Argument, time_ms: Duration, value: Argument) -> Queued[bool]:
        """Set a key with a time to live of ``time_ms`` milliseconds, and return True."""
    def setnx(self, name: Argument, value: Argument) -> Queued[bool]:
        """Set a key only if it does not exist. Returns True if it was set."""
    def getset(self, name: Argument, value: Argument) -> Queued[V | None]:
        """Set a key and return its previous value, or None if it did not exist."""
    def getdel(self, name: Argument) -> Queued[V | None]:
        """Delete a key and return its value, or None if it did not exist."""
    def getex(
        self,
        name: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> Queued[V | None]:
        """Return the value of a key, and set its expiry as in :meth:`set` or remove it (``persist``)."""
    def mget(self, keys: OneOrMany, *args: Argument) -> Queued[list[V | None]]:
        """Return the values of the keys in the order given, with None for each missing key.

        Sends one MGET per hash slot, to all nodes concurrently, so the read is not atomic across slots.
        """
    def mset(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> Queued[None]:
        """Set multiple keys from a mapping.

        Sends one MSET per hash slot, to all nodes concurrently, so the write is not atomic across slots. If
        some nodes fail, the keys on the other nodes are still set.
        """
    def mget_nonatomic(self, keys: OneOrMany, *args: Argument) -> Queued[list[V | None]]:
        """Return the values of the keys in the order given. This is an alias of :meth:`mget`."""
    def mset_nonatomic(
        self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]
    ) -> Queued[list[bool]]:
        """Set multiple keys like :meth:`mset`. Returns a list with True for each MSET that was sent."""
    def msetnx(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> Queued[bool]:
        """Set multiple keys in one slot only if none of them exists. Returns True if they were set."""
    def msetex(
        self,
        mapping: Mapping[str, Argument] | Mapping[bytes, Argument],
        data_persist_option: str | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> Queued[int]:
        """Set multiple keys in one slot together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="NX"``, the keys are set only if none of them exists; with ``"XX"``, only
        if all of them exist.
        """
    def lcs(
        self,
        key1: Argument,
        key2: Argument,
        len: bool = False,
        idx: bool = False,
        minmatchlen: int | None = 0,
        withmatchlen: bool = False,
    ) -> Queued[Any]:
        """Return the longest common subsequence of two strings.

        With ``len``, return its length instead. With ``idx``, return the positions of the matches.
        """
    def incr(self, name: Argument, amount: int = 1) -> Queued[int]:
        """Increment an integer by ``amount`` and return the new value. A missing key counts as 0."""
    def incrby(self, name: Argument, amount: int = 1) -> Queued[int]:
        """Increment an integer by ``amount`` and return the new value. This is an alias of :meth:`incr`."""
    def decr(self, name: Argument, amount: int = 1) -> Queued[int]:
        """Decrement an integer by ``amount`` and return the new value. A missing key counts as 0."""
    def decrby(self, name: Argument, amount: int = 1) -> Queued[int]:
        """Decrement an integer by ``amount`` and return the new value. This is an alias of :meth:`decr`."""
    def incr_float(self, key: Argument, by: float) -> Queued[float]:
        """Increment a number by the float ``by`` and return the new value. A missing key counts as 0."""
    def incrbyfloat(self, name: Argument, amount: float = 1.0) -> Queued[float]:
        """Increment a number by the float ``amount`` and return the new value, like :meth:`incr_float`."""
    def append(self, key: Argument, value: Argument) -> Queued[int]:
        """Append to a string, creating the key if necessary, and return the new length in bytes."""
    def strlen(self, name: Argument) -> Queued[int]:
        """Return the length of a string in bytes, or 0 if the key does not exist."""
    def getrange(self, key: Argument, start: int, end: int) -> Queued[V]:
        """Return the bytes from ``start`` to ``end``, inclusive. Negative offsets count from the end."""
    def substr(self, name: Argument, start: int, end: int = -1) -> Queued[V]:
        """Return the bytes from ``start`` to ``end``, inclusive. This is the old name of :meth:`getrange`."""
    def setrange(self, name: Argument, offset: int, value: Argument) -> Queued[int]:
        """Overwrite part of a string, starting at ``offset``, and return the new length.

        A string that is shorter than ``offset`` is padded with zero bytes first.
        """
    def getbit(self, name: Argument, offset: int) -> Queued[int]:
        """Return the bit (0 or 1) at ``offset`` in a string."""
    def setbit(self, name: Argument, offset: int, value: int) -> Queued[int]:
        """Set or clear the bit at ``offset`` and return its previous value."""
    def bitcount(
        self, key: Argument, start: int | None = None, end: int | None = None, mode: str | None = None
    ) -> Queued[int]:
        """Return the number of set bits in a string, optionally only from ``start`` to ``end``.

        The offsets are in bytes, or in bits with ``mode="BIT"``.
        """
    def bitpos(
        self,
        key: Argument,
        bit: int,
        start: int | None = None,
        end: int | None = None,
        mode: str | None = None,
    ) -> Queued[int]:
        """Return the position of the first bit that equals ``bit``, or -1 if there is none."""
    def bitop(self, operation: str, dest: Argument, *keys: Argument) -> Queued[int]:
        """Combine strings with a bitwise AND, OR, XOR or NOT, store the result in ``dest`` and return its
        length.

        All keys must be in the same slot.
        """
    def pfadd(self, name: Argument, *values: Argument) -> Queued[int]:
        """Add values to a HyperLogLog. Returns 1 if its estimate may have changed, otherwise 0."""
    def pfcount(self, *sources: Argument) -> Queued[int]:
        """Return the estimated number of distinct values in the union of HyperLogLogs, all in one slot."""
    def pfmerge(self, dest: Argument, *sources: Argument) -> Queued[bool]:
        """Merge the source HyperLogLogs into ``dest`` and return True."""

class BlockingCommands[V: (bytes, str)](
    _BlockingGenericCommands[V],
    _BlockingGeoCommands[V],
    _BlockingHashCommands[V],
    _BlockingListCommands[V],
    _BlockingScriptCommands[V],
    _BlockingServerCommands[V],
    _BlockingSetCommands[V],
    _BlockingSortedSetCommands[V],
    _BlockingStreamCommands[V],
    _BlockingStringCommands[V],
):
    scripts: dict[str, Argument]
    def json(self) -> _BlockingJsonCommands[V]:
        """Return the JSON commands: ``client.json().get(key)``."""
    def ft(self, index_name: str = "idx") -> _BlockingSearchCommands[V]:
        """Return the search commands for an index: ``client.ft("products").search(query)``."""
    def bf(self) -> _BlockingBloomCommands[V]:
        """Return the Bloom filter commands: ``client.bf().exists(key, item)``."""
    def cf(self) -> _BlockingCuckooCommands[V]:
        """Return the cuckoo filter commands: ``client.cf().delete(key, item)``."""
    def cms(self) -> _BlockingCountMinCommands[V]:
        """Return the count-min sketch commands: ``client.cms().query(key, item)``."""
    def topk(self) -> _BlockingTopKCommands[V]:
        """Return the top-k commands: ``client.topk().list(key)``."""
    def tdigest(self) -> _BlockingTDigestCommands[V]:
        """Return the t-digest commands: ``client.tdigest().quantile(key, 0.99)``."""
    def vset(self) -> _BlockingVectorSetCommands[V]:
        """Return the vector set commands: ``client.vset().vsim(key, vector)``."""

class AsyncCommands[V: (bytes, str)](
    _AsyncGenericCommands[V],
    _AsyncGeoCommands[V],
    _AsyncHashCommands[V],
    _AsyncListCommands[V],
    _AsyncScriptCommands[V],
    _AsyncServerCommands[V],
    _AsyncSetCommands[V],
    _AsyncSortedSetCommands[V],
    _AsyncStreamCommands[V],
    _AsyncStringCommands[V],
):
    scripts: dict[str, Argument]
    def json(self) -> _AsyncJsonCommands[V]:
        """Return the JSON commands: ``client.json().get(key)``."""
    def ft(self, index_name: str = "idx") -> _AsyncSearchCommands[V]:
        """Return the search commands for an index: ``client.ft("products").search(query)``."""
    def bf(self) -> _AsyncBloomCommands[V]:
        """Return the Bloom filter commands: ``client.bf().exists(key, item)``."""
    def cf(self) -> _AsyncCuckooCommands[V]:
        """Return the cuckoo filter commands: ``client.cf().delete(key, item)``."""
    def cms(self) -> _AsyncCountMinCommands[V]:
        """Return the count-min sketch commands: ``client.cms().query(key, item)``."""
    def topk(self) -> _AsyncTopKCommands[V]:
        """Return the top-k commands: ``client.topk().list(key)``."""
    def tdigest(self) -> _AsyncTDigestCommands[V]:
        """Return the t-digest commands: ``client.tdigest().quantile(key, 0.99)``."""
    def vset(self) -> _AsyncVectorSetCommands[V]:
        """Return the vector set commands: ``client.vset().vsim(key, vector)``."""

class QueuedCommands[V: (bytes, str)](
    _QueuedGenericCommands[V],
    _QueuedGeoCommands[V],
    _QueuedHashCommands[V],
    _QueuedListCommands[V],
    _QueuedScriptCommands[V],
    _QueuedServerCommands[V],
    _QueuedSetCommands[V],
    _QueuedSortedSetCommands[V],
    _QueuedStreamCommands[V],
    _QueuedStringCommands[V],
):
    scripts: dict[str, Argument]
    def json(self) -> _QueuedJsonCommands[V]:
        """Return the JSON commands: ``client.json().get(key)``."""
    def ft(self, index_name: str = "idx") -> _QueuedSearchCommands[V]:
        """Return the search commands for an index: ``client.ft("products").search(query)``."""
    def bf(self) -> _QueuedBloomCommands[V]:
        """Return the Bloom filter commands: ``client.bf().exists(key, item)``."""
    def cf(self) -> _QueuedCuckooCommands[V]:
        """Return the cuckoo filter commands: ``client.cf().delete(key, item)``."""
    def cms(self) -> _QueuedCountMinCommands[V]:
        """Return the count-min sketch commands: ``client.cms().query(key, item)``."""
    def topk(self) -> _QueuedTopKCommands[V]:
        """Return the top-k commands: ``client.topk().list(key)``."""
    def tdigest(self) -> _QueuedTDigestCommands[V]:
        """Return the t-digest commands: ``client.tdigest().quantile(key, 0.99)``."""
    def vset(self) -> _QueuedVectorSetCommands[V]:
        """Return the vector set commands: ``client.vset().vsim(key, vector)``."""
