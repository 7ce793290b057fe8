"""Implements ``scripts/docs``: the documentation site and its generated reference pages."""

from pathlib import Path
from typing import Final

CHECKOUT: Final = Path(__file__).resolve().parents[3]


class ManualError(Exception):
    """A page cannot be published, or the site does not build."""
