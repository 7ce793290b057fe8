import json
from typing import Any

import attrs
import pytest
from rich.text import Text

from pycluster.bench import results, results_file
from pycluster.bench.definitions.kinds.memory import IdleNode
from pycluster.bench.definitions.kinds.metrics import Metric
from pycluster.bench.intervals import Estimate
from pycluster.bench.results import Comparison, MetricResult, build_row_result


def verdict_of(subject: tuple[float, ...], peer: tuple[float, ...], **figure: Any) -> str:
    metric = Metric(name="f", unit="us", **figure)
    return comparison().verdict(MetricResult(figure=metric, subject=subject, peers=(peer,)))


def test_maximum_metric_reports_the_worst_lap() -> None:
    metric = Metric(name="f", unit="ms", is_maximum=True)
    result = MetricResult(figure=metric, subject=(1.0, 9.0, 2.0), peers=((3.0, 1.0, 1.0),))
    assert (result.value.median, result.ratio(0)) == (9.0, Estimate(3.0, 3.0, 3.0, 1))


@pytest.mark.parametrize(
    ("count", "text"), [(1, "1.00x"), (5, "1.00x [0.90 to 1.10]"), (6, "1.00x (0.90 to 1.10)")]
)
def test_ranges_and_confidence_intervals_are_formatted_differently(count: int, text: str) -> None:
    assert results.format_estimate(Estimate(1.0, 0.9, 1.1, count), is_ratio=True) == text


@pytest.mark.parametrize(
    ("subject", "verdict"), [(4.0, "target"), (5.0, "target"), (9.0, "floor"), (10.1, "missed")]
)
def test_lower_is_better_metric_is_judged_by_ratio_to_reference_server(subject: float, verdict: str) -> None:
    assert verdict_of((subject,), (10.0,), floor=1.0, target=0.5) == verdict


@pytest.mark.parametrize(("subject", "verdict"), [(13.0, "target"), (10.0, "floor"), (9.9, "missed")])
def test_higher_is_better_verdict_inverts_comparison(subject: float, verdict: str) -> None:
    assert verdict_of((subject,), (10.0,), better="higher", floor=1.0, target=1.3) == verdict


def test_absolute_thresholds_need_no_reference_server() -> None:
    assert verdict_of((3.5,), (), limits="value", floor=3.0, target=1.0) == "missed"
    assert verdict_of((2.0,), (), limits="value", floor=3.0, target=1.0) == "floor"


def test_verdict_is_empty_without_limits_or_ratio() -> None:
    assert verdict_of((1.0,), (2.0,)) == ""
    assert verdict_of((1.0,), (), floor=1.0) == ""
    assert verdict_of((1.0,), (0.0,), floor=1.0) == ""


@pytest.mark.parametrize(
    ("value", "text"),
    [(None, "-"), (1_234_567.8, "1,234,568"), (12.34, "12.3"), (1.234, "1.23"), (0.1234, "0.123")],
)
def test_numbers_are_formatted_to_about_three_digits(value: float | None, text: str) -> None:
    assert results.format_number(value) == text


def comparison() -> Comparison:
    figures = (Metric(name="RSS", unit="MB", limits="value", floor=40.0), Metric(name="CPU", unit="%"))
    benchmark = IdleNode(name="idle", title="a node, idle", figures=figures)
    row = build_row_result(benchmark, [{"RSS": 20.0, "CPU": 1.0}], [{"RSS": 10.0, "CPU": 1.0}])
    return Comparison(
        subject="a 1", peer="b 2", date="2026-01-01", machine="m", rounds=1, quick=False, rows=(row,)
    )


def test_markdown_includes_metrics_with_limits() -> None:
    text = results.to_markdown(comparison())
    assert text.startswith("Measured on 2026-01-01: m.\n")
    assert "| Benchmark | Workload | Metric | a 1 | Ratio to b 2 |" in text
    assert text.endswith("| `idle` | a node, idle | RSS (MB) | 20.0 | 2.00x | 1 | 40 MB |  | floor |\n")


def test_json_includes_every_round() -> None:
    data = json.loads(json.dumps(results_file.to_json(comparison())))
    figure = data["rows"][0]["figures"][0]
    assert (figure["name"], figure["subject"], figure["peer"]) == ("RSS", [20.0], [10.0])


def test_markdown_includes_documented_metric_without_limits() -> None:
    figures = (
        Metric(name="RSS", unit="MB", limits="value", floor=40.0),
        Metric(name="CPU", unit="%", is_documented=True),
    )
    row = build_row_result(IdleNode(name="idle", title="", figures=figures), [{"RSS": 20.0, "CPU": 1.0}], [])
    assert "| CPU (%) | 1.00 |" in results.to_markdown(attrs.evolve(comparison(), rows=(row,)))


def with_two_peers() -> Comparison:
    benchmark = IdleNode(name="idle", title="t", figures=(Metric(name="RSS", unit="MB", floor=1.0),))
    both = build_row_result(benchmark, [{"RSS": 20.0}], [{"RSS": 40.0}], [{"RSS": 10.0}])
    return attrs.evolve(
        comparison(), further_peers=("c 3",), rows=(both, build_row_result(benchmark, [{"RSS": 20.0}]))
    )


def test_verdict_uses_the_first_of_several_reference_servers() -> None:
    assert results.to_markdown(with_two_peers()).splitlines()[4:] == [
        "| `idle` | t | RSS (MB) | 20.0 | 0.50x | 2.00x | 1 | 1x |  | floor |",
        "| `idle` | t | RSS (MB) | 20.0 |  |  | 1 |  |  |  |",
    ]


@pytest.mark.parametrize("first", ["floor server", "commit 1a2b3c4d"])
def test_verdict_skips_the_floor_server_and_other_commits(first: str) -> None:
    run = attrs.evolve(with_two_peers(), peer=first)
    assert run.verdict(run.rows[0].figures[0]) == "missed"


def test_json_includes_rounds_for_every_reference_server() -> None:
    data = json.loads(json.dumps(results_file.to_json(with_two_peers())))
    assert data["further_peers"] == ["c 3"]
    assert data["rows"][0]["figures"][0]["further_peers"] == [
        {"peer": [10.0], "ratio": 2.0, "interval": None}
    ]


def test_goals_are_omitted_without_a_peer_that_they_apply_to() -> None:
    run = attrs.evolve(with_two_peers(), peer="floor server", further_peers=("commit 1a2b3c4d",))
    assert results.to_table(run).columns[-1].header == "ratio to commit 1a2b3c4d"
    assert "Target" not in results.to_markdown(run)


@pytest.mark.parametrize(
    ("rounds", "legend"), [(1, ""), (2, "; [range]"), (6, "; (95 % confidence interval)")]
)
def test_caption_explains_only_the_bounds_in_the_table(rounds: int, legend: str) -> None:
    row = build_row_result(comparison().rows[0].work, [{"RSS": 20.0, "CPU": 1.0}] * rounds)
    caption = results.to_table(attrs.evolve(comparison(), rows=(row,), quick=True)).caption
    assert Text.from_markup(str(caption)).plain == f"2026-01-01, m; medians{legend}; quick run"
