"""The number of random examples that the differential tests run."""

import os

from hypothesis import HealthCheck, settings

EXAMPLES_VARIABLE = "PYCLUSTER_DIFFERENTIAL_EXAMPLES"
"""Environment variable that sets the number of examples. If unset, every run uses the same small set."""


def example_settings(count: int) -> settings:
    """Return Hypothesis settings for ``count`` examples, unless the environment overrides the number."""
    override = os.environ.get(EXAMPLES_VARIABLE)
    return settings(
        max_examples=int(override or count),
        derandomize=override is None,
        database=None,
        deadline=None,
        suppress_health_check=list(HealthCheck),
    )
