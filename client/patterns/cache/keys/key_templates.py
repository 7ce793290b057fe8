"""Fills in key templates, such as ``"user:{user_id}"``, so that different arguments never share a result."""

import collections
import enum
import functools
import re
import string
import uuid
from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.arguments import (
    ADDRESS_TEXT,
    NoEncodingError,
    encode_argument,
    enum_repr,
    has_encoding,
    is_scalar,
    is_scalar_value,
    qualified_name,
    shorten,
)
from pycluster.client.patterns.cache.keys.key_errors import suggest_values
from pycluster.client.patterns.cache.keys.passed_connections import is_connection
from pycluster.client.patterns.cache.keys.unicode_escapes import escape_recent_characters
from pycluster.client.patterns.cache.tags import Tags, encode_variant

_FORMATTER: Final = string.Formatter()
_MATCH_INTEGER_OR_UUID: Final = re.compile(
    r"0|-?[1-9][0-9]*|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
).fullmatch
_ID: Final = "0"
"""The parameter that stands for the identifier in a multi-key template."""


class _Placeholder(NamedTuple):
    """A placeholder and the literal text that follows it.

    Attributes:
        field: The parameter, with any attributes and indexes.
        parameter: The parameter alone.
        conversion: The letter after ``!``, if any.
        spec: The format specification, or "".
        separator: The text up to the next placeholder.
    """

    field: str
    parameter: str
    conversion: str | None
    spec: str
    separator: str


class KeyTemplate:
    """A parsed key template. Raises UsageError if it is invalid.

    A placeholder with a conversion or a format, such as ``{day:%Y-%m}``, has the text that the user chose.
    Any other placeholder identifies its value exactly. ``defaults`` has the defaults of the parameters.

    Attributes:
        fixed_prefix: The text before the first placeholder.
    """

    def __init__(self, template: str, defaults: Mapping[str, Any] = frozendict()) -> None:
        placeholder_names(template)
        self._defaults = defaults
        self._template, self.fixed_prefix, self._placeholders = template, "", list[_Placeholder]()
        for literal, field, spec, conversion in _FORMATTER.parse(template):
            if not self._placeholders:
                self.fixed_prefix += literal
            else:
                last = self._placeholders[-1]
                self._placeholders[-1] = last._replace(separator=last.separator + literal)
            if field is not None:
                self._placeholders.append(
                    _Placeholder(field, parameter_of(field), conversion, spec or "", "")
                )

    def fill(self, arguments: Mapping[str, Any]) -> tuple[str, bytes]:
        """Return the key and the variant of a call. Raises UsageError."""
        key, marks, texts = self.fixed_prefix, "", list[str]()
        for field, parameter, conversion, spec, separator in self._placeholders:
            value = arguments[parameter or _ID]
            if field != parameter:
                value = _FORMATTER.get_field(f"0{field[len(parameter) :]}", (value,), {})[0]
            if conversion or spec:
                text = format(_FORMATTER.convert_field(value, conversion), spec.format_map(arguments))
                if ADDRESS_TEXT in text and _has_address(value):
                    raise UsageError(
                        f"key template {self._template!r} formats {{{field}}} as a memory address, which "
                        f"different objects can share; {self._remedy(field, value)}"
                    )
            elif (kind := type(value)) is int or kind is uuid.UUID:
                text = str(value)
            elif kind is str and not _MATCH_INTEGER_OR_UUID(value):
                text = value
            else:  # the text alone means one of the above, as in a key that the application has built
                text, own = self._encode(field, value)
                marks += f"{len(texts)}({own})"
            texts.append(text)
            key += text + separator
        if len(texts) > 1 and self._is_ambiguous(texts):
            return key, encode_variant(f"{[len(text) for text in texts[:-1]]}{marks}", is_exclusive=True)
        return key, encode_variant(marks) if marks else b""

    def values(self, arguments: Mapping[str, Any]) -> tuple[Any, ...]:
        """Return the template, which may have constants, and the values that a call's key has in full."""
        values = [self._template]
        for field, parameter, conversion, spec, _ in self._placeholders:
            value = arguments[field] if field == parameter else _FORMATTER.get_field(field, (), arguments)[0]
            if not spec and (not conversion or is_scalar_value(value)):
                values.append(value)
        return tuple(values)

    def _encode(self, field: str, value: Any) -> tuple[str, str]:
        """Return the text of a value, and marks that identify the value."""
        if isinstance(value, type) and "<" not in value.__qualname__:
            return repr(value), qualified_name(value)
        try:
            text, marks = encode_argument(value)
        except NoEncodingError as exc:
            raise UsageError(
                f"key template {self._template!r} cannot identify {{{field}}}, because {exc} has no exact "
                f"encoding; {self._remedy(field, value)}"
            ) from None
        kind: type = type(value)
        if is_scalar(kind):
            return format(value), text + marks
        readable = _repr_of_scalars(value)
        return shorten(text) if readable is None else escape_recent_characters(readable), text + marks

    def _remedy(self, field: str, value: Any) -> str:
        """Return the advice for a placeholder that cannot identify its value. A ``str`` may omit data."""
        if is_connection(value):
            return "remove the placeholder if the result is the same for every connection"
        if field in self._defaults and value is self._defaults[field]:
            return suggest_values([field])
        example = f", such as {{{field}.id}}" if has_encoding(getattr(value, "id", NotImplemented)) else ""
        return f"name the attributes that identify it{example}"

    def _is_ambiguous(self, texts: list[str]) -> bool:
        """Tell apart calls such as ``("a:b", "c")`` and ``("a", "b:c")`` for the template ``"{x}:{y}"``.

        Only the call whose arguments end at the first separators is not ambiguous.
        """
        for index in range(len(texts) - 1):
            text, separator = texts[index], self._placeholders[index].separator
            if (text + separator).find(separator) != len(text):
                return True
        return False


