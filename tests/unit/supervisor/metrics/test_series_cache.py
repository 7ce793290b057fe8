"""The cache of rendered metrics."""

from pycluster.supervisor.metrics.series_cache import cache_latest


def test_only_the_latest_values_of_each_series_are_cached() -> None:
    rendered = []

    @cache_latest
    def render(labels: str, value: int) -> str:
        rendered.append(f"{labels}{value}")
        return rendered[-1]

    calls = [("a", 1), ("b", 1), ("a", 1), ("a", 2), ("a", 1), ("b", 1)]
    assert [render(*each) for each in calls] == ["a1", "b1", "a1", "a2", "a1", "b1"]
    assert rendered == ["a1", "b1", "a2", "a1"]
