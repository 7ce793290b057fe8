"""Builds the port options of `up` for tests."""

from typing import Any

from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.port_syntax import parse_ports
from pycluster.supervisor.configuration.ports import PORT_KINDS


def port_options(text: str, **more: Any) -> UpOptions:
    """Parse values such as `redis:6379 cache:6380`, which stand for the port options of `up`."""
    given = [each.split(":", 1) for each in text.split()]
    ports, settings = parse_ports(
        {kind: [value for name, value in given if name == kind] for kind in PORT_KINDS}
    )
    return UpOptions(ports=ports, port_settings=settings, **more)
