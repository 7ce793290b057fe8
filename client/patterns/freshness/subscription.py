"""The subscription: the tables and columns that a database's followers watch, and the names of their keys.

Tags are divided into *partitions*. All keys of a partition are in one hash slot, so replication, snapshots
and slot migration keep a partition's tags consistent with its lease.
"""

import collections
import functools
import hashlib
import json
import re
import zlib
from collections.abc import Collection, Mapping
from typing import Final

import attrs

from pycluster.client.errors import UsageError
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.freshness.column_values import Kind
from pycluster.client.patterns.values.envelope import PROTECTED_PREFIX
from pycluster.client.slots import SLOT_COUNT, hash_tag_for_slot

FORMAT: Final = 1
PARTITIONS_DEFAULT: Final = 16
PARTITIONS_MAX: Final = 256
_UNNAMED_REPLICAS_MAX: Final = 1_024

DEFINITIONS: Final = "pg_catalog.pg_class"
"""A follower that lists this table invalidates it whenever a view or the name of any relation changes."""

TENANT_RELATIONS: Final = "pg_catalog.pg_namespace"
"""An entry that is no table: its columns are the :attr:`Subscription.tenant_relations`. Clients encode a
subscription again to verify it, so a field of its own would make it unreadable for older ones.
"""

CLOCK_EXPIRY_MS: Final = 8_000_000_000_000
"""The fixed expiry of the subscription's key, in the year 2223. Its PTTL therefore gives the *reference
time*: the clock of one node, read with a keyed command that needs no further permission.
"""

LEASE_GENERATION_OFFSET: Final = len(PROTECTED_PREFIX) + 16
LEASE_TIME_OFFSET: Final = LEASE_GENERATION_OFFSET + 16
"""A lease consists of :attr:`Subscription.stamp`, a random generation, and a reference time in decimal ms.

It states that the tags of all changes committed before that time have been deleted from its partition, since
the generation began.
"""

SERVER_IDENTITY_SQL: Final = "SELECT extract(epoch FROM pg_catalog.pg_postmaster_start_time())::text"
"""Identifies a running PostgreSQL server, whichever address or role a connection uses."""

_MATCH_NAME: Final = re.compile(r"[^{}:/\s\x00-\x1f]{1,63}").fullmatch


def table_key(name: str) -> str:
    """Return the name by which commits and dependencies are matched. Several tables may share it."""
    return name.rpartition(".")[2].lower()


@attrs.frozen
class DatabaseKeys:
    """The keys of one database that do not depend on its subscription.

    Raises:
        UsageError: the name is invalid.
    """

    name: str = attrs.field()

    @name.validator
    def _check_name(self, _attribute: object, name: object) -> None:
        if not isinstance(name, str) or not _MATCH_NAME(name) or not name.isprintable():
            raise UsageError(
                f"invalid database name {name!r}: use 1 to 63 characters without spaces, braces, colons or "
                "slashes. It is the name that `pycluster follow --name` was given, not a connection string"
            )

    @property
    def subscription(self) -> str:
        """Holds the encoded :class:`Subscription`."""
        return f"cdc:{{{self.name}}}:subscription"

    @property
    def holder(self) -> str:
        """Exists while a follower of the stored subscription is alive."""
        return f"cdc:{{{self.name}}}:holder"

    @property
    def primary(self) -> str:
        """Holds a stamp and the followed server's ``SERVER_IDENTITY_SQL``."""
        return f"cdc:{{{self.name}}}:primary"

    @property
    def barriers(self) -> str:
        """A stream to which clients append in order to request an immediate heartbeat."""
        return f"cdc:{{{self.name}}}:barriers"


@attrs.frozen
class FollowedTable:
    """A followed table.

    Attributes:
        name: The schema and the table, joined by a dot, without quotes.
        columns: The columns that dependencies may select rows by.
        aliases: Other names that clients may use, such as the name without its schema.
    """

    name: str
    columns: Mapping[str, Kind]
    aliases: tuple[str, ...] = ()

    @property
    def tag(self) -> bytes:
        """The tag of the whole table, which every change deletes."""
        return self.name.encode()

    @property
    def all_rows_tag(self) -> bytes:
        """The tag that every row dependency also has. It exists once in each partition."""
        return self.tag + b":*"

    def row_tag_prefix(self, column: str) -> bytes:
        """Return the start of the column's row tags. The canonical form of the value follows."""
        return f"{self.name}:{column}:".encode()


