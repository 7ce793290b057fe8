"""Resolves the `pycluster` package to the client's directory when only the client is installed."""

from pathlib import Path

__path__ = [str(Path(__file__).with_name("pycluster_client") / "pycluster")]
