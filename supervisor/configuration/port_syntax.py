"""Parses the five port options of `up`, whose values are `PORT[=TARGET[/DATABASE]][,NAME=VALUE...]`."""

import re
from collections.abc import Iterable, Mapping, Sequence

import attrs

from pycluster.runtime.bind import PORT_MAX
from pycluster.runtime.parsing.units import parse_duration_us
from pycluster.runtime.setting_scopes import CUMULATIVE_SETTINGS, PER_PORT_SETTINGS
from pycluster.supervisor.configuration.memory import check_node_limit
from pycluster.supervisor.configuration.ports import PER_SHARD, TRANSACTIONS_DEFAULTS, Port, PortKind
from pycluster.supervisor.configuration.settings import check_settings, normalize_units
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import did_you_mean_suffix, join_with_and

TIMEOUT_S_MIN, TIMEOUT_S_MAX = 0.001, 3_600
_KINDS_WITH_TARGET = ("proxy", "memcached")
_SETTING_SEPARATOR_PATTERN = re.compile(r",(?=[\w-]+=)")
_SYNTAX = {
    "plain": "PORT or PORT,maxmemory=2gb; PORT=0 closes the port",
    "redis": "PORT or PORT,maxmemory=2gb; PORT=0 closes the port",
    "cache": "PORT, optionally followed by ,transactions=per-shard and ,timeout=SECONDS; "
    "PORT=0 closes the port",
    "proxy": "PORT or PORT=PLAINPORT, optionally followed by ,transactions=per-shard and ,timeout=SECONDS; "
    "PORT=0 closes one port, and 0 closes all",
    "memcached": "PORT, PORT,maxmemory=2gb, PORT=REDISPORT/DATABASE or PORT=cluster[/DATABASE]; PORT=0 "
    "closes one port, and 0 closes all",
}
_PROXY_OPTIONS = {
    "cache": "the options are transactions and timeout, because the port shares the cluster's memory (see "
    "--cache)",
    "proxy": "the options are transactions and timeout",
    "memcached": "this port shares the data and memory of the cluster, and its only option is timeout",
}


def parse_ports(
    values: Mapping[PortKind, Sequence[str]],
) -> tuple[tuple[Port, ...], dict[int, dict[str, str]]]:
    """Parse the values of each option into port requests and per-port settings. Raises `InputError`.

    An empty setting removes an override.
    """
    ports: dict[tuple[PortKind, int], Port] = {}
    settings: dict[int, dict[str, str]] = {}
    for kind, texts in values.items():
        for text in texts:
            port, given = _parse_value(kind, text)
            number = port.number
            if not number and len(texts) > 1:
                raise InputError(
                    f"{port.option} 0 closes all {kind} ports, so it cannot be combined with other values"
                )
            ports[kind, number] = _merge_repeated_port(ports.get((kind, number), port), port)
            if given:
                given = _parse_overrides(f"{port.option} {number}", given)
                settings[number] = _merge_settings([*settings.get(number, {}).items(), *given.items()])
    for kind in ("redis", "cache"):
        for other, number in ports:
            if other != kind and (kind, number) in ports:
                raise InputError(
                    f"port {number} was given to both --{kind}-port and --{other}-port; use only one"
                )
    return tuple(ports.values()), settings


def _parse_value(kind: PortKind, text: str) -> tuple[Port, dict[str, str]]:
    """Return the request in one value, and the settings for the port's nodes."""
    address, *pairs = _SETTING_SEPARATOR_PATTERN.split(text)
    parts = (each.partition("=") for each in pairs)
    given = _merge_settings((name.lower(), value) for name, _, value in parts)
    option, port = f"--{kind}-port {text!r}", _parse_address(kind, address)
    if port is None or (port.is_closed and given):
        raise InputError(f"{option}: expected {_SYNTAX[kind]}")
    if kind in TRANSACTIONS_DEFAULTS and "transactions" in given:
        transactions, default = given.pop("transactions").lower(), TRANSACTIONS_DEFAULTS[kind]
        if transactions not in (default, PER_SHARD):
            raise InputError(f"{option}: transactions must be {default} or {PER_SHARD}")
        if transactions == PER_SHARD and port.plain_port:
            raise InputError(f"{option}: a plain port has one shard, so its transactions are always atomic")
        port = attrs.evolve(port, splits_transactions=transactions == PER_SHARD)
    if port.is_proxied and "timeout" in given:
        port = attrs.evolve(port, timeout_ms=_parse_timeout_ms(option, given.pop("timeout")))
    if port.has_own_shard or not given:
        return port, given
    if port.is_proxied:
        raise InputError(f"{option}: unknown option {min(given)}; {_PROXY_OPTIONS[kind]}")
    raise InputError(
        f"{option}: this port shares the data and memory of port {port.plain_port}; change the setting with "
        f"that port's option, such as --redis-port {port.plain_port},{next(iter(given))}=..."
    )


