"""The benchmark types and the metrics they report."""

from typing import Literal, TypeAlias

import attrs

Better: TypeAlias = Literal["lower", "higher"]
Limits: TypeAlias = Literal["ratio", "value"]
Command: TypeAlias = tuple[str, ...]
Structure: TypeAlias = Literal["hash", "set", "sorted-set", "list"]

# Key count of closed-loop benchmarks: too large for the inner CPU caches, but quick to fill.
KEY_RANGE = 100_000
ROUNDS_DEFAULT = 9

FLOOR_SERVER = "floor server"
COMMIT_PREFIX = "commit "
"""The name of another commit in the results is this prefix and its short hash."""


@attrs.frozen(kw_only=True)
class PeerGoal:
    """Limits for the worst of the ratios to the peers whose names start with one of ``peers``."""

    title: str
    peers: tuple[str, ...]
    floor: float
    target: float


@attrs.frozen(kw_only=True)
class Metric:
    """One metric of a benchmark.

    ``floor`` and ``target`` apply to the subject's median (``limits="value"``) or to its median ratio to the
    peer (``limits="ratio"``). If they are None, the metric is informational: when other metrics of the
    benchmark have limits, it appears in the Markdown table only if ``is_documented`` is set. With
    ``is_maximum``, the result is the maximum of all laps instead of a median.
    """

    name: str
    unit: str
    better: Better = "lower"
    limits: Limits = "ratio"
    floor: float | None = None
    target: float | None = None
    is_documented: bool = False
    is_maximum: bool = False
    peer_goal: PeerGoal | None = None


def absolute(name: str, unit: str, floor: float | None, target: float | None) -> Metric:
    """Define a metric whose limits apply to its value. Lower is better."""
    return Metric(name=name, unit=unit, limits="value", floor=floor, target=target)


def cpu_per_op(floor: float | None = None, target: float | None = None) -> Metric:
    """Define the server's CPU time per operation, with limits relative to the peer."""
    return Metric(name="cpu per op", unit="us", floor=floor, target=target, is_documented=True)


def throughput(floor: float | None = None, target: float | None = None) -> Metric:
    """Define the operations per second, with limits relative to the peer."""
    return Metric(name="throughput", unit="op/s", better="higher", floor=floor, target=target)


LATENCIES = (Metric(name="p50", unit="us"), Metric(name="p99", unit="us"))


@attrs.frozen(kw_only=True)
class Benchmark:
    """Base class of all benchmarks. ``extra`` benchmarks run only when named, or with ``--all``.

    A load benchmark runs ``laps`` short laps per server in each round. The others measure once per round, and
    run at most ``fresh_rounds_max`` rounds, because filling the servers is slow. ``rounds`` is the default of
    ``--rounds``.
    """

    name: str
    title: str
    figures: tuple[Metric, ...]
    extra: bool = False
    fresh_rounds_max: int = 3
    laps: int = 4
    rounds: int = ROUNDS_DEFAULT


@attrs.frozen(kw_only=True)
class PyclusterBenchmark(Benchmark):
    """A benchmark of a feature that only pycluster has. It runs without a peer."""


@attrs.frozen(kw_only=True)
class ClosedLoop(Benchmark):
    """redis-benchmark against a standalone server.

    Attributes:
        command: The arguments after redis-benchmark's options: ``("-t", "get")``, or a literal command with
            ``__rand_int__`` as the placeholder for a random number.
        key_range: The value of ``-r``. If None, ``-r`` is omitted and all operations use one key.
        warm_up_requests: Requests before the first lap, which bring the data to its steady size.
        fill: Store every string key first, so that reads hit.
        options: Command-line options of the server.
        replicas: Number of replicas, which run the same server software.
        rules: If set, the clients authenticate as an ACL user with these rules.
        writes_per_s: Rate at which a background client writes to the keys.
        tls: Whether the benchmark clients use TLS.
    """

    command: tuple[str, ...]
    pipeline: int
    value_size: int
    clients: int = 50
    key_range: int | None = KEY_RANGE
    lap_s: float = 0.1
    warm_up_requests: int = 5_000
    fill: bool = True
    options: tuple[str, ...] = ()
    replicas: int = 0
    rules: tuple[str, ...] = ()
    writes_per_s: int = 0
    tls: bool = False

    @property
    def has_floor(self) -> bool:
        """Whether the load is a plain GET or SET, which the floor server can answer."""
        is_plain = self.command in (("-t", "get"), ("-t", "set"))
        return is_plain and not (self.tls or self.options or self.replicas or self.rules)


