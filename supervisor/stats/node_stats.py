"""The statistics of one node, and the query that fetches them. No I/O."""

import re
from collections.abc import Mapping, Sequence
from typing import Self

import attrs

from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.supervisor.connections.probe import reply_to_dict
from pycluster.supervisor.report.node_replies import ProbeError, pack_command

LIMIT_SETTINGS = (
    "maxclients",
    "maxmemory",
    "repl-backlog-size",
    "io-threads",
    "client-output-buffer-limit",
    "commandlog-*",
)
"""The settings that define limits for the measured values."""
COMMANDLOG_TYPES = ("slow", "large-request", "large-reply")
"""The log types of COMMANDLOG."""
_DB_FIELD_PATTERN = re.compile(r"db[0-9]+")
_KEY_COUNT_PATTERN = re.compile(r"keys=([0-9]{1,20})(?:,|$)")


@attrs.frozen
class Histogram:
    """The latency histogram of one command.

    `buckets` holds ascending pairs of an upper bound in microseconds and the cumulative call count. Empty
    buckets are omitted.
    """

    calls: int
    buckets: tuple[tuple[int, int], ...]


@attrs.frozen
class LatencySpike:
    """The time and duration of an event's latest latency spike, from LATENCY LATEST."""

    event: str
    unix_s: int
    ms: int


@attrs.frozen(kw_only=True)
class NodeStats:
    """One sample of a node's statistics. `info` and `cluster` hold the fields of INFO and CLUSTER INFO."""

    info: Mapping[str, str]
    cluster: Mapping[str, str]
    histograms: Mapping[str, Histogram]
    spikes: Sequence[LatencySpike] = ()
    limits: Mapping[str, str] = attrs.field(factory=dict)
    log_lengths: Mapping[str, int] = attrs.field(factory=dict)
    last_slow: tuple[int, int] = (0, 0)
    """The id and the duration in microseconds of the newest slow log entry."""

    def numeric_field(self, field: str) -> float:
        """Return a numeric INFO field, or 0 if it is missing, malformed or out of range."""
        try:
            value = float(self.info.get(field, "0"))
        except ValueError:
            return 0.0
        return value if 0 <= value < 2**64 else 0.0

    @property
    def keys_count(self) -> int:
        """The number of keys in all databases; a malformed field counts as 0."""
        databases = (value for name, value in self.info.items() if _DB_FIELD_PATTERN.fullmatch(name))
        return sum(int(found[1]) for value in databases if (found := _KEY_COUNT_PATTERN.match(value)))


@attrs.frozen
class StatsQuery:
    """The pipeline that fetches a node's statistics. It omits CLUSTER INFO for nodes behind a plain port."""

    request: bytes
    reply_count: int
    is_plain: bool
    decode_errors: str = "replace"

    @classmethod
    def brief(cls, *, is_plain: bool) -> Self:
        """Build a query for INFO and the latency histograms only."""
        return cls._from_commands([("INFO", "all"), ("LATENCY", "HISTOGRAM")], is_plain)

    @classmethod
    def full(cls, *, is_plain: bool) -> Self:
        """Build a query that also fetches latency spikes, limits and command logs."""
        logs = [("COMMANDLOG", "LEN", kind) for kind in COMMANDLOG_TYPES]
        more = [("LATENCY", "LATEST"), ("CONFIG", "GET", *LIMIT_SETTINGS), ("SLOWLOG", "GET", "1"), *logs]
        return cls._from_commands([("INFO", "all"), ("LATENCY", "HISTOGRAM"), *more], is_plain)

    @classmethod
    def _from_commands(cls, commands: Sequence[tuple[str, ...]], is_plain: bool) -> Self:
        pipeline = list(commands) if is_plain else [*commands, ("CLUSTER", "INFO")]
        return cls(b"".join(map(pack_command, pipeline)), len(pipeline), is_plain)

    def parse(self, replies: Sequence[object]) -> NodeStats:
        """Parse the replies. Raise `ProbeError` if INFO failed, which can happen early in startup."""
        info, histograms, *rest = replies
        if not isinstance(info, str):
            raise ProbeError(str(info))
        cluster = "" if self.is_plain else str(rest.pop())
        stats = NodeStats(
            info=parse_info_fields(info),
            cluster=parse_info_fields(cluster),
            histograms=_parse_histograms(histograms),
        )
        if not rest:
            return stats
        spikes, limits, slow, *lengths = rest
        return attrs.evolve(
            stats,
            spikes=[LatencySpike(*each[:3]) for each in spikes] if isinstance(spikes, list) else (),
            limits={name: str(value) for name, value in reply_to_dict(limits).items()},
            log_lengths={
                kind: length
                for kind, length in zip(COMMANDLOG_TYPES, lengths, strict=True)
                if isinstance(length, int)
            },
            last_slow=(slow[0][0], slow[0][2]) if isinstance(slow, list) and slow else (0, 0),
        )


def _parse_histograms(reply: object) -> dict[str, Histogram]:
    found: dict[str, Histogram] = {}
    for command, entry in reply_to_dict(reply).items():
        fields = reply_to_dict(entry)
        calls, pairs = fields.get("calls"), fields.get("histogram_usec")
        if isinstance(calls, int) and isinstance(pairs, list):
            found[command] = Histogram(calls, tuple(zip(pairs[::2], pairs[1::2], strict=True)))
    return found
