"""Parses a cache's settings once per process, because under ASGI Django creates a backend per request."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any, Final

import attrs
from django.utils.safestring import SafeString

from pycluster.client.errors import UsageError
from pycluster.client.forks import defer_forks
from pycluster.client.patterns.cache.settings import validate_share
from pycluster.client.patterns.django.clients import CLIENTS, ClientConfig
from pycluster.client.patterns.django.plain_values import PlainValues
from pycluster.client.patterns.errors import SerializationError
from pycluster.client.patterns.values.serializers import (
    MSGPACK,
    PICKLE,
    Codec,
    JsonSerializer,
    Serializer,
    resolve_serializer,
)
from pycluster.client.patterns.values.values import COMPRESS_ABOVE_DEFAULT_BYTES, ValueCodec
from pycluster.client.url import SETTING_PARSERS, URL_SEPARATOR, parse_bool

_SAFE_STRING_SUFFIX: Final = b"\n"


def _reduce_containers(value: Any) -> Any:
    """Convert each container whose class pickles as a plain ``dict`` or ``list``.

    Django's own backends return that base type too, for example for REST framework's ``serializer.data``.
    """
    if isinstance(value, dict | list) and type(value).__reduce__ is not object.__reduce__:
        match value.__reduce__():
            case (kind, (contents,)) if kind is dict or kind is list:
                value = kind(contents)
    if type(value) is dict:
        return {name: _reduce_containers(item) for name, item in value.items()}
    return [*map(_reduce_containers, value)] if type(value) is list else value


class _DjangoJsonSerializer(JsonSerializer):
    """JSON that also keeps a value that is a ``SafeString``, which the ``{% cache %}`` tag stores.

    Trailing whitespace marks such a value, so other JSON readers get a plain string.
    """

    _advice = """cache JSON types only, or add "serializer": "pickle" to the cache's OPTIONS"""

    def dumps(self, value: Any) -> bytes:
        if type(value) is SafeString:
            return super().dumps(str.__str__(value)) + _SAFE_STRING_SUFFIX
        try:
            return super().dumps(value)
        except SerializationError as exc:
            try:
                reduced = _reduce_containers(value)
            except RecursionError:
                raise exc from None
        return super().dumps(reduced)

    def loads(self, data: bytes) -> Any:
        value = JsonSerializer.loads(self, data)
        return SafeString(value) if type(value) is str and data.endswith(_SAFE_STRING_SUFFIX) else value


SERIALIZERS: Final[Mapping[str, Serializer]] = {
    "json": _DjangoJsonSerializer(),
    "msgpack": MSGPACK,
    "pickle": PICKLE,
}
_OPTION_ALIASES: Final = {
    "USERNAME": "username",
    "PASSWORD": "password",
    "SOCKET_TIMEOUT": "timeout_s",
    "SOCKET_CONNECT_TIMEOUT": "connect_timeout_s",
    "IGNORE_EXCEPTIONS": "ignore_exceptions",
}
"""Maps django-redis option names to this backend's option names."""
_IGNORED_OPTIONS: Final = ("MAX_ENTRIES", "CULL_FREQUENCY")
"""Options for other backends. They are ignored, because the server applies its own eviction policy."""
_TEXT_PARSERS: Final[Mapping[str, Callable[[str], Any]]] = {
    **SETTING_PARSERS,
    **dict.fromkeys(("enabled", "ignore_exceptions", "near_cache", "ssl"), parse_bool),
    "database": int,
    "compress_above": int,
    "verify_hits": float,
}
"""The parsers for options that arrive as strings, as they do from environment variables."""
_NEAR_PARSERS: Final[Mapping[str, Callable[[str], Any]]] = {
    **dict.fromkeys(("size", "bytes_max", "hot_reads"), int),
    "bound": float,
    "functions": parse_bool,
}
_PARSED_MAX: Final = 256