@attrs.frozen(kw_only=True)
class OpenLoop(Benchmark):
    """Our load generator at a fixed rate against a standalone server. ``reads`` and ``writes`` are
    weights.

    The laps are long, because a periodic stall of a few milliseconds would determine the p99 of each short
    lap that contains it.
    """

    laps: int = 2
    rate: float
    key_size: int
    value_size: int
    connections: int = 50
    keys: int = KEY_RANGE
    reads: int = 10
    writes: int = 1
    lap_s: float = 1.0


@attrs.frozen(kw_only=True)
class MemoryPerKey(Benchmark):
    """RSS growth per key, excluding key and value, when a fresh server is filled with distinct keys."""

    keys: int
    key_size: int
    value_size: int
    expire_s: int | None = None
    keys_quick: int = 100_000


@attrs.frozen(kw_only=True)
class ClusterStart(PyclusterBenchmark):
    """Time for ``pycluster up`` in a new directory until all nodes serve, then their idle cost."""

    nodes: int
    replicas: int
    idle_s: float = 5.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class ServerStart(Benchmark):
    """Time from process start to the first PONG. We run `pycluster-server`."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class IdleNode(Benchmark):
    """Memory and CPU usage of a freshly started, idle server."""

    idle_s: float = 5.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class RequestLoad(Benchmark):
    """An operation of one or more commands, sent on one connection in pipelines of ``pipeline`` operations.

    ``prepare`` runs once beforehand. ``subscribe`` runs on each of ``subscribers`` connections, which then
    keep reading.
    """

    operation: tuple[Command, ...]
    prepare: tuple[Command, ...] = ()
    pipeline: int = 16
    subscribe: Command = ()
    subscribers: int = 0


@attrs.frozen(kw_only=True)
class CollectionMemory(Benchmark):
    """RSS growth per member, excluding the payload, when a fresh server is filled with collections.

    There are ``keys`` collections of ``members`` members each. The payload is the key plus its members:
    7-byte fields with 16-byte values in a hash, otherwise 16-byte members, plus an 8-byte score in a sorted
    set. With ``per_key``, the growth is reported per key instead.
    """

    structure: Structure
    keys: int
    members: int
    per_key: bool = False
    shrink_quick: int = 10


@attrs.frozen(kw_only=True)
class CollectionStall(Benchmark):
    """Maximum latency of a second client while a large collection grows, shrinks and is deleted.

    With ``is_control``, the same number of writes goes to a few members only, which shows how much of the
    latency is caused by the machine.
    """

    structure: Structure
    huge_pages: bool = True
    is_control: bool = False
    members: int = 10_000_000
    members_quick: int = 200_000


@attrs.frozen(kw_only=True)
class ExpiryLag(Benchmark):
    """Delay of expiry notifications for keys with TTLs spread over ``spread_s``, during the first
    ``heard_s``.
    """

    keys: int = 1_000_000
    keys_quick: int = 100_000
    spread_s: float = 100.0
    heard_s: float = 15.0
    heard_quick_s: float = 3.0


@attrs.frozen(kw_only=True)
class ExpiryStorm(Benchmark):
    """Many keys expire in the same second while another client sends GETs continuously."""

    keys: int = 1_000_000
    keys_quick: int = 100_000


@attrs.frozen(kw_only=True)
class Dataset:
    """The data loaded before a persistence or replication benchmark. All values are distinct.

    String keys have 16 or 24 bytes. Hashes have ten 7-byte fields with 16-byte values. Sorted sets have a
    hundred 16-byte members.
    """

    strings_100: int = 1_000_000
    strings_1k: int = 1_200_000
    hashes: int = 1_000_000
    sorted_sets: int = 100_000
    shrink_quick: int = 20


@attrs.frozen(kw_only=True)
class SaveAndLoad(Benchmark):
    """BGSAVE of a filled server while one client sends GETs, then a restart from that snapshot."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class SaveUnderWrites(Benchmark):
    """Peak extra memory during a BGSAVE while redis-benchmark overwrites random keys."""

    keys: int = 2_000_000
    keys_quick: int = 100_000
    value_size: int = 1_024


