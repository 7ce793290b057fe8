"""The rules that flag a cost, and the table of results."""

from collections.abc import Sequence

import attrs

from pycluster.bench.results import format_number, markdown_table

GROWTH_MAX, PEER_RATIO_MAX = 3.0, 2.5
AOF_NOISE_BYTES = 200
"""A node also appends its own records to the AOF, such as position markers."""


@attrs.frozen(kw_only=True)
class Cost:
    """The cost of one operation. ``client_us`` is 0 unless the client is part of the product."""

    server_us: float
    client_us: float = 0.0
    aof_bytes: float = 0.0


@attrs.frozen(kw_only=True)
class Result:
    """One operation through one interface, at both sizes. ``peer`` is the peer's cost at the large size."""

    dimension: str
    operation: str
    interface: str
    sizes: tuple[int, int]
    touches_all: bool
    small: Cost
    large: Cost
    peer: Cost | None = None

    @property
    def flags(self) -> list[str]:
        """The rules that this result breaks."""
        limit = GROWTH_MAX * (self.sizes[1] / self.sizes[0] if self.touches_all else 1)
        small, large = self.small, self.large
        rules = {
            "server CPU": large.server_us > limit * small.server_us,
            "client CPU": large.client_us > limit * small.client_us,
            "AOF": large.aof_bytes > limit * small.aof_bytes + AOF_NOISE_BYTES,
            "peer": self.peer is not None and large.server_us > PEER_RATIO_MAX * self.peer.server_us,
        }
        return [name for name, is_broken in rules.items() if is_broken]


def to_markdown(results: Sequence[Result]) -> str:
    """Render the results as a table. An asterisk marks an operation that touches everything."""
    headings = ["Dimension", "Operation", "Interface", "Flags", "Size"]
    headings += ["Server CPU, us", "Client CPU, us", "AOF bytes", "Ratio to peer"]
    rows = [
        [
            result.dimension,
            result.operation + (" *" if result.touches_all else ""),
            result.interface,
            ", ".join(result.flags),
            "{:,} / {:,}".format(*result.sizes),
            _pair(result.small.server_us, result.large.server_us),
            _pair(result.small.client_us, result.large.client_us),
            _pair(result.small.aof_bytes, result.large.aof_bytes),
            f"{result.large.server_us / result.peer.server_us:.1f}x" if result.peer else "",
        ]
        for result in results
    ]
    return markdown_table(headings, rows, text_columns=4)


def _pair(small: float, large: float) -> str:
    return f"{format_number(small)} / {format_number(large)}" if max(small, large) >= 1 else ""
