"""Parses `--redis-port` and `--cache-port`."""

from collections.abc import Mapping, Sequence

import attrs

from pycluster.supervisor.configuration.memory import (
    is_port,
    merge_repeated_settings,
    parse_port_overrides,
    split_port_settings,
)
from pycluster.supervisor.configuration.proxy_ports import parse_timeout_ms
from pycluster.supervisor.errors import InputError

REDIS_PORT_OPTION = "--redis-port"
CACHE_PORT_OPTION = "--cache-port"
_EXAMPLES = {REDIS_PORT_OPTION: "maxmemory=2gb", CACHE_PORT_OPTION: "timeout=SECONDS"}


@attrs.frozen(kw_only=True)
class PortRequests:
    """The parsed values of `--redis-port` or of `--cache-port`.

    Attributes:
        opened: The ports to open or change.
        closed: The ports to close.
        timeouts_ms: The new timeouts, by port. The other ports keep theirs.
        settings: Setting overrides for the nodes of each Redis port. An empty value removes an override.
    """

    opened: tuple[int, ...] = ()
    closed: tuple[int, ...] = ()
    timeouts_ms: Mapping[int, int] = attrs.field(factory=dict)
    settings: Mapping[int, Mapping[str, str]] = attrs.field(factory=dict)


def parse_redis_ports(values: Sequence[str]) -> PortRequests:
    """Parse the `--redis-port` values. Raises `InputError`."""
    return _parse(REDIS_PORT_OPTION, values)


def parse_cache_ports(values: Sequence[str]) -> PortRequests:
    """Parse the `--cache-port` values. Raises `InputError`."""
    return _parse(CACHE_PORT_OPTION, values)


def _parse(option: str, values: Sequence[str]) -> PortRequests:
    settings: dict[int, dict[str, str]] = {}
    timeouts_ms: dict[int, int] = {}
    closed: list[int] = []
    for text in values:
        target, given = split_port_settings(text)
        number = target if given else target.removesuffix("=0")
        if not is_port(number):
            raise InputError(
                f"{option} {text!r}: expected PORT or PORT,{_EXAMPLES[option]}; PORT=0 closes the port"
            )
        port = int(number)
        if number != target:
            closed.append(port)
            continue
        overrides = {}
        if option == REDIS_PORT_OPTION:
            overrides = {name: given.pop(name) for name in [*given] if name != "timeout"}
        if given:
            known = "the only option is timeout, because the port shares the cluster's memory (see --cache)"
            timeouts_ms[port] = parse_timeout_ms(f"{option} {text!r}", given, known=known)
        overrides = parse_port_overrides(f"{option} {port}", overrides)
        settings[port] = merge_repeated_settings([*settings.get(port, {}).items(), *overrides.items()])
    if both := settings.keys() & closed:
        raise InputError(f"{option} {min(both)} cannot be both opened and closed")
    return PortRequests(opened=(*settings,), closed=(*closed,), timeouts_ms=timeouts_ms, settings=settings)
