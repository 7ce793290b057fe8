"""Checks that a benchmark's required programs exist, and defines the error for one that cannot run."""

import shutil


class BenchError(Exception):
    """A benchmark could not be run. The message gives the reason in one line."""


def require_program(name: str, debian_package: str) -> str:
    """Return the path of a program, or raise `BenchError` if it is not installed."""
    if (program := shutil.which(name)) is None:
        raise BenchError(f"{name} is not installed (Debian: apt-get install {debian_package})")
    return program
