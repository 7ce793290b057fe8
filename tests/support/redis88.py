"""Locates Redis 8.8, the reference for features that Valkey lacks. `scripts/test` installs it if possible."""

import os
from pathlib import Path

import pytest

VARIABLE = "PYCLUSTER_REDIS_88"
"""The environment variable that holds the path of `redis-server`."""

INSTALLED = Path(__file__).parents[2] / "build" / "redis-8.8" / "bin" / "redis-server"
"""The path at which `scripts/lib/conda_forge.sh` installs the server."""


def redis_88_program() -> Path:
    """Return the path of Redis 8.8's `redis-server`, or skip the test if it is missing."""
    program = Path(os.environ.get(VARIABLE) or INSTALLED)
    if not os.access(program, os.X_OK):
        pytest.skip(
            f"Redis 8.8 is missing: cannot execute {program}. Install it with `scripts/test --only "
            f"pytest` (uses micromamba), or set {VARIABLE} to another redis-server"
        )
    return program