class BatchKeys:
    """Builds the keys and the tags of ``get_or_load_many``.

    Raises:
        UsageError: ``template`` does not identify each value with ``{}``, or a tag has that placeholder.
    """

    def __init__(self, prefix: str, template: str, tags: Iterable[str]) -> None:
        self._prefix, self._template, self._tags = prefix, _batch_template(template), Tags.of(prefix, tags)
        for tag in self._tags.names:
            if "{}" in tag:
                raise UsageError(
                    f"tag {tag!r} is not a template, because get_or_load_many() gives all values the same "
                    "tags; remove the {}, and invalidate a single value with delete()"
                )

    def identify(self, identifier: Any) -> tuple[str, Tags]:
        """Return the full key and the tags of a value. Raises UsageError."""
        key, variant = self._template.fill({_ID: identifier})
        return self._prefix + key, Tags.of(self._prefix, self._tags.names, variant) if variant else self._tags


@functools.lru_cache(maxsize=256)
def _batch_template(template: str) -> KeyTemplate:
    names = list(map(parameter_of, placeholder_names(template)))
    if names != [""] and set(names) != {_ID}:
        raise UsageError(
            f"key template {template!r} must identify each value with an unnamed placeholder, such as "
            f'"user:{{}}"'
        )
    return KeyTemplate(template)


def placeholder_names(template: str) -> list[str]:
    """Return the placeholder names in a template. Raises UsageError if the template is invalid."""
    if not isinstance(template, str):
        raise UsageError(
            f'key and tags must be strings, such as "user:{{user_id}}", not {type(template).__name__}'
        )
    try:
        return [field for _, field, _, _ in _FORMATTER.parse(template) if field is not None]
    except ValueError as exc:
        raise UsageError(f"invalid template {template!r}: {exc}") from exc


def parameter_of(field: str) -> str:
    """Return the parameter in a placeholder's name, such as ``user`` in ``user.id``."""
    return field.partition(".")[0].partition("[")[0]


def _repr_of_scalars(value: Any) -> str | None:
    """Return the ``repr`` of a scalar, or of nested lists, tuples and dicts of them, or else None."""
    if isinstance(value, enum.Enum):
        return enum_repr(value)
    kind: type = type(value)
    if is_scalar(kind):
        return repr(value)
    if not isinstance(value, (list, tuple, dict)):
        return None
    items, texts = value, []
    if isinstance(value, dict):
        # A multi-dict's own `items` has only one value per key.
        pairs = value.items() if kind is collections.OrderedDict else dict.items(value)
        items = [part for pair in pairs for part in pair]
    for item in items:
        if (text := _repr_of_scalars(item)) is None:
            return None
        texts.append(text)
    if kind is list:
        return f"[{', '.join(texts)}]"
    if kind is tuple:
        return f"({', '.join(texts)}{',' if len(texts) == 1 else ''})"
    if kind is dict:
        return f"{{{', '.join(map('{}: {}'.format, texts[::2], texts[1::2], strict=True))}}}"
    if kind is collections.OrderedDict and value:  # Python 3.12 changed its repr
        return f"OrderedDict([{', '.join(map('({}, {})'.format, texts[::2], texts[1::2], strict=True))}])"
    is_stable = texts == list(map(repr, items)) and ADDRESS_TEXT not in str(value)
    return str(value) if is_stable else None


def _has_address(value: Any) -> bool:
    if isinstance(value, (list, tuple, set, frozenset, dict, frozendict)):
        return any(map(_has_address, value.items() if isinstance(value, Mapping) else value))
    return not isinstance(value, (str, bytes)) and ADDRESS_TEXT in repr(value)
