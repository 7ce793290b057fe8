"""Caches the rendering of each series between scrapes, without retaining the values of earlier scrapes."""

from collections.abc import Callable
from functools import wraps

SERIES_MAX = 10_000


def cache_latest[*Values, T](render: Callable[[str, *Values], T]) -> Callable[[str, *Values], T]:
    """Decorate a function of a series' labels and values, so that it runs only if the values have changed."""
    latest: dict[str, tuple[tuple[*Values], T]] = {}

    @wraps(render)
    def cached(labels: str, /, *values: *Values) -> T:
        known = latest.pop(labels, None)
        if known is None or known[0] != values:
            known = values, render(labels, *values)
        latest[labels] = known
        if len(latest) > SERIES_MAX:
            del latest[next(iter(latest))]
        return known[1]

    return cached
