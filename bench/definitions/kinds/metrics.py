"""The metrics that benchmarks report, with their limits."""

from typing import Literal

import attrs

type Better = Literal["lower", "higher"]
type Limits = Literal["ratio", "value"]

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
