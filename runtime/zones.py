"""A host's availability zone, which is stored as a setting."""

from collections.abc import Mapping

ZONE_SETTING = "availability-zone"
ZONE_CHARS_MAX = 255


def is_zone_name(value: str) -> bool:
    """Whether a host can be labelled with this zone. The empty name means no label."""
    return len(value) <= ZONE_CHARS_MAX and value.isprintable()


def zone_of(settings: Mapping[str, str]) -> str:
    """Return the host's zone. The setting accepts any value, and one that is not a valid name is no label."""
    zone = settings.get(ZONE_SETTING, "")
    return zone if is_zone_name(zone) else ""
