"""Renders the published results: the complete report, and the tables and charts of the summary."""

import tomllib
from collections.abc import Iterator, Mapping, Sequence

import attrs

from pycluster.bench.chart import draw_chart
from pycluster.bench.definitions.exchanges import EXCHANGE_BENCHMARKS
from pycluster.bench.definitions.kinds.metrics import FLOOR_SERVER
from pycluster.bench.definitions.kinds.ports import PORT_KINDS, PROXY_PORT_KINDS, port_metric_name
from pycluster.bench.errors import BenchError
from pycluster.bench.intervals import Estimate
from pycluster.bench.published_runs import Published, PublishedMetric, PublishedRun
from pycluster.bench.results import format_estimate, format_number, markdown_table

PAGE, RESULTS = "docs/benchmarks.md", "bench/results.md"
VALKEY = "valkey"
SPREAD_MAX = 2
"""The ports table omits a row if a ratio's upper bound exceeds this multiple of its lower bound."""


@attrs.frozen
class Summary:
    """A table of the summary page, with a chart if it has a title.

    Attributes:
        rows: The label of each row, by benchmark. ``NAME: METRIC`` selects a metric other than the first.
    """

    chart_title: str | None
    rows: Mapping[str, str]


PORTS, EXCHANGES, CPU, FLOOR = "ports", "exchanges", "cpu-per-operation", "floor-server"
FLOOR_ROWS = {"get-100-p1": "without a pipeline", "get-100-p16": "with a pipeline of 16"}
PORTS_ROWS = {
    "ports-redis-py: time": "Time of a redis-py GET",
    "ports-lpush: time": "Time of a redis-py LPUSH",
    "ports-get-one: cpu per op": "CPU per GET, one client",
    "ports-get-50: cpu per op": "CPU per GET, 50 clients",
    "ports-connect: cpu per op": "CPU to connect, GET and close",
    "ports-set-p16: throughput": "SET throughput, pipeline of 16",
    "ports-set-500k: throughput": "SET throughput, 500 kB values",
    "ports-open-10k: p50": "Median latency at 10,000 op/s",
    "ports-open-10k: p99": "p99 latency at 10,000 op/s",
    "ports-open-20k: p50": "Median latency at 20,000 op/s",
    "ports-open-20k: p99": "p99 latency at 20,000 op/s",
    "ports-open-50k: p50": "Median latency at 50,000 op/s",
    "ports-open-50k: p99": "p99 latency at 50,000 op/s",
    "ports-latency: throughput": "Achieved rate at 100,000 op/s",
    "ports-latency: p50": "Median latency at 100,000 op/s",
    "ports-latency: p99": "p99 latency at 100,000 op/s",
    "ports-memory: data per GB": "Data per GB of RAM",
}
"""The label of each metric that is measured at every kind of port, by ``NAME: METRIC``."""
EXCHANGE_ROWS = {f"{each.name}: cpu per op": each.title for each in EXCHANGE_BENCHMARKS}
# Keyed by the name of the generated block, which is also the name of the chart's file.
SUMMARIES = {
    CPU: Summary(
        "Server CPU time per operation",
        {
            "get-100-p1": "GET, no pipeline",
            "get-100-p1-c500": "GET, no pipeline, 500 clients",
            "set-100-p1": "SET, no pipeline",
            "get-100-p16": "GET, pipeline of 16",
            "set-100-p16": "SET, pipeline of 16",
            "hset-p16": "HSET, pipeline of 16",
            "zadd-p16": "ZADD, pipeline of 16",
            "evalsha-p16": "Lua script, pipeline of 16",
            "evicting-s3fifo": "SET with eviction, pipeline of 16",
        },
    ),
    "memory-overhead": Summary(
        "Memory overhead beyond the payload",
        {
            "memory-16-8": "16 B key, 8 B value",
            "memory-32-100-expiry": "32 B key, 100 B value, expiry",
            "memory-50-1k": "50 B key, 1 KiB value",
            "memory-hash": "Hash of 10 fields",
            "memory-sorted-set": "Member of a large sorted set",
            "memory-set": "Member of a large set",
            "memory-list": "Item of a large list",
        },
    ),
    "pauses": Summary(
        "Longest wait of a client",
        {
            "failover-kill": "Primary crashes",
            "failover-stop": "Primary hangs, node timeout 1 s",
            "failover-handover": "Planned switchover",
            "slot-move": "5,000 slots migrate",
            "save-load: longest stall": "Snapshot of 2 GB",
            "expiry-storm": "1,000,000 keys expire at once",
        },
    ),
    "costs": Summary(
        None,
        {
            "ports-idle: CPU": "CPU of the idle cluster, in percent of a core",
            "ports-idle: PSS": "Memory (PSS) of the idle cluster",
            "idle: RSS": "Memory (RSS) of an idle server",
            "server-start": "Time from start to the first reply",
            "set-always: cpu per op": "CPU per SET with `appendfsync always`",
            "tracking": "GET throughput with client tracking",
        },
    ),
}


