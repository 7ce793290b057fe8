"""Click parameter types for numbers that may have a unit."""

from typing import Any

import click

from pycluster.runtime.parsing.units import SECOND_US, parse_duration_us, parse_size


class Seconds(click.FloatRange):
    """A number of seconds, or a duration such as `500ms` or `6H`."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Convert to seconds and check the range."""
        duration_us = _duration_us(self, value, param, ctx)
        return super().convert(value if duration_us is None else duration_us / SECOND_US, param, ctx)


class WholeSeconds(click.IntRange):
    """A whole number of seconds, or a duration such as `10m`."""

    name = "duration"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Convert to seconds and check the range."""
        duration_us = _duration_us(self, value, param, ctx)
        if duration_us is not None and duration_us % SECOND_US:
            self.fail(f"{value} is not a whole number of seconds", param, ctx)
        return super().convert(value if duration_us is None else duration_us // SECOND_US, param, ctx)


class Bytes(click.IntRange):
    """A number of bytes, or a size such as `4KiB`."""

    name = "size"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Convert to bytes and check the range."""
        size_bytes = parse_size(str(value))
        return super().convert(value if size_bytes is None else size_bytes, param, ctx)


def _duration_us(
    kind: Seconds | WholeSeconds, value: object, param: click.Parameter | None, ctx: click.Context | None
) -> int | None:
    try:
        return parse_duration_us(str(value))
    except ValueError as exc:
        kind.fail(str(exc), param, ctx)


class CountOrAuto(click.IntRange):
    """An integer in a range, or `auto`."""

    name = "number or auto"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        """Return the integer, or `auto` unchanged."""
        return value if value == "auto" else super().convert(value, param, ctx)
