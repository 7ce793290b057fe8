"""The released entry point of the command line, which is implemented in `pycluster.cli`."""

from pycluster.cli.main import cli, main

__all__ = ["cli", "main"]