def render(published: Published, sections: str, page: str) -> dict[str, str]:
    """Return the generated files by path.

    Args:
        published: The server results.
        sections: The TOML source of the complete report.
        page: The summary page, whose generated blocks are replaced.
    """
    files = {RESULTS: _report(published, sections)}
    # A metric records the value of the first peer only.
    valkey_runs = [run for run in published.runs if run.peers and run.peers[0].startswith(VALKEY)]
    page = replace_block(PAGE, page, PORTS, _ports_table(valkey_runs, PORTS_ROWS, PORT_KINDS))
    page = replace_block(PAGE, page, EXCHANGES, _ports_table(valkey_runs, EXCHANGE_ROWS, PROXY_PORT_KINDS))
    page = replace_block(PAGE, page, FLOOR, _floor_sentence(published.runs))
    for name, summary in SUMMARIES.items():
        found = list(_select((published.headline,) if name == CPU else published.runs, summary.rows))
        table = _cpu_table(published.headline, found) if name == CPU else _summary_table(found)
        page = replace_block(PAGE, page, name, table)
        if summary.chart_title:
            bars = {label: ratio for label, _, metric in found if (ratio := metric.ratio_to(VALKEY))}
            files[f"docs/images/{name}.svg"] = draw_chart(summary.chart_title, bars)
    return {**files, PAGE: page}


def _report(published: Published, sections: str) -> str:
    included = {"runs": "\n\n".join(map(_run_table, published.runs))}
    blocks = ["<!-- Generated by scripts/bench publish from bench/published/. Do not edit. -->"]
    for block in tomllib.loads(sections)["block"]:
        blocks.append(included[block["include"]] if "include" in block else block["text"].strip())
    return "\n\n".join(blocks) + "\n"


def _run_table(run: PublishedRun) -> str:
    metrics = [metric for row in run.rows for metric in row.metrics]
    peers = [peer for peer in run.peers if any(peer in metric.ratios for metric in metrics)]
    lines = []
    for row in run.rows:
        name, workload, rounds = f"`{row.name}`", row.workload, str(row.rounds or "")
        for metric in row.metrics:
            ratios = (format_estimate(metric.ratios.get(peer), is_ratio=True) for peer in peers)
            value = format_estimate(metric.value)
            lines.append([name, workload, f"{metric.name} ({metric.unit})", value, *ratios, rounds])
            name = workload = rounds = ""
    headings = [
        "Benchmark",
        "Workload",
        "Metric",
        run.subject,
        *(f"Ratio to {peer}" for peer in peers),
        "Rounds",
    ]
    return f"{run.caption}\n\n{markdown_table(headings, lines, text_columns=3)}"


_Selected = tuple[str, PublishedRun, PublishedMetric]


def _select(runs: Sequence[PublishedRun], rows: Mapping[str, str]) -> Iterator[_Selected]:
    """Yield each label with the latest run that has its metric, preferring runs that include Valkey."""
    for key, label in rows.items():
        name, _, metric_name = key.partition(": ")
        candidates = [
            (label, run, metric)
            for run in runs
            for row in run.rows
            if row.name == name
            for metric in row.metrics
            if metric.name == (metric_name or row.metrics[0].name)
        ]
        if candidates:
            yield min(candidates, key=lambda each: each[2].ratio_to(VALKEY) is None)


