"""When a waiting caller starts its own load."""

import pytest

from pycluster.client.patterns.cache.loading.patience import Patience
from pycluster.client.patterns.cache.policy import Policy


@pytest.mark.parametrize(
    ("load_timeout", "waited_ms", "may_hold", "loaders"),
    [
        (10, 999, True, 1),
        (10, 1_000, True, 2),
        (10, 3_500, True, 8),
        (10, 19_000, False, 1),
        (1, 999, True, 1),
        (30, 3_500, True, 2),
        (600, 5_000, True, 2),
    ],
)
def test_loaders_double_at_each_interval(load_timeout, waited_ms, may_hold, loaders):
    now_ms = [7]
    patience = Patience(Policy.of(60, load_timeout=load_timeout), lambda: now_ms[0], lambda: may_hold)
    now_ms[0] += waited_ms
    assert next(count for count in range(1, 100) if not patience.should_load(count)) == loaders
