"""What one node counts and measures, as it says it; no I/O."""

import re
from collections.abc import Mapping, Sequence
from typing import Self

import attrs

from pycluster.runtime.info import info_fields
from pycluster.supervisor.links.probe import fields_of
from pycluster.supervisor.report.node_replies import ProbeError, pack_words

LIMITS = (
    "maxclients",
    "maxmemory",
    "repl-backlog-size",
    "io-threads",
    "client-output-buffer-limit",
    "commandlog-*",
)
"""The settings that are limits of what is measured."""
LOGS = ("slow", "large-request", "large-reply")
"""What COMMANDLOG keeps."""
_DATABASE = re.compile(r"db[0-9]+")
_KEYS = re.compile(r"keys=([0-9]{1,20})(?:,|$)")


@attrs.frozen
class Histogram:
    """How long the calls of a command took.

    ``buckets`` are pairs: microseconds, and how many calls took no longer, ascending. Those that would add
    nothing to the one before are left out.
    """

    calls: int
    buckets: tuple[tuple[int, int], ...]


@attrs.frozen
class Spike:
    """When an event last took long (LATENCY LATEST), and how long."""

    event: str
    unix_s: int
    ms: int


@attrs.frozen(kw_only=True)
class NodeFigures:
    """One look at a node. ``info`` and ``cluster`` are the fields of INFO and CLUSTER INFO."""

    info: Mapping[str, str]
    cluster: Mapping[str, str]
    histograms: Mapping[str, Histogram]
    spikes: Sequence[Spike] = ()
    limits: Mapping[str, str] = attrs.field(factory=dict)
    log_lengths: Mapping[str, int] = attrs.field(factory=dict)
    last_slow: tuple[int, int] = (0, 0)
    """Of the newest call in the slow log: its number there, and microseconds."""

    def number(self, field: str) -> float:
        """A field of INFO that is a counter or a size; 0 if it is missing, malformed or out of range."""
        try:
            value = float(self.info.get(field, "0"))
        except ValueError:
            return 0.0
        return value if 0 <= value < 2**64 else 0.0

    @property
    def keys_count(self) -> int:
        """The number of keys in all databases; a malformed field counts as 0."""
        databases = (value for name, value in self.info.items() if _DATABASE.fullmatch(name))
        return sum(int(found[1]) for value in databases if (found := _KEYS.match(value)))


@attrs.frozen
class FiguresQuestion:
    """What a node is asked in one go; behind a plain port it knows nothing of clusters."""

    request: bytes
    replies_count: int
    is_plain: bool
    text_errors: str = "replace"

    @classmethod
    def brief(cls, *, is_plain: bool) -> Self:
        """For a look at how it gets on."""
        return cls._of([("INFO", "all"), ("LATENCY", "HISTOGRAM")], is_plain)

    @classmethod
    def full(cls, *, is_plain: bool) -> Self:
        """For all that there is."""
        logs = [("COMMANDLOG", "LEN", kind) for kind in LOGS]
        more = [("LATENCY", "LATEST"), ("CONFIG", "GET", *LIMITS), ("SLOWLOG", "GET", "1"), *logs]
        return cls._of([("INFO", "all"), ("LATENCY", "HISTOGRAM"), *more], is_plain)

    @classmethod
    def _of(cls, commands: Sequence[tuple[str, ...]], is_plain: bool) -> Self:
        words = list(commands) if is_plain else [*commands, ("CLUSTER", "INFO")]
        return cls(b"".join(map(pack_words, words)), len(words), is_plain)

    def read(self, replies: Sequence[object]) -> NodeFigures:
        """What the replies say; raises ProbeError if INFO is refused, as while files are loaded too early."""
        info, histograms, *rest = replies
        if not isinstance(info, str):
            raise ProbeError(str(info))
        cluster = "" if self.is_plain else str(rest.pop())
        figures = NodeFigures(
            info=info_fields(info), cluster=info_fields(cluster), histograms=_histograms(histograms)
        )
        if not rest:
            return figures
        spikes, limits, slow, *lengths = rest
        return attrs.evolve(
            figures,
            spikes=[Spike(*each[:3]) for each in spikes] if isinstance(spikes, list) else (),
            limits={name: str(value) for name, value in fields_of(limits).items()},
            log_lengths={
                kind: length for kind, length in zip(LOGS, lengths, strict=True) if isinstance(length, int)
            },
            last_slow=(slow[0][0], slow[0][2]) if isinstance(slow, list) and slow else (0, 0),
        )


def _histograms(reply: object) -> dict[str, Histogram]:
    found: dict[str, Histogram] = {}
    for command, said in fields_of(reply).items():
        fields = fields_of(said)
        calls, pairs = fields.get("calls"), fields.get("histogram_usec")
        if isinstance(calls, int) and isinstance(pairs, list):
            found[command] = Histogram(calls, tuple(zip(pairs[::2], pairs[1::2], strict=True)))
    return found
