"""Exports a node's stats with the metric names and labels of redis_exporter."""

import heapq
from collections.abc import Mapping
from functools import lru_cache

from pycluster.runtime import clock
from pycluster.runtime.parsing.backfills import parse_backfills
from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.supervisor.metrics.exporter_names import COUNTERS, GAUGES
from pycluster.supervisor.metrics.exposition import Series, escape, is_number
from pycluster.supervisor.metrics.series_cache import cache_latest
from pycluster.supervisor.monitoring.node_info import Histogram, NodeInfo
from pycluster.supervisor.monitoring.node_problems import parse_pairs

COMMANDS_MAX = 150
"""Limit on the commands exported per node; the most frequently called ones are kept."""
ERRORS_MAX = 50
DATABASES_MAX = 100
REPLICAS_MAX = 100

BUCKET_BOUNDS_US = tuple(((1 << bits) + (1 << (bits - 7)) - 1) // 1_000 for bits in range(10, 31))
"""The bucket bounds of LATENCY HISTOGRAM, up to one second. The command omits empty buckets, but Prometheus
queries need a stable set.
"""

_STATUS_VALUES = {"ok": "1", "true": "1", "err": "0", "fail": "0", "false": "0", "yes": "1", "no": "0"}
_METRIC_BY_INFO_FIELD = {
    **{field: (f"redis_{name}", "gauge", f"The INFO field {field}") for field, name in GAUGES.items()},
    **{field: (f"redis_{name}", "counter", f"The INFO field {field}") for field, name in COUNTERS.items()},
    "used_memory_coordination": (
        "pycluster_coordination_used_bytes",
        "gauge",
        "Memory of the locks, rate limits and write-behind changes that are never evicted",
    ),
    "maxmemory_coordination": ("pycluster_coordination_max_bytes", "gauge", "The limit of that memory, or 0"),
    **{
        f"value_compression_{field}": (f"pycluster_value_compression_{field}", "gauge", description)
        for field, description in (
            ("ratio", "Original size of the compressed values divided by their stored size, or 1"),
            ("values", "Number of compressed values"),
            ("raw_bytes", "Original size of the compressed values"),
            ("stored_bytes", "Stored size of the compressed values"),
            ("saved_bytes", "Additional memory that the node would use without compression"),
            ("allowance_bytes", "Memory by which compressed data may temporarily exceed maxmemory"),
        )
    },
    "value_compression": ("pycluster_value_compression_enabled", "gauge", "Whether value-compression is on"),
}
_LIMIT_SETTINGS = ("io-threads", "maxclients", "maxmemory", "repl-backlog-size")
_IDENTITY_FIELDS = (
    "role",
    "redis_version",
    "redis_build_id",
    "redis_mode",
    "os",
    "maxmemory_policy",
    "tcp_port",
    "run_id",
    "process_id",
    "master_replid",
    "valkey_version",
)


def add_node_metrics(node: Series, stats: NodeInfo) -> list[str]:
    """Add all metrics of a node to its series.

    Returns:
        The parse errors. A malformed field drops the rest of its group of samples, but no other group.
    """
    info_groups = (_add_info_fields, _add_identity, _add_replication, _add_databases)
    problems = []
    for add in (
        *info_groups,
        _add_commands,
        _add_errors,
        _add_slowlog_and_latency,
        _add_limits,
        _add_cluster,
        _add_search,
    ):
        try:
            add(node, stats)
        except PARSE_ERRORS as exc:
            problems.append(repr(exc))
    return problems


def _add_cluster(node: Series, stats: NodeInfo) -> None:
    for field, value in stats.cluster.items():
        name = {
            "cluster_stats_messages_sent": "cluster_messages_sent_total",
            "cluster_stats_messages_received": "cluster_messages_received_total",
        }.get(field, field)
        node.gauge(f"redis_{name}", f"The CLUSTER INFO field {field}", _STATUS_VALUES.get(value, value))


def _add_search(node: Series, stats: NodeInfo) -> None:
    if stats.number("search_number_of_indexes"):
        name, count = "pycluster_search_backfill", stats.number("search_indexes_backfilling")
        percent = min((each.percent for each in parse_backfills(stats.info)), default=0 if count else 100)
        node.gauge(f"{name}s", "Number of search indexes that are being built", count)
        node.gauge(f"{name}_ratio", "Progress of the slowest search index, or 1", percent / 100)


@lru_cache(maxsize=1_000)
def _line_prefixes(node: str) -> dict[str, tuple[tuple[str, str, str], str]]:
    """Map each INFO field to its metric and to the part of this node's sample line that precedes the
    value.
    """
    return {field: (metric, f"{metric[0]}{{{node}}} ") for field, metric in _METRIC_BY_INFO_FIELD.items()}


def _add_info_fields(node: Series, stats: NodeInfo) -> None:
    """Add the INFO fields that map directly to one sample each."""
    info, known = stats.info, _line_prefixes(node.labels)
    for field, value in info.items():
        if field in known:
            metric, prefix = known[field]
            value = _STATUS_VALUES.get(value, value)
            if is_number(value):
                node.page.metric_lines(*metric).append(prefix + value)
        elif field.startswith("cluster_"):
            node.gauge(f"redis_{field}", f"The INFO field {field}", _STATUS_VALUES.get(value, value))
    node.gauge(
        "redis_latest_fork_seconds", "Duration of the last fork", stats.number("latest_fork_usec") / 1e6
    )
    started_s = clock.unix_ms() // 1_000 - stats.number("uptime_in_seconds")
    node.gauge("redis_start_time_seconds", "Unix time at which the process started", started_s)
    for field in ("hz", "configured_hz"):
        node.gauge(f"redis_{field}", f"The INFO field {field}", stats.number(field))
    name = "redis_active_time_main_thread_seconds_total"
    node.counter(
        name, "Total time that the event loop was busy", stats.number("eventloop_duration_sum") / 1e6
    )


def _add_identity(node: Series, stats: NodeInfo) -> None:
    info = stats.info
    identity = node.with_labels(**{name: info[name] for name in _IDENTITY_FIELDS if name in info})
    identity.gauge("redis_instance_info", "Version, role and identity of the node", 1)
    if stats.role == "replica":
        replica = _with_primary(node, info).with_labels(read_only=info.get("slave_read_only", ""))
        replica.gauge("redis_slave_info", "The primary that the replica replicates from", 1)


def _with_primary(node: Series, info: Mapping[str, str]) -> Series:
    return node.with_labels(master_host=info.get("master_host", ""), master_port=info.get("master_port", ""))


def _add_replication(node: Series, stats: NodeInfo) -> None:
    info = stats.info
    if stats.role == "replica":
        link, is_up = _with_primary(node, info), int(stats.link == "up")
        link.gauge("redis_master_link_up", "Whether the replica is connected to its primary", is_up)
        for field in ("master_last_io_seconds_ago", "master_sync_in_progress", "slave_repl_offset"):
            link.gauge(f"redis_{field}", f"The INFO field {field}", info.get(field, ""))
    for number in range(min(int(info.get("connected_slaves", "0")), REPLICAS_MAX)):
        replica = parse_pairs(info.get(f"slave{number}", ""))
        if "offset" not in replica:
            continue
        offset, name = int(replica["offset"]), "redis_connected_slave"
        link = node.with_labels(
            slave_ip=replica["ip"], slave_port=replica["port"], slave_state=replica["state"]
        )
        link.gauge(f"{name}_offset_bytes", "Replication offset of the replica", offset)
        link.gauge(f"{name}_lag_seconds", "Time since the replica's last acknowledgement", replica["lag"])
        lag_s = parse_pairs(info.get(f"slave{number}_behind", "")).get("seconds", "0")
        lag, name = node.with_labels(replica=f"{replica['ip']}:{replica['port']}"), "pycluster_replica_lag"
        lag.gauge(f"{name}_bytes", "Replication lag of the replica in bytes", max(stats.offset - offset, 0))
        lag.gauge(f"{name}_seconds", "How long the replica has been behind its primary", lag_s)


def _add_databases(node: Series, stats: NodeInfo) -> None:
    fields = [field for field in stats.info if field.startswith("db") and field[2:].isdecimal()] or ["db0"]
    for field in heapq.nsmallest(DATABASES_MAX, fields, key=lambda field: int(field[2:])):
        counts, database = parse_pairs(stats.info.get(field, "")), node.with_labels(db=field)
        database.gauge("redis_db_keys", "Number of keys in the database", counts.get("keys", "0"))
        expiring = counts.get("expires", "0")
        database.gauge("redis_db_keys_expiring", "Number of keys with an expiry in the database", expiring)
        ttl_s = int(counts.get("avg_ttl", "0")) / 1_000
        database.gauge("redis_db_avg_ttl_seconds", "Average TTL of the keys with an expiry", ttl_s)
        volatile = counts.get("keys_with_volatile_items", "")
        database.gauge("redis_db_keys_with_expiring_items", "Number of keys with expiring fields", volatile)


def _add_commands(node: Series, stats: NodeInfo) -> None:
    info = stats.info
    command_stats = {
        field.removeprefix("cmdstat_"): info[field] for field in info if field.startswith("cmdstat_")
    }
    if len(command_stats) > COMMANDS_MAX:
        most_called = heapq.nlargest(
            COMMANDS_MAX,
            command_stats,
            key=lambda command: int(parse_pairs(command_stats[command])["calls"]),
        )
        command_stats = {command: command_stats[command] for command in most_called}
    metrics = [node.page.metric_lines(*each) for each in _COMMAND_METRICS]
    for command, counts in command_stats.items():
        percentiles = info.get(f"latency_percentiles_usec_{command}", "")
        labels = f'{node.labels},cmd="{escape(command)}"'
        for lines, text in zip(
            metrics,
            _render_command_metrics(labels, counts, percentiles, stats.histograms.get(command)),
            strict=True,
        ):
            if text:
                lines.append(text)


_COMMAND_METRICS = (
    ("redis_commands_total", "counter", "Number of calls per command"),
    ("redis_commands_duration_seconds_total", "counter", "Total execution time per command"),
    ("redis_commands_rejected_calls_total", "counter", "Calls rejected before execution, per command"),
    ("redis_commands_failed_calls_total", "counter", "Calls that failed during execution, per command"),
    ("redis_commands_latencies_usec", "histogram", "Latency histogram per command"),
    ("redis_latency_percentiles_usec", "summary", "Latency percentiles per command since startup"),
)


@cache_latest
def _render_command_metrics(
    labels: str, stats: str, percentiles: str, histogram: Histogram | None
) -> tuple[str, ...]:
    """Render a command's lines for each per-command metric. Cached, as most commands are idle between
    scrapes.
    """
    counts = parse_pairs(stats)
    calls, usec = int(counts["calls"]), int(counts["usec"])
    values = (calls, usec / 1e6, int(counts["rejected_calls"]), int(counts["failed_calls"]))
    lines = [
        f"{name}{{{labels}}} {value}" for (name, *_), value in zip(_COMMAND_METRICS, values, strict=False)
    ]
    summary, name = [], "redis_latency_percentiles_usec"
    if percentiles:
        for each, value in parse_pairs(percentiles).items():
            if is_number(each[1:]) and is_number(value):
                summary.append(f'{name}{{{labels},quantile="{each[1:]}"}} {value}')
        summary += [f"{name}_sum{{{labels}}} {usec}", f"{name}_count{{{labels}}} {calls}"]
    buckets = _render_histogram(histogram, usec, labels) if histogram else ""
    return (*lines, buckets, "\n".join(summary))


def _render_histogram(histogram: Histogram, usec: int, labels: str) -> str:
    counts, cumulative = dict(histogram.buckets), 0
    bounds = (*BUCKET_BOUNDS_US, *(bound for bound in counts if bound > BUCKET_BOUNDS_US[-1]))
    values = [cumulative := counts.get(bound, cumulative) for bound in bounds]
    return _histogram_template(labels, bounds) % (*values, histogram.calls, usec, histogram.calls)


@cache_latest
def _histogram_template(labels: str, bounds: tuple[int, ...]) -> str:
    """Return a template for a command's histogram, with `%s` for each value."""
    name, labels = "redis_commands_latencies_usec", labels.replace("%", "%%")
    buckets = [f'{name}_bucket{{{labels},le="{bound}"}} %s' for bound in (*bounds, "+Inf")]
    return "\n".join([*buckets, f"{name}_sum{{{labels}}} %s", f"{name}_count{{{labels}}} %s"])


def _add_errors(node: Series, stats: NodeInfo) -> None:
    counts = {
        field.removeprefix("errorstat_"): int(parse_pairs(value)["count"])
        for field, value in stats.info.items()
        if field.startswith("errorstat_")
    }
    for error in heapq.nlargest(ERRORS_MAX, counts, key=counts.__getitem__):
        node.with_labels(err=error).counter(
            "redis_errors_total", "Error replies by error prefix", counts[error]
        )


def _add_slowlog_and_latency(node: Series, stats: NodeInfo) -> None:
    number, usec = stats.last_slow
    node.gauge("redis_slowlog_last_id", "Id of the newest slow log entry", number)
    name = "redis_last_slow_execution_duration_seconds"
    node.gauge(name, "Duration of the newest slow log entry", usec / 1e6)
    for kind, length in stats.log_lengths.items():
        name = f"redis_commandlog_{kind.replace('-', '_')}_length"
        node.gauge(name, f"Number of COMMANDLOG entries of type {kind}", length)
        if kind == "slow":
            node.gauge("redis_slowlog_length", "Number of slow log entries", length)
    for spike in stats.spikes:
        event, name = node.with_labels(event_name=spike.event), "redis_latency_spike"
        event.gauge(f"{name}_last", "Unix time of the event's last latency spike", spike.unix_s)
        event.gauge(
            f"{name}_duration_seconds", "Duration of the event's last latency spike", spike.ms / 1_000
        )


def _add_limits(node: Series, stats: NodeInfo) -> None:
    if stats.smallest_node:
        limit = node.with_labels(smallest_node=stats.smallest_node)
        description = "The limit of a shard with unequal limits, which is the maxmemory of its smallest node"
        limit.gauge("pycluster_shard_max_bytes", description, stats.number("maxmemory"))
    for setting, value in stats.limits.items():
        name = setting.replace("-", "_")
        if setting in _LIMIT_SETTINGS:
            node.gauge(f"redis_config_{name}", f"Value of the {setting} setting", value)
        elif setting.startswith("commandlog-"):
            node.gauge(f"redis_{name}", f"Value of the {setting} setting", value)
    tokens = stats.limits.get("client-output-buffer-limit", "").split()
    name = "redis_config_client_output_buffer_limit"
    for kind, hard_bytes, soft_bytes, seconds in zip(*(tokens[index::4] for index in range(4)), strict=False):
        hard, soft = (node.with_labels(**{"class": kind, "limit": limit}) for limit in ("hard", "soft"))
        for limit, value in ((hard, hard_bytes), (soft, soft_bytes)):
            limit.gauge(f"{name}_bytes", "Client output buffer limit per client class", value)
        soft.gauge(
            f"{name}_overcome_seconds", "How long the soft output buffer limit may be exceeded", seconds
        )
