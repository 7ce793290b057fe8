"""The kinds of work that the benchmarks do, and the figures that a row of each has."""

from typing import Literal, TypeAlias

import attrs

Better: TypeAlias = Literal["lower", "higher"]
Limits: TypeAlias = Literal["ratio", "value"]
Command: TypeAlias = tuple[str, ...]
Structure: TypeAlias = Literal["hash", "set", "sorted-set", "list"]

# Random keys of the closed-loop rows: enough that the keyspace doesn't fit the inner caches, quick to fill.
KEY_RANGE = 100_000


@attrs.frozen(kw_only=True)
class Figure:
    """One number of a row.

    ``floor`` and ``target`` bound the subject's median itself (``limits="value"``) or its ratio to the peer's
    median (``limits="ratio"``); None: the number is only shown, and in the Markdown table of a row that
    has limits only if it ``is_documented``.
    """

    name: str
    unit: str
    better: Better = "lower"
    limits: Limits = "ratio"
    floor: float | None = None
    target: float | None = None
    is_documented: bool = False


@attrs.frozen(kw_only=True)
class Work:
    """What all rows have. ``extra`` rows run only when they are named, or with ``--all``.

    A row with fresh servers for every round has no more than ``fresh_rounds_max``: they repeat each other
    closely and take long to fill.
    """

    name: str
    title: str
    figures: tuple[Figure, ...]
    extra: bool = False
    fresh_rounds_max: int = 3


@attrs.frozen(kw_only=True)
class ClosedLoop(Work):
    """redis-benchmark against a server that runs alone.

    ``command`` is what follows redis-benchmark's options: ``("-t", "get")``, or a command in words, with
    ``__rand_int__`` where a random number goes. ``key_range`` is its ``-r``; None: it is left out, and all
    operations hit one key. ``fill`` stores every string key first, so that reads find something. The server
    is started with ``options``, and has so many ``replicas`` of its kind. With ``rules``, the clients are an
    ACL user that has them. Meanwhile another client writes to ``writes_per_s`` of the keys a second.
    ``tls``: the clients of the load speak it.
    """

    command: tuple[str, ...]
    pipeline: int
    value_size: int
    clients: int = 50
    key_range: int | None = KEY_RANGE
    requests: int = 2_000_000
    requests_quick: int = 200_000
    fill: bool = True
    options: tuple[str, ...] = ()
    replicas: int = 0
    rules: tuple[str, ...] = ()
    writes_per_s: int = 0
    tls: bool = False


@attrs.frozen(kw_only=True)
class OpenLoop(Work):
    """Our own generator at a fixed rate against a server alone; ``reads`` and ``writes`` are proportions."""

    rate: float
    key_size: int
    value_size: int
    connections: int = 50
    keys: int = KEY_RANGE
    reads: int = 10
    writes: int = 1
    duration_s: float = 5.0
    duration_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class MemoryPerKey(Work):
    """Fill a freshly started server with distinct keys; its resident growth by key, less key and value."""

    keys: int
    key_size: int
    value_size: int
    expire_s: int | None = None
    keys_quick: int = 100_000


@attrs.frozen(kw_only=True)
class ClusterStart(Work):
    """``pycluster up`` in a new directory until every node serves; then its nodes' idle cost. No peer."""

    nodes: int
    replicas: int
    idle_s: float = 5.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class ServerStart(Work):
    """From start to first PONG, `pycluster-server` being our program: the median of ``starts``."""

    starts: int = 11
    starts_quick: int = 3


@attrs.frozen(kw_only=True)
class IdleNode(Work):
    """A freshly started, idle server."""

    idle_s: float = 5.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class RequestLoad(Work):
    """One operation of one or more commands, ``pipeline`` operations at a time on one connection.

    ``prepare`` runs once before; ``subscribe`` on each of ``subscribers`` connections, which read on.
    """

    operation: tuple[Command, ...]
    prepare: tuple[Command, ...] = ()
    pipeline: int = 16
    subscribe: Command = ()
    subscribers: int = 0
    operations: int = 200_000
    operations_quick: int = 20_000


@attrs.frozen(kw_only=True)
class CollectionMemory(Work):
    """Fill a freshly started server with collections; its resident growth by member, less the payload.

    ``keys`` collections of ``members`` members; payload are key and members (of a hash: fields of 7 bytes and
    values of 16; otherwise members of 16 bytes, in a sorted set with 8 bytes of score). ``per_key``: by key
    instead.
    """

    structure: Structure
    keys: int
    members: int
    per_key: bool = False
    shrink_quick: int = 10