@attrs.frozen(kw_only=True)
class FullSync(Benchmark):
    """Time until the link of a new replica is up. The replica runs the same software, on the load core."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class SyncReplication(PyclusterBenchmark):
    """SET throughput with 50 clients and one replica: synchronous relative to asynchronous replication."""


@attrs.frozen(kw_only=True)
class CrossNodePublish(Benchmark):
    """Pipelined PUBLISH on one node of a two-node cluster, with a subscriber on the other node."""

    size_bytes: int = 32
    pipeline: int = 100
    messages: int = 30_000


@attrs.frozen(kw_only=True)
class Failover(Benchmark):
    """One client writes continuously while primaries are killed, paused or asked to switch over.

    The cluster holds ``fill_bytes`` of other data, a third in each shard.
    """

    fault: Literal["kill", "stop", "handover"]
    times: int
    times_quick: int = 3
    node_timeout_ms: int = 1_000
    fill_bytes: int = 0


@attrs.frozen(kw_only=True)
class AcknowledgedFailover(PyclusterBenchmark):
    """Write downtime after ``times`` kills in acknowledged mode, with two replicas per shard and with one,
    compared with eventual mode.
    """

    times: int = 21
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class SlotMigration(Benchmark):
    """Migration of slots holding a third of ``keys`` back and forth between two primaries, under load.

    One client writes continuously to a key in those slots. Other clients send ``rate`` SETs per second across
    all slots.
    """

    laps: int = 3
    keys: int = 280_000
    rate: float = 5_000


@attrs.frozen(kw_only=True)
class PlainPort(PyclusterBenchmark):
    """Pipelined GETs or SETs on a cluster's plain port, compared with a standalone node."""

    command: Literal["get", "set"]


@attrs.frozen(kw_only=True)
class MemcachedLoad(Benchmark):
    """50 memcached-protocol clients with 100-byte values and a pipeline depth of ``pipeline``."""

    command: Literal["get", "set", "mg", "ms"]
    pipeline: int


@attrs.frozen(kw_only=True)
class MemcachedItems(Benchmark):
    """Number of items retained after memcached clients store three times the cache's capacity.

    Keys have 30 bytes. Value sizes are log-uniform between 50 B and 4 KiB.
    """

    memory_mb: int = 256
    memory_mb_quick: int = 128


@attrs.frozen(kw_only=True)
class MemcachedHits(Benchmark):
    """Hit rate of memcached clients on Zipf 1.0 with scans. Each miss stores a 1000 B value."""

    memory_mb: int = 32
    memory_mb_quick: int = 8


