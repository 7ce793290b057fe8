"""Exports a node's stats with the metric names and labels of redis_exporter."""

import heapq
from collections.abc import Mapping
from functools import lru_cache, partial

from pycluster.runtime import clock
from pycluster.runtime.parsing.info import PARSE_ERRORS
from pycluster.supervisor.metrics.exporter_names import COUNTERS, GAUGES
from pycluster.supervisor.metrics.exposition import MetricsPage, escape, format_labels, is_number
from pycluster.supervisor.stats.node_stats import Histogram, NodeStats

COMMANDS_MAX = 150
"""Limit on the commands exported per node; the most frequently called ones are kept."""
ERRORS_MAX = 50
DATABASES_MAX = 100
REPLICAS_MAX = 100

BUCKET_BOUNDS_US = tuple(((1 << bits) + (1 << (bits - 7)) - 1) // 1_000 for bits in range(10, 31))
"""The bucket bounds of LATENCY HISTOGRAM, up to one second. The command omits empty buckets, but Prometheus
queries need a stable set.
"""

_STATUS_VALUES = {"ok": "1", "true": "1", "err": "0", "fail": "0", "false": "0"}
_METRIC_BY_INFO_FIELD = {
    **{field: (f"redis_{name}", "gauge", f"The INFO field {field}") for field, name in GAUGES.items()},
    **{field: (f"redis_{name}", "counter", f"The INFO field {field}") for field, name in COUNTERS.items()},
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


def add_node_metrics(page: MetricsPage, stats: NodeStats, instance: str) -> list[str]:
    """Add all metrics of a node, labelled with `instance`.

    Returns:
        The parse errors. A malformed field drops the rest of its group of samples, but no other group.
    """
    node = format_labels(instance=instance)
    groups = (
        partial(_add_info_fields, page, stats.info),
        partial(_add_identity, page, stats.info),
        partial(_add_replication, page, stats.info),
        partial(_add_databases, page, stats.info),
        partial(_add_commands, page, stats),
        partial(_add_errors, page, stats.info),
        partial(_add_slowlog_and_latency, page, stats),
        partial(_add_limits, page, stats.limits),
        partial(_add_cluster, page, stats),
    )
    problems = []
    for add in groups:
        try:
            add(node)
        except PARSE_ERRORS as exc:
            problems.append(repr(exc))
    return problems


def _add_cluster(page: MetricsPage, stats: NodeStats, node: str) -> None:
    for field, value in stats.cluster.items():
        name = {
            "cluster_stats_messages_sent": "cluster_messages_sent_total",
            "cluster_stats_messages_received": "cluster_messages_received_total",
        }.get(field, field)
        page.add(
            f"redis_{name}",
            "gauge",
            f"The CLUSTER INFO field {field}",
            _STATUS_VALUES.get(value, value),
            node,
        )


@lru_cache(maxsize=1_000)
def _line_prefixes(node: str) -> dict[str, tuple[tuple[str, str, str], str]]:
    """Map each INFO field to its metric and to the part of this node's sample line that precedes the
    value.
    """
    return {field: (metric, f"{metric[0]}{{{node}}} ") for field, metric in _METRIC_BY_INFO_FIELD.items()}


def _add_info_fields(page: MetricsPage, info: Mapping[str, str], node: str) -> None:
    """Add the INFO fields that map directly to one sample each."""
    known = _line_prefixes(node)
    for field, value in info.items():
        if field in known:
            metric, prefix = known[field]
            value = _STATUS_VALUES.get(value, value)
            if is_number(value):
                page.metric_lines(*metric).append(prefix + value)
        elif field.startswith("cluster_"):
            page.add(
                f"redis_{field}", "gauge", f"The INFO field {field}", _STATUS_VALUES.get(value, value), node
            )
    fork_s = float(info.get("latest_fork_usec", "0")) / 1e6
    page.add("redis_latest_fork_seconds", "gauge", "Duration of the last fork", fork_s, node)
    uptime_s = int(info.get("uptime_in_seconds", "0"))
    started_s = clock.unix_ms() // 1_000 - uptime_s
    page.add("redis_start_time_seconds", "gauge", "Unix time at which the process started", started_s, node)
    for field in ("hz", "configured_hz"):
        page.add(f"redis_{field}", "gauge", f"The INFO field {field}", info.get(field, "0"), node)
    active_s = int(info.get("eventloop_duration_sum", "0")) / 1e6
    name = "redis_active_time_main_thread_seconds_total"
    page.add(name, "counter", "Total time that the event loop was busy", active_s, node)


def _add_identity(page: MetricsPage, info: Mapping[str, str], node: str) -> None:
    labels = format_labels(**{name: info[name] for name in _IDENTITY_FIELDS if name in info})
    page.add("redis_instance_info", "gauge", "Version, role and identity of the node", 1, f"{node},{labels}")
    if info.get("role") == "slave":
        sample_labels = format_labels(
            master_host=info.get("master_host", ""),
            master_port=info.get("master_port", ""),
            read_only=info.get("slave_read_only", ""),
        )
        page.add(
            "redis_slave_info",
            "gauge",
            "The primary that the replica replicates from",
            1,
            f"{node},{sample_labels}",
        )


def _add_replication(page: MetricsPage, info: Mapping[str, str], node: str) -> None:
    if "master_link_status" in info:
        primary = format_labels(master_host=info["master_host"], master_port=info["master_port"])
        is_up = int(info["master_link_status"] == "up")
        page.add(
            "redis_master_link_up",
            "gauge",
            "Whether the replica is connected to its primary",
            is_up,
            f"{node},{primary}",
        )
        for field in ("master_last_io_seconds_ago", "master_sync_in_progress", "slave_repl_offset"):
            if field in info:
                page.add(
                    f"redis_{field}", "gauge", f"The INFO field {field}", info[field], f"{node},{primary}"
                )
    sent = int(info.get("master_repl_offset", "0"))
    for number in range(min(int(info.get("connected_slaves", "0")), REPLICAS_MAX)):
        replica = _parse_pairs(info.get(f"slave{number}", ""))
        if "offset" not in replica:
            continue
        offset = int(replica["offset"])
        labels = format_labels(
            slave_ip=replica["ip"], slave_port=replica["port"], slave_state=replica["state"]
        )
        name, sample_labels = "redis_connected_slave", f"{node},{labels}"
        page.add(f"{name}_offset_bytes", "gauge", "Replication offset of the replica", offset, sample_labels)
        page.add(
            f"{name}_lag_seconds",
            "gauge",
            "Time since the replica's last acknowledgement",
            replica["lag"],
            sample_labels,
        )
        behind = _parse_pairs(info.get(f"slave{number}_behind", ""))
        replica_label = format_labels(replica=f"{replica['ip']}:{replica['port']}")
        name, sample_labels = "pycluster_replica_lag", f"{node},{replica_label}"
        page.add(
            f"{name}_bytes",
            "gauge",
            "Replication lag of the replica in bytes",
            max(sent - offset, 0),
            sample_labels,
        )
        help_text = "How long the replica has been behind its primary"
        page.add(f"{name}_seconds", "gauge", help_text, behind.get("seconds", "0"), sample_labels)


def _add_databases(page: MetricsPage, info: Mapping[str, str], node: str) -> None:
    fields = [field for field in info if field.startswith("db") and field[2:].isdecimal()] or ["db0"]
    for field in heapq.nsmallest(DATABASES_MAX, fields, key=lambda field: int(field[2:])):
        counts, database = _parse_pairs(info.get(field, "")), f'{node},db="{field}"'
        page.add(
            "redis_db_keys", "gauge", "Number of keys in the database", counts.get("keys", "0"), database
        )
        page.add(
            "redis_db_keys_expiring",
            "gauge",
            "Number of keys with an expiry in the database",
            counts.get("expires", "0"),
            database,
        )
        ttl_s = int(counts.get("avg_ttl", "0")) / 1_000
        page.add(
            "redis_db_avg_ttl_seconds", "gauge", "Average TTL of the keys with an expiry", ttl_s, database
        )
        if "keys_with_volatile_items" in counts:
            name, count = "redis_db_keys_with_expiring_items", counts["keys_with_volatile_items"]
            page.add(name, "gauge", "Number of keys with expiring fields", count, database)


def _add_commands(page: MetricsPage, stats: NodeStats, node: str) -> None:
    info = stats.info
    command_stats = {
        field.removeprefix("cmdstat_"): info[field] for field in info if field.startswith("cmdstat_")
    }
    if len(command_stats) > COMMANDS_MAX:
        most_called = heapq.nlargest(
            COMMANDS_MAX,
            command_stats,
            key=lambda command: int(_parse_pairs(command_stats[command])["calls"]),
        )
        command_stats = {command: command_stats[command] for command in most_called}
    metrics = [page.metric_lines(*each) for each in _COMMAND_METRICS]
    for command, counts in command_stats.items():
        percentiles = info.get(f"latency_percentiles_usec_{command}", "")
        labels = f'{node},cmd="{escape(command)}"'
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


@lru_cache(maxsize=10_000)
def _render_command_metrics(
    labels: str, stats: str, percentiles: str, histogram: Histogram | None
) -> tuple[str, ...]:
    """Render a command's lines for each per-command metric. Cached, as most commands are idle between
    scrapes.
    """
    counts = _parse_pairs(stats)
    calls, usec = int(counts["calls"]), int(counts["usec"])
    values = (calls, usec / 1e6, int(counts["rejected_calls"]), int(counts["failed_calls"]))
    lines = [
        f"{name}{{{labels}}} {value}" for (name, *_), value in zip(_COMMAND_METRICS, values, strict=False)
    ]
    summary, name = [], "redis_latency_percentiles_usec"
    if percentiles:
        for each, value in _parse_pairs(percentiles).items():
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


@lru_cache(maxsize=10_000)
def _histogram_template(labels: str, bounds: tuple[int, ...]) -> str:
    """Return a template for a command's histogram, with `%s` for each value."""
    name, labels = "redis_commands_latencies_usec", labels.replace("%", "%%")
    buckets = [f'{name}_bucket{{{labels},le="{bound}"}} %s' for bound in (*bounds, "+Inf")]
    return "\n".join([*buckets, f"{name}_sum{{{labels}}} %s", f"{name}_count{{{labels}}} %s"])


def _add_errors(page: MetricsPage, info: Mapping[str, str], node: str) -> None:
    counts = {
        field.removeprefix("errorstat_"): int(_parse_pairs(value)["count"])
        for field, value in info.items()
        if field.startswith("errorstat_")
    }
    for error in heapq.nlargest(ERRORS_MAX, counts, key=counts.__getitem__):
        labels = f'{node},err="{escape(error)}"'
        page.add("redis_errors_total", "counter", "Error replies by error prefix", counts[error], labels)


def _add_slowlog_and_latency(page: MetricsPage, stats: NodeStats, node: str) -> None:
    number, usec = stats.last_slow
    page.add("redis_slowlog_last_id", "gauge", "Id of the newest slow log entry", number, node)
    name = "redis_last_slow_execution_duration_seconds"
    page.add(name, "gauge", "Duration of the newest slow log entry", usec / 1e6, node)
    for kind, length in stats.log_lengths.items():
        name = f"redis_commandlog_{kind.replace('-', '_')}_length"
        page.add(name, "gauge", f"Number of COMMANDLOG entries of type {kind}", length, node)
        if kind == "slow":
            page.add("redis_slowlog_length", "gauge", "Number of slow log entries", length, node)
    for spike in stats.spikes:
        labels = f"{node},{format_labels(event_name=spike.event)}"
        page.add(
            "redis_latency_spike_last",
            "gauge",
            "Unix time of the event's last latency spike",
            spike.unix_s,
            labels,
        )
        name = "redis_latency_spike_duration_seconds"
        page.add(name, "gauge", "Duration of the event's last latency spike", spike.ms / 1_000, labels)


def _add_limits(page: MetricsPage, limits: Mapping[str, str], node: str) -> None:
    for setting, value in limits.items():
        name = setting.replace("-", "_")
        if setting in _LIMIT_SETTINGS:
            page.add(f"redis_config_{name}", "gauge", f"Value of the {setting} setting", value, node)
        elif setting.startswith("commandlog-"):
            page.add(f"redis_{name}", "gauge", f"Value of the {setting} setting", value, node)
    tokens = limits.get("client-output-buffer-limit", "").split()
    name = "redis_config_client_output_buffer_limit"
    for kind, hard, soft, seconds in zip(*(tokens[index::4] for index in range(4)), strict=False):
        for limit, value in (("hard", hard), ("soft", soft)):
            labels = f"{node},{format_labels(**{'class': kind, 'limit': limit})}"
            page.add(f"{name}_bytes", "gauge", "Client output buffer limit per client class", value, labels)
        labels = f"{node},{format_labels(**{'class': kind, 'limit': 'soft'})}"
        page.add(
            f"{name}_overcome_seconds",
            "gauge",
            "How long the soft output buffer limit may be exceeded",
            seconds,
            labels,
        )


def _parse_pairs(text: str) -> dict[str, str]:
    return dict(part.partition("=")[::2] for part in text.split(",")) if text else {}