@attrs.frozen(kw_only=True)
class Stall(Work):
    """The longest wait of another client while one grows, shrinks and deletes a collection of ``members``.

    ``is_control``: it writes as many, but the same few again and again. What is left is the machine's share.
    """

    structure: Structure
    huge_pages: bool = True
    is_control: bool = False
    members: int = 10_000_000
    members_quick: int = 200_000


@attrs.frozen(kw_only=True)
class ExpiryLag(Work):
    """Keys with deadlines spread over some seconds; a client hears of those that expire in the first ones."""

    keys: int = 1_000_000
    keys_quick: int = 100_000
    spread_s: float = 100.0
    heard_s: float = 15.0
    heard_quick_s: float = 3.0


@attrs.frozen(kw_only=True)
class ExpiryStorm(Work):
    """Keys that expire in the same second, while another client asks for a string all the time."""

    keys: int = 1_000_000
    keys_quick: int = 100_000


@attrs.frozen(kw_only=True)
class Dataset:
    """What a server holds before a row about persistence or replication; every value is different.

    Strings have keys of 16 and 24 bytes; hashes ten fields of 7 bytes with values of 16; sorted sets a
    hundred members of 16 bytes.
    """

    strings_100: int = 1_000_000
    strings_1k: int = 1_200_000
    hashes: int = 1_000_000
    sorted_sets: int = 100_000
    shrink_quick: int = 20


@attrs.frozen(kw_only=True)
class SaveAndLoad(Work):
    """BGSAVE of a filled server while one client asks for a string; then a start on the file it left."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class SaveUnderWrites(Work):
    """BGSAVE while redis-benchmark overwrites random keys: how much more memory that takes at its peak."""

    keys: int = 2_000_000
    keys_quick: int = 100_000
    value_size: int = 1_024


@attrs.frozen(kw_only=True)
class FullSync(Work):
    """A new replica of the same kind, on the load's core, until its link is up."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class Acknowledged(Work):
    """SET with 50 clients and one replica: throughput when replies wait for the replica, by that when not."""

    requests: int = 250_000
    requests_quick: int = 25_000


@attrs.frozen(kw_only=True)
class PublishAcross(Work):
    """PUBLISH on one node of a cluster of two, ``pipeline`` at a time, with a subscriber on the other."""

    size_bytes: int = 32
    pipeline: int = 100
    messages: int = 500_000
    messages_quick: int = 50_000


@attrs.frozen(kw_only=True)
class Failover(Work):
    """A client that writes all the time, while primaries are killed, stopped or asked to hand over.

    Each has ``fill_bytes`` of other data, a third of them in each shard.
    """

    fault: Literal["kill", "stop", "handover"]
    times: int
    times_quick: int = 3
    node_timeout_ms: int = 1_000
    fill_bytes: int = 0


@attrs.frozen(kw_only=True)
class SlotMove(Work):
    """Slots that move from one primary to another and back with a third of ``keys``, while clients write.

    One writes to a key in these slots all the time; others SET ``rate`` keys a second in all slots.
    """

    times: int = 20
    times_quick: int = 4
    keys: int = 280_000
    rate: float = 5_000


@attrs.frozen(kw_only=True)
class PlainPort(Work):
    """redis-benchmark at the plain port of a cluster, and at a node alone."""

    command: Literal["get", "set"]
    requests: int = 250_000
    requests_quick: int = 25_000


@attrs.frozen(kw_only=True)
class MemcachedLoad(Work):
    """Values of 100 bytes by 50 clients of memcached's protocol, ``pipeline`` operations at once."""

    command: Literal["get", "set", "mg", "ms"]
    pipeline: int
    requests: int = 2_000_000
    requests_quick: int = 100_000


@attrs.frozen(kw_only=True)
class MemcachedItems(Work):
    """Memcached's clients store three times as many bytes as a cache has room for: how many items stay?

    Keys have 30 bytes, and values 50 B to 4 KiB, each magnitude as often as the next.
    """

    memory_mb: int = 256
    memory_mb_quick: int = 128


@attrs.frozen(kw_only=True)
class MemcachedHits(Work):
    """Memcached's clients ask for keys by Zipf 1.0, between scans, and store missing values, of 1000 B."""

    memory_mb: int = 32
    memory_mb_quick: int = 8


