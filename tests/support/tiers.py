"""The two tiers of tests: the default one, and the longer one that `scripts/test --all` runs."""

import os

RUN_ALL = os.environ.get("PYCLUSTER_TEST_ALL") == "1"
