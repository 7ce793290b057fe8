"""Locates system programs that some tests need. `.ci/run` installs them."""

import shutil

import pytest


def require_program(name: str) -> str:
    """Return the path of a Redis or memcached program, or skip the test if it is not installed."""
    program = shutil.which(name)
    if program is None:
        pytest.skip(f"{name} is not installed (Debian: apt install redis-tools redis-server memcached)")
    return program
