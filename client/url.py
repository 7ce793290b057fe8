"""Parses ``redis://`` URLs into seed addresses and client settings."""

import re
from collections.abc import Callable, Iterable
from typing import Any, Final
from urllib.parse import parse_qsl, unquote

import attrs

from pycluster.client.address import Address
from pycluster.client.connections.tls import parse_verify_mode
from pycluster.client.errors import UsageError
from pycluster.client.options import ReadFrom

URL_SEPARATOR: Final = re.compile(r"\s*[;,]\s*(?=rediss?://)")

_BOOLEANS = dict.fromkeys(("1", "true", "yes", "on"), True) | dict.fromkeys(
    ("0", "false", "no", "off"), False
)


def parse_bool(text: str) -> bool:
    """Parse a boolean setting. Raises ValueError."""
    try:
        return _BOOLEANS[text.lower()]
    except KeyError:
        raise ValueError(f"{text!r} is not a boolean: use true or false") from None


SETTING_PARSERS: dict[str, Callable[[str], Any]] = {
    "client_name": str,
    "protocol": int,
    "timeout_s": float,
    "connect_timeout_s": float,
    "pool_size_max": int,
    "retries_max": int,
    "retry_lost_writes": parse_bool,
    "idempotency_tokens": parse_bool,
    "read_from": ReadFrom,
    "zone": str,
    "pipeline_depth_max": int,
    "unix_sockets": parse_bool,
    "decode_responses": parse_bool,
    "socket_timeout": float,
    "socket_connect_timeout": float,
    "max_connections": int,
    "read_from_replicas": parse_bool,
    "db": int,
    "ssl_ca_certs": str,
    "ssl_ca_path": str,
    "ssl_ciphers": str,
    "ssl_certfile": str,
    "ssl_keyfile": str,
    "ssl_cert_reqs": parse_verify_mode,
    "ssl_check_hostname": parse_bool,
}
"""The parser for the text of each setting that a URL's query can contain."""


@attrs.frozen
class ParsedUrl:
    """The contents of one or more URLs.

    Attributes:
        seeds: The seed addresses, in the order given.
        settings: Keyword arguments for :class:`~pycluster.client.options.ClientOptions`.
    """

    seeds: tuple[Address, ...]
    settings: dict[str, Any]


def parse_url(url: str) -> ParsedUrl:
    """Parse ``redis[s]://[[user]:password@]host[:port][,host[:port]...][/database][?setting=value&...]``.

    The user and password may be percent-encoded. Query parameters use the names of the ``ClientOptions``
    settings.

    Raises:
        UsageError: The URL has an unsupported scheme, an invalid port or an unknown setting. The message
            never includes text that could be part of a password.
    """
    scheme, separator, rest = url.strip().partition("://")
    if separator and scheme in ("unix", "redis+unix"):
        raise UsageError(
            "the URL must start with redis:// or rediss://: specify a node's TCP port, and the "
            "client will discover the Unix sockets of local nodes automatically"
        )
    if not separator or scheme not in ("redis", "rediss"):
        raise UsageError("the URL must start with redis:// or rediss://")
    rest, _, query = rest.partition("?")
    authority, _, path = rest.partition("/")
    credentials, _, hosts = authority.rpartition("@")
    settings: dict[str, Any] = {"ssl": True} if scheme == "rediss" else {}
    if credentials:
        username, colon, password = credentials.partition(":")
        settings["username"] = unquote(username) or None
        settings["password"] = unquote(password) if colon else None
    try:
        seeds = _parse_seeds(hosts)
        if path:
            settings["database"] = _parse_database(path)
        settings.update(_query_settings(query))
    except ValueError as exc:
        if "@" in path + query:
            # Hide the cause: the text parsed as a port, database or setting may be part of a password.
            raise UsageError(
                "malformed URL: only the host, database and settings may follow the last @; encode "
                "/ and ? in a password as %2F and %3F"
            ) from None
        raise UsageError(f"malformed URL: {exc}") from exc
    return ParsedUrl(seeds, settings)


def _parse_seeds(hosts: str) -> tuple[Address, ...]:
    # Never quote the input in errors: if `@host` is missing or an `&` is misplaced, it contains a password.
    try:
        return tuple(Address.parse(host.strip()) for host in hosts.split(","))
    except ValueError:
        raise ValueError("an address is not HOST:PORT, or its port is invalid") from None


def _parse_database(path: str) -> int:
    try:
        return int(path)
    except ValueError:
        raise ValueError("the path is not a database number") from None


def _query_settings(query: str) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    for name, text in parse_qsl(query, keep_blank_values=True):
        if name not in SETTING_PARSERS:
            raise ValueError(f"unknown setting {name!r}; valid settings are {', '.join(SETTING_PARSERS)}")
        try:
            settings["database" if name == "db" else name] = SETTING_PARSERS[name](text)
        except ValueError as exc:
            raise ValueError(f"invalid value for {name}: {exc}") from exc
    return settings


def parse_urls(urls: str | Iterable[str]) -> ParsedUrl:
    """Parse one or more URLs, given as an iterable or as a comma-separated string.

    The result has the seeds of all URLs. Each setting comes from the first URL that specifies it.
    """
    parsed = [parse_url(url) for url in (URL_SEPARATOR.split(urls) if isinstance(urls, str) else urls)]
    if not parsed:
        raise UsageError("at least one URL is required")
    settings: dict[str, Any] = {}
    for parsed_url in reversed(parsed):
        settings.update(parsed_url.settings)
    return ParsedUrl(
        tuple(dict.fromkeys(seed for parsed_url in parsed for seed in parsed_url.seeds)), settings
    )