@attrs.frozen
class Subscription:
    """Everything that a client must know in order to name the tags that a follower deletes.

    Followers with equal subscriptions can replace each other without discarding cached values.

    Attributes:
        database: The keys of the database.
        source: Identifies the PostgreSQL database. It stays the same across failovers.
        timeline: The PostgreSQL timeline, which a failover or a point-in-time recovery changes.
        tables: The followed tables.
        partitions: The number of partitions.
        replicas: The identities of the standbys that must replay a commit before its tags are deleted.
            A follower of version 0.5.0 stores only their number, so each of its identities is "".
        dbname: The database's name in PostgreSQL.
    """

    database: DatabaseKeys
    source: str
    timeline: int
    tables: tuple[FollowedTable, ...]
    partitions: int = PARTITIONS_DEFAULT
    replicas: tuple[str, ...] = ()
    dbname: str = ""

    @classmethod
    def decode(cls, database: DatabaseKeys, raw: bytes) -> Subscription:
        """Parse the result of :attr:`encoded`. Raises UnreadableValueError."""
        try:
            fields = json.loads(raw[LEASE_GENERATION_OFFSET:])
            if fields["format"] != FORMAT:
                raise UnreadableValueError(
                    f"{database.subscription} has format {fields['format']}, but this client supports "
                    f"format {FORMAT}; upgrade the client"
                )
            tables = tuple(
                FollowedTable(name, {column: Kind(kind) for column, kind in columns.items()}, tuple(aliases))
                for name, columns, aliases in fields["tables"]
            )
            if isinstance(replicas := fields["replicas"], int):
                replicas = [""] * min(replicas, _UNNAMED_REPLICAS_MAX)
            options = fields["partitions"], tuple(replicas), fields["dbname"]
            found = cls(database, fields["source"], fields["timeline"], tables, *options)
            if found.encoded != raw or not 0 < found.partitions <= PARTITIONS_MAX:
                raise ValueError("its digest is wrong")
        except (ValueError, KeyError, TypeError, AttributeError, RecursionError) as exc:
            raise UnreadableValueError(f"{database.subscription} was not written by a follower") from exc
        return found

    @functools.cached_property
    def encoded(self) -> bytes:
        """The stored form: the :attr:`stamp`, followed by JSON."""
        tables = [[one.name, dict(one.columns), sorted(one.aliases)] for one in self.tables]
        fields = {
            "format": FORMAT,
            "source": self.source,
            "timeline": self.timeline,
            "partitions": self.partitions,
            # Readers encode the record again and compare the bytes, so a stored number must stay a number.
            "replicas": self.replicas if any(self.replicas) else len(self.replicas),
            "dbname": self.dbname,
            "tables": sorted(tables, key=lambda table: str(table[0])),
        }
        text = json.dumps(fields, sort_keys=True).encode()
        return PROTECTED_PREFIX + hashlib.blake2b(text, digest_size=8).hexdigest().encode() + text

    @functools.cached_property
    def stamp(self) -> bytes:
        """The start of this subscription's leases: the prefix that prevents eviction, and a digest."""
        return self.encoded[:LEASE_GENERATION_OFFSET]

    @functools.cached_property
    def tables_by_name(self) -> Mapping[str, FollowedTable]:
        """The tables by their names and aliases."""
        aliases = {alias: table for table in self.tables for alias in table.aliases}
        return aliases | {table.name: table for table in self.tables}

    @functools.cached_property
    def ambiguous_names(self) -> frozenset[str]:
        """The names without a schema of the tables that are outside the follower's search path."""
        return frozenset(one.name.partition(".")[2] for one in self.tables if not one.aliases)

    @functools.cached_property
    def repeated_names(self) -> frozenset[str]:
        """The names without a schema that tables in several schemas have."""
        counts = collections.Counter(name.partition(".")[2] for name in {one.name for one in self.tables})
        return frozenset(name for name, count in counts.items() if count > 1)

    @functools.cached_property
    def tenant_relations(self) -> Collection[str]:
        """The names that occur in several schemas, and are a view, a partition or the like in one of them."""
        entry = self.tables_by_name.get(TENANT_RELATIONS)
        return () if entry is None else entry.columns

    @functools.cached_property
    def prefixes(self) -> tuple[bytes, ...]:
        """The key prefix of each partition. The slots are evenly spaced, so that shards get equal shares."""
        first = zlib.crc32(self.database.name.encode())
        slots = ((first + one * SLOT_COUNT // self.partitions) % SLOT_COUNT for one in range(self.partitions))
        return tuple(f"cdc:{{{hash_tag_for_slot(slot)}}}:{self.database.name}:".encode() for slot in slots)

    def partition_of(self, tag: bytes) -> int:
        """Return the partition of a table's tag or a row tag. The tag's key is the prefix plus the tag."""
        return zlib.crc32(tag) % self.partitions

    def lease_key(self, partition: int) -> bytes:
        """Return the key of a partition's lease. Tags contain a dot, so no tag has this key."""
        return self.prefixes[partition] + b"lease"