def _parse_address(kind: PortKind, text: str) -> Port | None:
    """Parse `PORT[=TARGET[/DATABASE]]`. Return None if the text is invalid for this kind of port."""
    number, has_target, target = text.partition("=")
    if (text == "0" and kind in _KINDS_WITH_TARGET) or (_is_port(number) and target == "0"):
        return Port(int(number), kind, is_closed=True)
    if not _is_port(number):
        return None
    if not has_target:
        port = Port(int(number), kind, splits_transactions=None if kind == "cache" else False)
        return attrs.evolve(port, timeout_ms=0) if kind in ("redis", "cache") else port
    target, has_database, database = target.partition("/")
    if kind not in _KINDS_WITH_TARGET or not (target == "cluster" or _is_port(target)):
        return None
    if has_database and not (kind == "memcached" and database.isdecimal()):
        return None
    return Port(int(number), kind, 0 if target == "cluster" else int(target), int(database or 0))


def _is_port(text: str) -> bool:
    return text.isdecimal() and 0 < int(text) <= PORT_MAX


def _parse_timeout_ms(option: str, text: str) -> int:
    try:
        duration_us = parse_duration_us(text)
        seconds = float(text) if duration_us is None else duration_us / 1_000_000
    except ValueError:
        seconds = 0
    if not TIMEOUT_S_MIN <= seconds <= TIMEOUT_S_MAX:
        raise InputError(f"{option}: timeout must be between {TIMEOUT_S_MIN} and {TIMEOUT_S_MAX} seconds")
    return round(seconds * 1_000)


def _merge_repeated_port(first: Port, last: Port) -> Port:
    """Combine two values of one option for the same port. Raises `InputError` if they conflict."""
    if first != last and last.kind in _KINDS_WITH_TARGET:
        differing = "values" if last.kind == "proxy" else "targets"
        raise InputError(f"{last.option} {last.number} was given more than once with different {differing}")
    if first.is_closed != last.is_closed:
        raise InputError(f"{last.option} {last.number} cannot be both opened and closed")
    splits = first.splits_transactions if last.splits_transactions is None else last.splits_transactions
    return attrs.evolve(last, splits_transactions=splits, timeout_ms=last.timeout_ms or first.timeout_ms)


def _merge_settings(given: Iterable[tuple[str, str]]) -> dict[str, str]:
    """Collect settings by name. The last value of a repeated setting wins, unless the setting is
    cumulative.
    """
    settings: dict[str, str] = {}
    for name, value in given:
        before = settings.get(name) if name in CUMULATIVE_SETTINGS else ""
        settings[name] = f"{before} {value}" if before and value else value
    return settings


def _parse_overrides(option: str, settings: Mapping[str, str]) -> dict[str, str]:
    """Validate and normalize a port's overrides. Raises `InputError` with a message that names `option`."""
    for name in settings:
        if name not in PER_PORT_SETTINGS:
            candidate = next((each for each in PER_PORT_SETTINGS if each.endswith(f"-{name}")), name)
            hint = (
                did_you_mean_suffix(candidate, PER_PORT_SETTINGS)
                or f"; the per-port settings are {join_with_and(PER_PORT_SETTINGS)}"
            )
            raise InputError(f"{option}: {name} cannot be set per port{hint}")
    try:
        given = normalize_units(settings)
        check_settings({name: value for name, value in given.items() if value})
        check_node_limit(given.get("maxmemory") or "0")
    except InputError as exc:
        raise InputError(f"{option}: {str(exc).removeprefix('--')}") from exc
    return given