@attrs.frozen(kw_only=True)
class MemcachedFailover(PyclusterBenchmark):
    """Downtime for pymemcache clients on a cluster's memcached port when the primary is killed."""

    times: int = 50
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class PlainRelay(PyclusterBenchmark):
    """GETs on a plain port, through another host's relay compared with a direct connection."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class PlainFailover(PyclusterBenchmark):
    """Downtime for redis-py clients on a plain port when its primary is killed."""

    times: int = 50
    times_quick: int = 3


@attrs.frozen(kw_only=True)
class LargeValue(Benchmark):
    """Time to replicate one large SET in a cluster of three primaries with one replica each."""

    size_bytes: int
    size_bytes_quick: int = 10_000_000


@attrs.frozen(kw_only=True)
class RollingRestart(PyclusterBenchmark):
    """``pycluster restart --rolling`` of ``nodes`` nodes, half of them replicas, holding ``fill_bytes``."""

    nodes: int = 6
    fill_bytes: int = 1_000_000_000
    fill_bytes_quick: int = 10_000_000


@attrs.frozen(kw_only=True)
class MemoryChurn(Benchmark):
    """Fragmentation (RSS divided by used memory) after value sizes change while the total size stays
    constant.
    """

    bytes: int = 100_000_000
    bytes_quick: int = 20_000_000
    rounds: int = 24


@attrs.frozen(kw_only=True)
class FullCache(Benchmark):
    """SET of new keys in a full cache, so that each write evicts a key. Peers use ``allkeys-lru``."""

    policy: str
    value_size: int = 100
    maxmemory_bytes: int = 64 << 20


@attrs.frozen(kw_only=True)
class TokenCost(PyclusterBenchmark):
    """CPU time with idempotency tokens relative to without, and their memory."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class JsonCost(PyclusterBenchmark):
    """CPU time of JSON commands relative to string commands, and memory."""

    laps: int = 2


@attrs.frozen(kw_only=True)
class FilterCost(Benchmark):
    """CPU time of filter and sketch commands, compared with that of SET on the peer."""

    requests: int = 2_000_000
    requests_quick: int = 100_000


@attrs.frozen(kw_only=True)
class FilterAccuracy(PyclusterBenchmark):
    """Memory and false-positive rate of a Bloom filter at its capacity."""


@attrs.frozen(kw_only=True)
class FilterStall(PyclusterBenchmark):
    """Longest wait of a client while a large Bloom filter is saved or sent to a replica."""

    megabytes: int = 500
    megabytes_quick: int = 50


@attrs.frozen(kw_only=True)
class EvictionAdvice(PyclusterBenchmark):
    """Error of the hit rate that `INFO advice` predicts for another policy. Measured over the second half of
    a trace.
    """

    keys: int = 640_000
    value_size: int = 4_000
    requests: int = 3_000_000
    requests_quick: int = 800_000
    maxmemory_bytes: int = 256 << 20


@attrs.frozen(kw_only=True)
class WriteStorm(Benchmark):
    """Many clients each write several large values to a cache that is full of small values."""

    maxmemory_bytes: int = 256 << 20
    clients: int = 100
    size_bytes: int = 1 << 20
    values: int = 10
    values_quick: int = 2


@attrs.frozen(kw_only=True)
class Backup(Benchmark):
    """``pycluster backup`` of a filled server while one client sends GETs. The peer runs BGSAVE instead."""

    dataset: Dataset = Dataset()


@attrs.frozen(kw_only=True)
class LargeGet(Benchmark):
    """Maximum latency of a second client while one client GETs a large value and reads it at full speed."""

    size_bytes: int = 500_000_000
    size_bytes_quick: int = 50_000_000


@attrs.frozen(kw_only=True)
class ReplicaCost(Benchmark):
    """SET of 100 B from 50 clients at pipeline 16, alternating between primaries with and without a
    replica.
    """


@attrs.frozen(kw_only=True)
class MetricsCost(PyclusterBenchmark):
    """CPU cost of a scrape every second plus an open console, after the load of ``get-100-p16``.

    The console requests its lists every six seconds, which is once per ``watched_s``.
    """

    requests: int = 500_000
    requests_quick: int = 50_000
    watched_s: int = 6
    watched_quick_s: int = 2
    rest_s: float = 1.5


