"""Metadata about the engine's settings."""

from functools import cache
from typing import TYPE_CHECKING

from pycluster.node._engine import settings

if TYPE_CHECKING:
    from pycluster.node._engine import SettingFacts


@cache
def facts_by_name() -> dict[str, SettingFacts]:
    """Return the metadata of all settings by name, including aliases."""
    return {name: info for info in settings() for name in (info["name"], *info["aliases"])}
