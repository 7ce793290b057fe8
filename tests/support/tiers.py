"""The two tiers of tests: the default one, and the longer one that `scripts/test --all` runs."""

import os

RUN_ALL = os.environ.get("PYCLUSTER_TEST_ALL") == "1"

LOAD_PAUSE_S = 0.0 if RUN_ALL else 0.003
"""The pause between the requests of a background client, which would otherwise use a full core."""