def _cpu_table(run: PublishedRun, found: Sequence[_Selected]) -> str:
    peers = [peer for peer in run.peers if peer.startswith((VALKEY, "redis"))]
    lines = [
        [label, _value(metric), *(_median(metric.ratios.get(peer)) for peer in peers)]
        for label, _, metric in found
    ]
    headings = ["Workload", run.subject, *(f"Ratio to {peer}" for peer in peers)]
    return f"{markdown_table(headings, lines, text_columns=1)}\n\n{run.caption}"


def _summary_table(found: Sequence[_Selected]) -> str:
    lines = [[label, _value(metric), _median(metric.ratio_to(VALKEY))] for label, _, metric in found]
    return _captioned_table(["Case", "pycluster", "Ratio to Valkey"], lines, found)


def _ports_table(runs: Sequence[PublishedRun], rows: Mapping[str, str], ports: Sequence[str]) -> str:
    """Render Valkey's value and the ratio at each kind of port, and list the rows that are too noisy."""
    lines, used, omitted = list[list[str]](), list[_Selected](), list[str]()
    for key, label in rows.items():
        found = list(_select(runs, {port_metric_name(key, port): port for port in ports}))
        ratios = {port: ratio for port, _, metric in found if (ratio := metric.ratio_to(VALKEY))}
        if any(ratio.high > SPREAD_MAX * ratio.low for ratio in ratios.values()):
            omitted.append(label)
        elif ratios:
            cells = (format_estimate(ratios.get(port), is_ratio=True) for port in ports)
            lines.append([label, _peer_value(found[0][2]), *cells])
            used.append(found[0])
    headings = ["Measurement", "Valkey", *(port.capitalize() for port in ports)]
    table = _captioned_table(headings, lines, used)
    if not omitted:
        return table
    return (
        f"{table}\n\nA row is omitted as noise if a ratio's upper bound is more than {SPREAD_MAX} times its "
        f"lower bound. The [complete results](../{RESULTS}#server-results) have the omitted rows: "
        f"{'; '.join(omitted)}."
    )


def _captioned_table(headings: list[str], lines: list[list[str]], sources: Sequence[_Selected]) -> str:
    """Render a table with one source per line."""
    caption = _caption({line[0]: run for line, (_, run, _) in zip(lines, sources, strict=True)})
    return f"{markdown_table(headings, lines, text_columns=1)}\n\n{caption}"


def _floor_sentence(runs: Sequence[PublishedRun]) -> str:
    found = list(_select([run for run in runs if FLOOR_SERVER in run.peers], FLOOR_ROWS))
    if not found:
        return ""
    ratios = ", and ".join(f"{_median(metric.ratio_to(FLOOR_SERVER))} {label}" for label, _, metric in found)
    caption = _caption({label: run for label, run, _ in found})
    return f"Relative to a server that does no work, the CPU time of a GET is {ratios}.\n\n{caption}"


def _caption(runs: Mapping[str, PublishedRun]) -> str:
    """Name the version, the dates and the machine of most rows, and then the rows that differ, by label."""
    groups: dict[tuple[str, str], list[str]] = {}
    for label, run in runs.items():
        groups.setdefault((run.subject, run.machine), []).append(label)
    sentences: list[str] = []
    for (subject, machine), labels in sorted(groups.items(), key=lambda group: -len(group[1])):
        dates = " and ".join(sorted({runs[label].date for label in labels}))
        if sentences:
            sentences.append(f"Except for *{'*, *'.join(labels)}*: {subject}, {dates}, {machine}.")
        else:
            sentences.append(f"{subject}. Measured on {dates}: {machine}.")
    return " ".join(sentences)


def _value(metric: PublishedMetric) -> str:
    return f"{format_number(metric.value.median)} {metric.unit}"


def _peer_value(metric: PublishedMetric) -> str:
    return f"{format_number(metric.peer_value)} {metric.unit}"


def _median(ratio: Estimate | None) -> str:
    return f"{ratio.median:.2f}x" if ratio else ""


def replace_block(path: str, page: str, name: str, text: str) -> str:
    """Replace the generated block `name` in `page`, which is the text of the file at `path`."""
    begin, end = f"<!-- generated: {name} -->", f"<!-- end: {name} -->"
    before, _, rest = page.partition(begin)
    _, found, after = rest.partition(end)
    if not found:
        raise BenchError(f"{path} needs the markers {begin} and {end}")
    return f"{before}{begin}\n\n{text}\n\n{end}{after}"
