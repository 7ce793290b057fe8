"""Converts a client's constructor arguments, including redis-py's names, to seed addresses and options."""

from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs

from pycluster.client.address import Address
from pycluster.client.errors import UsageError
from pycluster.client.forks import defer_forks
from pycluster.client.options import ClientOptions, ReadFrom

REDIS_PY_ALIASES: Final = {
    "socket_timeout": "timeout_s",
    "socket_connect_timeout": "connect_timeout_s",
    "max_connections": "pool_size_max",
    "db": "database",
}
"""Maps redis-py's setting names to ours."""

_REPLACEMENTS: Final = {
    "CONNECTION_POOL_KWARGS": "move its settings into OPTIONS, as pool_size_max (for max_connections), "
    "timeout_s, connect_timeout_s, retries_max and the ssl_* options",
}
"""The advice for unsupported settings of other clients."""

_OPTION_NAMES: Final = frozenset(field.name for field in attrs.fields(ClientOptions) if field.init)


def _to_address(node: Any) -> Address:
    """Convert a seed to an address.

    Accepts a ``(host, port)`` pair, or any mapping or object with a host and a port, such as redis-py's
    ``ClusterNode``.
    """
    if isinstance(node, Mapping):
        return Address(node["host"], int(node["port"]))
    if hasattr(node, "host") and hasattr(node, "port"):
        return Address(node.host, int(node.port))
    return Address(*node)


def _validate_seed(node: Address) -> Address:
    """Validate a seed's host and return the seed. Raises ``UsageError``, which is clearer than a DNS
    error.
    """
    if not isinstance(node.host, str):
        raise UsageError(f"host must be a str, not {type(node.host).__name__}")
    if "://" in node.host or "@" in node.host:  # do not echo it: it may contain a password
        raise UsageError("host must not be a URL: use from_url() or the url argument")
    _name, _, port = node.host.partition(":")
    if port.isdecimal():
        raise UsageError(f"host {node.host!r} includes a port: pass the port as a separate argument")
    return node


def parse_client_arguments(
    host: str | None, port: int, seeds: Iterable[Any], settings: dict[str, Any], *, defaults: tuple[str, int]
) -> tuple[tuple[Address, ...], ClientOptions]:
    """Parse the constructor arguments of a client.

    Args:
        host: The first seed. The default host is ignored if other seeds are given.
        port: The port of the first seed.
        seeds: Additional seeds.
        settings: All other arguments.
        defaults: The default host and port, which indicate that the caller passed none.

    Returns:
        The seed addresses and the client options.

    Raises:
        UsageError: A setting is given twice, or a host is invalid.
        TypeError: A setting is unknown.
    """
    nodes = [_to_address(seed) for seed in seeds]
    nodes += [_to_address(node) for node in settings.pop("startup_nodes", None) or ()]
    url = settings.pop("url", None)
    if url is not None:
        with defer_forks():  # lazy import: most programs pass a host
            from pycluster.client.url import parse_urls

        parsed = parse_urls(url)
        nodes += parsed.seeds
        settings = {**parsed.settings, **settings}
    uses_host = host is not None and ((host, port) != defaults or not nodes)
    first = [Address(host, port)] if uses_host and host is not None else []
    unique_seeds = dict.fromkeys(map(_validate_seed, [*first, *nodes]))
    return tuple(unique_seeds), ClientOptions(**_translate_settings(settings))


def _translate_settings(settings: dict[str, Any]) -> dict[str, Any]:
    """Translate redis-py's setting names to ours. A redis-py setting that is None keeps our default."""
    options: dict[str, Any] = {}
    tls = {name[4:]: settings.pop(name) for name in tuple(settings) if name.startswith("ssl_")}
    context = tls.pop("context", None)
    if settings.pop("ssl", any(value is not None for value in tls.values())) and context is None:
        with defer_forks():  # lazy import: OpenSSL is slow to load
            from pycluster.client.connections.tls import make_context

        try:
            context = make_context(**tls)
        except TypeError:
            raise TypeError(
                "at least one of these TLS arguments is not supported: "
                f"{', '.join(f'ssl_{name}' for name in tls)}"
            ) from None
    if context is not None:
        options["ssl_context"] = context
    if settings.pop("read_from_replicas", False):
        options["read_from"] = ReadFrom.ANY
    for name, value in settings.items():
        option_name = REDIS_PY_ALIASES.get(name, name)
        if option_name not in _OPTION_NAMES:
            advice = f": {_REPLACEMENTS[name]}" if name in _REPLACEMENTS else ""
            raise TypeError(f"unknown client argument {name!r}{advice}")
        if option_name in options or (option_name != name and option_name in settings):
            raise UsageError(f"{name} is an alias of {option_name}: specify only one of them")
        if value is not None or option_name == name:
            options[option_name] = value
    return options
