"""The number of random examples that the differential tests run."""

import os

from hypothesis import HealthCheck, settings
from support.tiers import RUN_ALL

EXAMPLES_VARIABLE = "PYCLUSTER_DIFFERENTIAL_EXAMPLES"
"""Environment variable that sets the number of examples. If unset, every run uses the same small set."""


def scaled(count: int) -> int:
    """Return ``count`` under ``scripts/test --all``, and otherwise a third of it."""
    return count if RUN_ALL else count // 3


def example_settings(count: int) -> settings:
    """Return Hypothesis settings for ``scaled(count)`` examples, unless the environment sets the number."""
    override = os.environ.get(EXAMPLES_VARIABLE)
    return settings(
        max_examples=int(override or scaled(count)),
        derandomize=override is None,
        database=None,
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
