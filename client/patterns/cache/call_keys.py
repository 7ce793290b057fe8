"""Builds the cache key and tags of a call from its arguments."""

import functools
import hashlib
import inspect
import logging
import re
import string
import uuid
from annotationlib import Format
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.naming import (
    PRIMITIVE_TYPES,
    FunctionName,
    FunctionRegistry,
    argument_repr,
    type_marks,
)
from pycluster.client.patterns.cache.tags import encode_variant

log = logging.getLogger(__name__)

ARGS_LENGTH_MAX: Final = 200
"""Longer argument strings are hashed, because keys use memory too."""
_ADDRESS_TEXT: Final = " object at 0x"
_MEMOIZED_TYPES: Final = frozenset({int, str, type(None), uuid.UUID})


class CallKeys:
    """Builds the cache keys and tags for calls of one function.

    Args:
        function: The cached function.
        template: A key template with parameter names in braces, such as ``"user:{user_id}"``. If None, keys
            are derived from the function's name and all its arguments.
        tags: Tag templates in the same format.
        prefix: Prepended to every key.
        registry: The registry of the cache's functions, used to detect key collisions.

    Raises:
        UsageError: a template refers to an unknown parameter, or a template is required because the function
            takes ``self`` or cannot be distinguished from another function.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        template: str | None,
        tags: Sequence[str],
        prefix: str = "",
        registry: FunctionRegistry | None = None,
    ) -> None:
        if isinstance(tags, str):
            raise UsageError(f"tags must be a list of templates, not a string; use [{tags!r}]")
        try:
            self._signature = inspect.signature(function, annotation_format=Format.FORWARDREF)
        except ValueError as exc:  # some functions implemented in C have no signature
            raise UsageError(f"cannot inspect the signature of {function!r}: {exc}") from exc
        function_name = FunctionName.of(function)
        self._function = name = function_name.text
        parameters = self._signature.parameters
        self._inputs: dict[str, None] = dict.fromkeys(parameters if template is None else ())
        for text in (*(() if template is None else (template,)), *tags):
            self._add_template(text)
        if template is None and next(iter(parameters), None) in ("self", "cls"):
            short = name.rpartition(".")[2]
            raise UsageError(
                f'{name} is a method and needs an explicit key, such as key="{short}:{{self.id}}"'
            )
        if template is None:
            _check_auto_key(function_name, parameters)
        if registry is not None:
            if template is None:
                registry.add(function_name)
            else:
                registry.add_template(template, name)
        self._template, self._tags = template, tuple(tags)
        self._inner_fields = _inner_fields(template or "")
        # Most calls pass all arguments positionally and can skip `Signature.bind`.
        simple = all(one.kind is one.POSITIONAL_OR_KEYWORD for one in parameters.values())
        self._names = tuple(parameters) if simple else None
        self._defaults = {name: one.default for name, one in parameters.items()}
        self._count = len(parameters) if simple else None
        self._prefix, self._name = prefix, prefix + name
        self._function_marks = function_name.type_marks
        self._variant = encode_variant(self._function_marks)
        self._variadic = next((one.name for one in parameters.values() if one.kind is one.VAR_POSITIONAL), "")

    def key(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str:
        """Return the key for a call. Raises UsageError, or TypeError if the arguments do not fit the
        signature.
        """
        return self.identify(args, kwargs)[0]

    def identify(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[str, bytes]:
        """Like :meth:`key`, but also return the call's variant, which tells apart calls with the same key.

        See :attr:`~pycluster.client.patterns.cache.tags.Tags.variant`.
        """
        if self._template is not None:
            bound = self._bind(args, kwargs)
            text = self._template.format_map(bound)
            if _ADDRESS_TEXT in text:
                _reject_addresses(self._template, (), bound)
            return self._prefix + text, _template_variant(
                self._inner_fields, bound
            ) if self._inner_fields else b""
        if len(args) == 1 and type(args[0]) is int and not kwargs and self._count == 1:
            return f"{self._name}:{args[0]}", self._variant  # fast path for the most common call
        if kwargs or self._names is None or len(args) != len(self._names):
            named = self._bind(args, kwargs).items()
            args = tuple([list(one) if name == self._variadic else one for name, one in named])
        text = ",".join(
            [repr(one) if type(one) in PRIMITIVE_TYPES else self._argument_text(one) for one in args]
        )
        if len(text) > ARGS_LENGTH_MAX:
            text = hashlib.blake2b(text.encode("utf-8", "surrogateescape"), digest_size=20).hexdigest()
        marks = "" if PRIMITIVE_TYPES.issuperset(map(type, args)) else type_marks(list(args))
        variant = encode_variant(self._function_marks + marks) if marks else self._variant
        return f"{self._name}:{text}", variant

    def tags(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the tags for a call."""
        if not self._tags:
            return ()
        bound = self._bind(args, kwargs)
        return tuple(tag.format_map(bound) for tag in self._tags)

    def formatter(
        self, template: str, accepts: Callable[[Any], bool]
    ) -> Callable[[tuple[Any, ...], Mapping[str, Any]], str | None]:
        """Return a function that fills in ``template`` for a call. Raises UsageError if it is invalid.

        That function returns None if ``accepts`` rejects the value of a placeholder.
        """
        self._add_template(template)
        fields, resolver = _placeholder_names(template), string.Formatter()
        if not fields:
            raise UsageError(
                f'template {template!r} must contain a parameter in braces, such as "{{user_id}}"'
            )

        def fill_in(args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str | None:
            bound = self._bind(args, kwargs)
            is_accepted = all(accepts(resolver.get_field(field, (), bound)[0]) for field in fields)
            return template.format_map(bound) if is_accepted else None

        return fill_in

    def value_getter(self, value: Any) -> Callable[[tuple[Any, ...], Mapping[str, Any]], Any]:
        """Return a function that evaluates ``value`` for a call. Raises UsageError for an invalid template.

        A string is a template. A single placeholder gives the argument itself, not its text.
        """
        if isinstance(value, (list, tuple, set, frozenset)):
            getters = [self.value_getter(one) for one in value]
            return lambda args, kwargs: [getter(args, kwargs) for getter in getters]
        if type(value) is not str:
            return lambda _args, _kwargs: value
        self._add_template(value)
        fields, resolver = _placeholder_names(value), string.Formatter()
        if fields and value == f"{{{fields[0]}}}":
            if fields[0].isidentifier():
                return lambda args, kwargs: self._bind(args, kwargs)[fields[0]]
            return lambda args, kwargs: resolver.get_field(fields[0], (), self._bind(args, kwargs))[0]
        return lambda args, kwargs: value.format_map(self._bind(args, kwargs))

    def memo_key(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[Any, ...] | None:
        """Return the arguments that the key and the templates use, if equal ones always give the same text.

        That rules out mutable arguments, and types whose values can equal others, such as 1.0 and True.
        """
        if kwargs or len(args) != self._count or len(args) != len(self._inputs):
            args = tuple(map(self._bind(args, kwargs).__getitem__, self._inputs))
        for one in args:
            if type(one) not in _MEMOIZED_TYPES:
                return None
        return args

    def _add_template(self, template: str) -> None:
        """Record the parameters that a template uses. Raises UsageError if the function lacks one."""
        parameters, used = self._signature.parameters, set(self._inputs)
        for field in _placeholder_names(template):
            name = field.partition(".")[0].partition("[")[0]
            if name not in parameters:
                raise UsageError(
                    f"template {template!r} refers to {{{field}}}, but {self._function} has no such parameter"
                )
            used.add(name)
        self._inputs = {name: None for name in parameters if name in used}

    def _bind(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Mapping[str, Any]:
        if self._names is not None and len(args) <= len(self._names):
            named = dict(zip(self._names, args))  # noqa: B905  # a keyword argument doubles the cost of `zip`
            if not kwargs and len(args) == self._count:
                return named
            unused = len(kwargs)
            for name in self._names[len(args) :]:
                unused -= name in kwargs
                named[name] = kwargs.get(name, self._defaults[name])
                if named[name] is inspect.Parameter.empty:
                    break
            else:
                if not unused:
                    return named
        bound = self._signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return bound.arguments

    def _argument_text(self, value: Any) -> str:
        """Return a stable string representation of an argument. Raises UsageError if there is none."""
        try:
            text = argument_repr(value)
        except RecursionError:  # self-referential value
            text = None
        if text is None:
            raise UsageError(
                f"cannot derive a cache key for {self._function} from an argument of type "
                f'{type(value).__name__}; pass an explicit key, such as key="user:{{user.id}}"'
            )
        return text


def _inner_fields(template: str) -> list[tuple[str, str]]:
    """Return each placeholder except the last, with the text that separates it from the next."""
    fields: list[tuple[str, str]] = []
    for literal, name, spec, conversion in string.Formatter().parse(template):
        if fields:
            fields[-1] = fields[-1][0], fields[-1][1] + literal
        if name is not None:
            fields.append((f"{{{name}{f'!{conversion}' if conversion else ''}:{spec}}}", ""))
    return fields[:-1]


def _template_variant(fields: Sequence[tuple[str, str]], bound: Mapping[str, Any]) -> bytes:
    """Tell apart calls such as ``("a:b", "c")`` and ``("a", "b:c")`` for the template ``"{x}:{y}"``.

    Only the call whose arguments end at the first separators has no variant.
    """
    texts = [(field.format_map(bound), separator) for field, separator in fields]
    if all((text + separator).find(separator) == len(text) for text, separator in texts):
        return b""
    return encode_variant(str([len(text) for text, _ in texts]))


def _check_auto_key(function_name: FunctionName, parameters: Mapping[str, inspect.Parameter]) -> None:
    """Raise UsageError if a function's results depend on an object that may differ between processes."""
    if "self" in function_name.unrepresentable:
        raise UsageError(
            f"{function_name.text} is bound to an object and needs an explicit key, "
            'such as key="user:{user_id}"'
        )
    defaults = [
        name
        for name, one in parameters.items()
        if one.default is not one.empty and argument_repr(one.default) is None
    ]
    if function_name.captured:
        # Only warn: this is usually a connection whose identity is irrelevant, and existing programs must
        # keep working.
        log.warning(
            "%s depends on %s, which is not part of its cache key: processes with a different "
            "value will share its results unless you pass an explicit key",
            function_name.text,
            " and ".join(function_name.captured),
        )
    if unrepresentable := [*function_name.unrepresentable, *defaults]:
        raise UsageError(
            f"{function_name.text} depends on {' and '.join(unrepresentable)}, "
            "which may differ between processes; "
            'pass an explicit key, such as key="user:{user_id}"'
        )


def batch_key(template: str, name: Any) -> str:
    """Fill in a multi-key template. Raises UsageError if the key would contain a memory address."""
    text = template.format(name)
    if _ADDRESS_TEXT in text:
        _reject_addresses(template, (name,), {})
    return text


def _reject_addresses(template: str, args: Sequence[Any], kwargs: Mapping[str, Any]) -> None:
    """Raise UsageError if a placeholder formats as a memory address, which a later object can reuse."""
    for field in _placeholder_names(template):
        is_unnamed = field[:1] in ("", ".", "[")
        value = string.Formatter().get_field(f"0{field}" if is_unnamed else field, args, kwargs)[0]
        if _ADDRESS_TEXT in format(value) and _has_address(value):
            raise UsageError(
                f"key template {template!r} formats {{{field}}} as a memory address, which different objects "
                'can share; name an attribute instead, such as "{user.id}"'
            )


def _has_address(value: Any) -> bool:
    if isinstance(value, (list, tuple, set, frozenset, dict)):
        return any(map(_has_address, value.items() if isinstance(value, dict) else value))
    return repr(value) == object.__repr__(value)


@functools.lru_cache(maxsize=256)
def check_id_placeholder(template: str) -> None:
    """Raise UsageError unless a multi-key template identifies each value with a ``{}`` placeholder."""
    fields = _placeholder_names(template)
    names = [re.split(r"[.\[]", field, maxsplit=1)[0] for field in fields]
    if names != [""] and not (names and set(names) == {"0"}):
        raise UsageError(
            f"key template {template!r} must identify each value with an unnamed placeholder, such as "
            f'"user:{{}}"'
        )


def _placeholder_names(template: str) -> list[str]:
    """Return the placeholder names in a template. Raises UsageError if the template is invalid."""
    if not isinstance(template, str):
        raise UsageError(
            f'key and tags must be strings, such as "user:{{user_id}}", not {type(template).__name__}'
        )
    try:
        return [field for _, field, _, _ in string.Formatter().parse(template) if field is not None]
    except ValueError as exc:
        raise UsageError(f"invalid template {template!r}: {exc}") from exc