@attrs.frozen(kw_only=True)
class MemcachedFailover(Work):
    """Clients of pymemcache at a cluster's port, whose primaries are killed."""

    times: int = 50
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class PlainRelay(Work):
    """redis-benchmark at a plain port, through the relay of a host without its owner, and directly."""

    requests: int = 240_000
    requests_quick: int = 48_000


@attrs.frozen(kw_only=True)
class PlainFailover(Work):
    """Clients of redis-py at a plain port whose owners are killed."""

    times: int = 50
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class LargeValue(Work):
    """One SET in a cluster of three primaries with a replica each, until the replica has the value."""

    size_bytes: int
    size_bytes_quick: int = 10_000_000


@attrs.frozen(kw_only=True)
class RollingRestart(Work):
    """``pycluster restart --rolling`` of ``nodes`` with ``fill_bytes``, half of them replicas. No peer."""

    nodes: int = 6
    fill_bytes: int = 1_000_000_000
    fill_bytes_quick: int = 10_000_000


@attrs.frozen(kw_only=True)
class MemoryChurn(Work):
    """As many bytes in all, in values of changing sizes; then resident by used memory."""

    bytes: int = 100_000_000
    bytes_quick: int = 20_000_000
    rounds: int = 24


@attrs.frozen(kw_only=True)
class FullCache(Work):
    """SET of new keys in a cache that evicts one for each; peers do so by ``allkeys-lru``."""

    policy: str
    value_size: int = 100
    maxmemory_bytes: int = 256 << 20
    maxmemory_bytes_quick: int = 64 << 20


@attrs.frozen(kw_only=True)
class Advice(Work):
    """What INFO advice says another policy would find, and what that finds in the later half of a trace."""

    keys: int = 640_000
    value_size: int = 4_000
    requests: int = 3_000_000
    requests_quick: int = 800_000
    maxmemory_bytes: int = 256 << 20


@attrs.frozen(kw_only=True)
class WriteStorm(Work):
    """Each of many clients writes some large values to a cache that is full of small ones."""

    maxmemory_bytes: int = 256 << 20
    clients: int = 100
    size_bytes: int = 1 << 20
    values: int = 10
    values_quick: int = 2


@attrs.frozen(kw_only=True)
class Backup(Work):
    """``pycluster backup`` of a filled server while one client asks for a string; of a peer, BGSAVE."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class LargeGet(Work):
    """The longest wait of another client while one GETs a large value, and reads it as fast as it can."""

    size_bytes: int = 500_000_000
    size_bytes_quick: int = 50_000_000


@attrs.frozen(kw_only=True)
class ReplicaCost(Work):
    """SET of 100 B by 50 clients, pipeline 16, at a primary with a replica and at one without, by turns."""

    requests: int = 300_000
    requests_quick: int = 50_000


@attrs.frozen(kw_only=True)
class MetricsCost(Work):
    """A node that has had the load of ``get-100-p16``, scraped each second and shown in a console. No peer.

    In ``watched_s`` the console asks for its lists once, as it does every six seconds.
    """

    requests: int = 500_000
    requests_quick: int = 50_000
    watched_s: int = 6
    watched_quick_s: int = 2
    rest_s: float = 1.5


@attrs.frozen(kw_only=True)
class ConsolePage(Work):
    """The console of a cluster, opened in so many new tabs of a headless chromium. No peer."""

    nodes: int = 6
    loads: int = 5
    loads_quick: int = 1


FreshWork: TypeAlias = (
    MemoryPerKey
    | MemoryChurn
    | ClusterStart
    | ServerStart
    | IdleNode
    | CollectionMemory
    | Stall
    | ExpiryLag
    | ExpiryStorm
    | SaveAndLoad
    | SaveUnderWrites
    | FullSync
    | Acknowledged
    | PublishAcross
    | Failover
    | SlotMove
    | LargeValue
    | FullCache
    | Advice
    | WriteStorm
    | RollingRestart
    | PlainPort
    | MemcachedLoad
    | MemcachedItems
    | MemcachedHits
    | MemcachedFailover
    | PlainRelay
    | PlainFailover
    | Backup
    | LargeGet
    | ReplicaCost
    | MetricsCost
    | ConsolePage
)
"""What needs a fresh server for every round."""

AnyWork: TypeAlias = ClosedLoop | OpenLoop | RequestLoad | FreshWork