_parsed: Final[dict[str, CacheOptions]] = {}


@attrs.frozen(eq=False, repr=False, kw_only=True)  # the options may contain a password
class CacheOptions:
    """The state that backends with equal settings share. ``given`` is a copy of their ``OPTIONS``."""

    given: dict[str, Any]
    enabled: bool
    ignore_exceptions: bool | None
    verify_hits: float
    config: ClientConfig
    values: PlainValues


def parse_options(location: object, key_prefix: str, given: Mapping[str, Any]) -> CacheOptions:
    """Return the parsed ``LOCATION``, ``KEY_PREFIX`` and ``OPTIONS`` of a cache. Raises UsageError."""
    name = f"{location!r} {key_prefix!s} {given!r}"
    options = _parsed.get(name)
    if options is None or options.given != given:  # different objects can have the same repr
        if len(_parsed) >= _PARSED_MAX:
            _parsed.clear()
        options = _parsed[name] = _parse(location, key_prefix, given)
    return options


def _parse(location: object, key_prefix: str, given: Mapping[str, Any]) -> CacheOptions:
    settings = {
        _OPTION_ALIASES.get(name, name): parse_text(name, value)
        for name, value in given.items()
        if name not in _IGNORED_OPTIONS and not _is_unset(name, value)
    }
    enabled = bool(settings.pop("enabled", True))
    serializer = resolve_serializer(settings.pop("serializer", "json"), SERIALIZERS)
    codec = ValueCodec(Codec(serializer), settings.pop("compress_above", COMPRESS_ABOVE_DEFAULT_BYTES))
    verify_hits = validate_share(settings.pop("verify_hits", 0.0))
    ignore_exceptions = settings.pop("ignore_exceptions", None)
    near_option = settings.pop("near_cache", None)
    if isinstance(near_option, Mapping):
        near_option = {name: _parse_near_text(name, one) for name, one in near_option.items() if one != ""}
    config = ClientConfig(split_location(location), settings)
    values = PlainValues(codec, tag_prefix=f"{key_prefix}:")  # tags apply to all versions of the keys
    if near_option not in (None, False):
        with defer_forks():
            from pycluster.client.patterns.django.near import near_cache_for

        values.near = near_cache_for(CLIENTS.blocking_driver(config).client, values.tag_prefix, near_option)
    return CacheOptions(
        given=dict(given),
        enabled=enabled,
        ignore_exceptions=ignore_exceptions,
        verify_hits=verify_hits,
        config=config,
        values=values,
    )


def _is_unset(name: str, value: object) -> bool:
    """Return whether a value selects an option's default, or leaves the option to the URL."""
    if name == "IGNORE_EXCEPTIONS":
        return value in (None, "")
    if name in _OPTION_ALIASES or name in ("username", "password"):
        return not value
    return value == "" and name != "enabled"  # programs rely on an empty string to turn the cache off


def _parse_near_text(name: str, value: Any) -> Any:
    if name not in _NEAR_PARSERS or not isinstance(value, str):
        return value
    try:
        return _NEAR_PARSERS[name](value)
    except ValueError as exc:
        raise UsageError(f"invalid value for the near_cache's {name}: {exc}") from exc


def parse_text(name: str, value: Any) -> Any:
    """Convert a string to the type of the option ``name``, and return other values. Raises UsageError."""
    parse = _TEXT_PARSERS.get(_OPTION_ALIASES.get(name, name))
    if parse is None or not isinstance(value, str):
        return value
    try:
        return parse(value)
    except ValueError as exc:
        if parse is parse_bool and not value:
            return False
        raise UsageError(f"invalid value for the cache option {name}: {exc}") from exc


def split_location(location: object) -> list[str]:
    """Return the URLs of a ``LOCATION``."""
    if isinstance(location, str) or not isinstance(location, Iterable):  # other backends accept a Path
        return URL_SEPARATOR.split(str(location))
    return list(location)