@attrs.frozen(kw_only=True)
class ConsolePage(PyclusterBenchmark):
    """Load a cluster's console in ``loads`` new tabs of headless Chromium."""

    nodes: int = 6
    loads: int = 5
    loads_quick: int = 1


ProxyPortKind: TypeAlias = Literal["proxy", "redis", "cache", "memcached_proxy"]
"""A port that the proxy serves, named as in the arguments of `LocalCluster`."""


@attrs.frozen(kw_only=True)
class ProxyBenchmark(PyclusterBenchmark):
    """A benchmark of the proxy in front of three shards."""

    extra: bool = True
    fresh_rounds_max: int = 1


@attrs.frozen(kw_only=True)
class ProxyCpu(ProxyBenchmark):
    """The proxy's CPU time per read from 50 clients, relative to twemproxy's."""

    port: ProxyPortKind
    pipeline: int


@attrs.frozen(kw_only=True)
class ProxyNodeCpu(ProxyBenchmark):
    """The nodes' CPU time per GET from 50 unpipelined clients: through the proxy, relative to direct."""


@attrs.frozen(kw_only=True)
class ProxyLatency(ProxyBenchmark):
    """The p50 latency that the proxy adds for one client, relative to the latency that twemproxy adds."""


@attrs.frozen(kw_only=True)
class ProxyIdleConnections(ProxyBenchmark):
    """RSS growth of the proxy, and of twemproxy, per idle connection."""

    connections: int = 10_000
    connections_quick: int = 2_000


@attrs.frozen(kw_only=True)
class ProxyCapacity(ProxyBenchmark):
    """Data stored through the proxy until the first OOM error. ``maxmemory_bytes`` limits each primary."""

    maxmemory_bytes: int = 256 << 20
    maxmemory_bytes_quick: int = 32 << 20


@attrs.frozen(kw_only=True)
class ProxyFailover(ProxyBenchmark):
    """Errors, duplicates and waits of clients without retries during ``times`` kills and a resharding."""

    times: int = 100
    times_quick: int = 6


PORT_KINDS = ("node port", "Redis port", "cache port")


def port_metric_name(name: str, port_kind: str) -> str:
    """Return the name of a metric that is measured at one of the `PORT_KINDS`."""
    return f"{name}, {port_kind}"


@attrs.frozen(kw_only=True)
class PortsLoad(Benchmark):
    """A load at each kind of port of the README's cluster. The peer has one replica, and nothing is pinned.

    Attributes:
        client: The load generator, or a Python client that reads one key: redis-py, or a raw socket that
            reconnects for each GET.
        rate: Operations per second of an open loop. None selects a closed loop.
    """

    extra: bool = True
    laps: int = 1
    rounds: int = 6
    client: Literal["loadgen", "redis-py", "reconnecting"] = "loadgen"
    rate: float | None = None
    connections: int = 1
    pipeline: int = 1
    keys: int = 1
    key_size: int = 16
    value_size: int = 100
    reads: int = 1
    writes: int = 0
    lap_s: float = 0.15


@attrs.frozen(kw_only=True)
class PortsIdle(Benchmark):
    """Total CPU usage and PSS of the README's cluster without clients. The peer has one replica."""

    extra: bool = True
    fresh_rounds_max: int = 1
    idle_s: float = 10.0
    idle_quick_s: float = 1.0


@attrs.frozen(kw_only=True)
class PortsMemory(Benchmark):
    """Payload per GB of PSS after a fill at each kind of port of the README's cluster, including replicas."""

    extra: bool = True
    fresh_rounds_max: int = 1
    keys: int = 1_000_000
    keys_quick: int = 20_000
    key_size: int = 50
    value_size: int = 1_024


SteadyLoad: TypeAlias = ClosedLoop | OpenLoop | RequestLoad
"""Load benchmarks on a standalone server, several of which can share the processes of a round."""
