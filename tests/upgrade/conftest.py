"""Fixtures for the upgrade tests. `scripts/upgrade` selects the old build."""

import os
from pathlib import Path

import pytest

# Reuse the multi-host fixtures.
from hosts.conftest import hosts, lan  # noqa: F401


@pytest.fixture(scope="session")
def before() -> Path:
    """The built checkout of the old version."""
    return Path(os.environ["PYCLUSTER_UPGRADE_FROM"])
