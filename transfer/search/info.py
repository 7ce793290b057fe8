"""Rebuilds the arguments of FT.CREATE from the reply of FT.INFO, in RESP2 or RESP3. No I/O.

A property that is not known here is passed on under its own name, so that the target rejects it instead of
creating an index that behaves differently.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from pycluster.transfer.replies import decode, named_fields

_DEFINITION_OPTIONS = {"key_type": "ON", "default_language": "LANGUAGE", "default_score": "SCORE"}
_REPORTED_DEFAULTS = {"language_field": "__language", "score_field": "__score", "payload_field": "__payload"}
"""Some versions report these values for options that were not given."""
_FIELD_PROPERTIES = frozenset(
    {"identifier", "attribute", "type", "weight", "separator", "phonetic", "coord_system"}
)
"""The properties of a field that have a value. In RESP2, any other item is a flag."""
_LAST_FLAGS = ("SORTABLE", "UNF", "NOINDEX")
"""FT.CREATE expects these flags in this order, after all other options of a field."""
_VECTOR_FLAGS = frozenset({"INDEXMISSING", "INDEXEMPTY", *_LAST_FLAGS})
_REQUESTED_COMPRESSIONS = {"GlobalSQ8": "LVQ8"}
"""FT.CREATE rejects the name of the fallback that Redis reports if it lacks Intel's compressions."""


def create_args(info_reply: Any) -> tuple[bytes, ...]:
    """Return the arguments that follow the index name. Raises ValueError if the reply lacks any."""
    try:
        info = named_fields(info_reply)
        args = [*_definition_args(named_fields(info["index_definition"])), *info.get("index_options", ())]
        if "stopwords_list" in info:
            args += ["STOPWORDS", len(info["stopwords_list"]), *info["stopwords_list"]]
        args += ["SCHEMA", *(arg for field in info["attributes"] for arg in _field_args(field))]
    except KeyError as exc:
        raise ValueError(f"FT.INFO does not report its {exc.args[0]}") from exc
    except (TypeError, AttributeError, ValueError) as exc:
        raise ValueError(f"the reply of FT.INFO has an unknown format ({exc})") from exc
    return tuple(
        arg if isinstance(arg, bytes) else str(arg).encode("utf-8", "surrogateescape") for arg in args
    )


def _definition_args(definition: dict[str, Any]) -> Iterator[Any]:
    prefixes = definition.pop("prefixes")
    definition.pop("indexes_all", None)  # a property of the index's memory layout, not of its results
    for name, value in definition.items():
        if name not in _REPORTED_DEFAULTS or decode(value) != _REPORTED_DEFAULTS[name]:
            yield from (_DEFINITION_OPTIONS.get(name, name.upper()), value)
    if prefixes and all(prefixes):  # an empty prefix matches every key, which is the default
        yield from ("PREFIX", len(prefixes), *prefixes)


def _field_args(field: Any) -> list[Any]:
    properties, flags = _split_map(field) if isinstance(field, dict) else _split_list(field)
    kind = decode(properties.pop("type")).upper()
    args = [properties.pop("identifier"), "AS", properties.pop("attribute"), kind]
    if kind == "VECTOR":
        args += _vector_args(properties)
    else:
        # A tag field of a JSON index has no separator by default, which is reported as an empty one.
        args += [
            arg
            for name, value in properties.items()
            if value not in (b"", "")
            for arg in (name.upper(), value)
        ]
    if kind not in ("TEXT", "TAG"):
        flags = [flag for flag in flags if flag != "UNF"]  # reported for every sortable number
    return args + sorted(flags, key=lambda flag: _LAST_FLAGS.index(flag) if flag in _LAST_FLAGS else -1)


def _split_map(field: Mapping[Any, Any]) -> tuple[dict[str, Any], list[str]]:
    properties = named_fields(field)
    return properties, [decode(flag).upper() for flag in properties.pop("flags", ())]


def _split_list(field: Sequence[Any]) -> tuple[dict[str, Any], list[str]]:
    properties: dict[str, Any] = {}
    flags = []
    items = iter(field)
    for item in items:
        name = decode(item)
        is_vector = decode(properties.get("type", "")).upper() == "VECTOR"
        if name.lower() in _FIELD_PROPERTIES or (is_vector and name.upper() not in _VECTOR_FLAGS):
            properties[name.lower()] = next(items, b"")
        else:
            flags.append(name.upper())
    return properties, flags


def _vector_args(properties: dict[str, Any]) -> list[Any]:
    algorithm = properties.pop("algorithm")
    args = ["TYPE", properties.pop("data_type")]
    compression = decode(properties.pop("compression", "NO_COMPRESSION"))
    if compression != "NO_COMPRESSION":
        args += ["COMPRESSION", _REQUESTED_COMPRESSIONS.get(compression, compression)]
    # Redis accepts REDUCE only with LeanVec, and reports 0 if it was not given.
    reduced_dimensions = int(properties.pop("reduced_dim", 0))
    if reduced_dimensions and compression.startswith("LeanVec"):
        args += ["REDUCE", reduced_dimensions]
    args += [arg for name, value in properties.items() for arg in (name.upper(), value)]
    return [algorithm, len(args), *args]
