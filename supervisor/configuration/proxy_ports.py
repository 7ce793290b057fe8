"""Parses `--proxy-port`."""

from collections.abc import Mapping, Sequence

import attrs

from pycluster.node.proxy.spec import TIMEOUT_MS_DEFAULT, ProxyPort
from pycluster.runtime.parsing.units import parse_duration_us
from pycluster.supervisor.configuration.memory import is_port, split_port_settings
from pycluster.supervisor.errors import InputError

PROXY_PORT_OPTION = "--proxy-port"
SYNTAX_HINT = (
    "expected PORT or PORT=PLAINPORT, optionally followed by ,transactions=per-shard and ,timeout=SECONDS; "
    "PORT=0 closes one port, and 0 closes all"
)
TRANSACTION_MODES = ("atomic", "per-shard")
TIMEOUT_S_MIN, TIMEOUT_S_MAX = 0.001, 3_600


@attrs.frozen(kw_only=True)
class ProxyPortOptions:
    """The parsed `--proxy-port` options.

    Attributes:
        ports: The ports to open. Each replaces an existing port with the same number.
        closed: The ports to close.
        closes_all: Whether to close all proxy ports for Redis clients.
    """

    ports: tuple[ProxyPort, ...] = ()
    closed: tuple[int, ...] = ()
    closes_all: bool = False


def parse_proxy_ports(values: Sequence[str]) -> ProxyPortOptions:
    """Parse the `--proxy-port` values. Raises `InputError`."""
    if "0" in values:
        if len(values) > 1:
            raise InputError(
                f"{PROXY_PORT_OPTION} 0 closes all proxy ports, so it cannot be combined with other values"
            )
        return ProxyPortOptions(closes_all=True)
    ports: dict[int, ProxyPort | None] = {}
    for text in values:
        number, each = _parse_port(text)
        if ports.setdefault(number, each) != each:
            raise InputError(f"{PROXY_PORT_OPTION} {number} was given more than once with different values")
    return ProxyPortOptions(
        ports=tuple(filter(None, ports.values())),
        closed=tuple(number for number, each in ports.items() if each is None),
    )


def _parse_port(text: str) -> tuple[int, ProxyPort | None]:
    """Return the port's number and its definition, which is None for a request to close it."""
    option = f"{PROXY_PORT_OPTION} {text!r}"
    ports, given = split_port_settings(text)
    port, has_target, target = ports.partition("=")
    if is_port(port) and target == "0" and not given:
        return int(port), None
    if target == "cluster":
        has_target = target = ""
    if not is_port(port) or (has_target and not is_port(target)):
        raise InputError(f"{option}: {SYNTAX_HINT}")
    transactions = given.pop("transactions", TRANSACTION_MODES[0]).lower()
    if transactions not in TRANSACTION_MODES:
        raise InputError(f"{option}: transactions must be {' or '.join(TRANSACTION_MODES)}")
    if transactions == "per-shard" and has_target:
        raise InputError(f"{option}: a plain port has one shard, so its transactions are always atomic")
    return int(port), ProxyPort(
        port=int(port),
        plain_port=int(target or 0),
        splits_transactions=transactions == "per-shard",
        timeout_ms=parse_timeout_ms(option, given, known="the options are transactions and timeout"),
    )


def parse_timeout_ms(option: str, given: Mapping[str, str], *, known: str) -> int:
    """Parse the `timeout` of a proxy port. Raises `InputError`, also if `given` has any other name.

    Error messages start with `option`. `known` describes the valid names.
    """
    if unknown := sorted(given.keys() - {"timeout"}):
        raise InputError(f"{option}: unknown option {unknown[0]}; {known}")
    if "timeout" not in given:
        return TIMEOUT_MS_DEFAULT
    try:
        duration_us = parse_duration_us(given["timeout"])
        seconds = float(given["timeout"]) if duration_us is None else duration_us / 1_000_000
    except ValueError:
        seconds = 0
    if not TIMEOUT_S_MIN <= seconds <= TIMEOUT_S_MAX:
        raise InputError(f"{option}: timeout must be between {TIMEOUT_S_MIN} and {TIMEOUT_S_MAX} seconds")
    return round(seconds * 1_000)


def option_of(port: ProxyPort) -> str:
    """Return the name of the option that configures a port."""
    return f"--{port.kind.lower()}-port"
