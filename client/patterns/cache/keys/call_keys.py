"""Builds the cache key and tags of a call from its arguments."""

import enum
import functools
import inspect
import string
import uuid
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.arguments import (
    PRIMITIVE_TYPES,
    NoEncodingError,
    encode_argument,
    shorten,
)
from pycluster.client.patterns.cache.keys.captured_variables import CapturedVariables
from pycluster.client.patterns.cache.keys.decorators import check_decorators, supplied_error
from pycluster.client.patterns.cache.keys.function_registry import FunctionRegistry
from pycluster.client.patterns.cache.keys.key_errors import argument_error, check_default_key
from pycluster.client.patterns.cache.keys.key_patterns import KeyPattern
from pycluster.client.patterns.cache.keys.key_templates import KeyTemplate, parameter_of, placeholder_names
from pycluster.client.patterns.cache.keys.naming import UNASSIGNED, FunctionName
from pycluster.client.patterns.cache.keys.omitted_parameters import OmittedParameters
from pycluster.client.patterns.cache.keys.signatures import signature_of
from pycluster.client.patterns.cache.keys.unicode_escapes import escape_recent_characters
from pycluster.client.patterns.cache.tags import encode_variant, extend_variant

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
        ignore: The parameters and captured variables that do not affect the result.
        supplied: The parameters that the function's decorators supply, or None if they are not declared.

    Attributes:
        fixed_prefix: The text after ``prefix`` with which all of the function's keys start. It may be empty.
        pattern: The pattern of the key template, or None.

    Raises:
        UsageError: a template or ``ignore`` has an unknown name, a decorator requires ``supplied``, or a
            template is required because the function depends on an object or has another function's name.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        template: str | None,
        tags: Sequence[str],
        prefix: str = "",
        registry: FunctionRegistry | None = None,
        ignore: Sequence[str] = (),
        supplied: Sequence[str] | None = None,
    ) -> None:
        if isinstance(tags, str):
            raise UsageError(f"tags must be a list of templates, not a string; use [{tags!r}]")
        for option, names in (("ignore", ignore), ("supplied", supplied)):
            if isinstance(names, str):
                raise UsageError(f"{option} must be a list of names, not a string; use [{names!r}]")
        self._signature, self._ignore = signature_of(function), tuple(ignore)
        self._function = function_name = FunctionName.of(function, self._ignore)
        check_decorators(
            function, function_name.text.partition("[")[0], supplied, ignore if template is None else None
        )
        self._supplied = tuple(supplied or ())
        parameters = self._signature.parameters
        self._keyed = tuple(name for name in parameters if name not in self._ignore)
        self._in_key = (
            self._keyed if template is None else tuple(map(parameter_of, placeholder_names(template)))
        )
        self._omitted = OmittedParameters(function, function_name.text, self._signature, self._in_key)
        self._inputs: dict[str, None] = dict.fromkeys(self._keyed if template is None else ())
        if template is None and (used := [name for name in self._supplied if name not in self._ignore]):
            raise supplied_error(function_name.text, used, self._ignore)
        if template is not None:
            self._add_template(template)
        for tag in tags:
            self._add_template(tag)
        self._check_ignore(template)
        self.pattern = None
        self._marks: Callable[[], str] | None = None
        if template is None:
            check = functools.partial(check_default_key, definition=function, ignore=self._ignore)
            check(function_name)
            if function_name.cells:
                self._marks = CapturedVariables(function, function_name, check).marks
        else:
            patterns = {} if registry is None else registry.patterns
            self.pattern = patterns[template] = KeyPattern(template, function, patterns)
        if registry is not None:
            if template is None:
                registry.add(function_name)
            else:
                registry.add_template(template, function_name.text)
        self._tags = tuple(tags)
        # Most calls pass all arguments positionally and can skip `Signature.bind`.
        simple = all(one.kind is one.POSITIONAL_OR_KEYWORD for one in parameters.values())
        self._names = tuple(parameters) if simple else None
        self._defaults = {name: one.default for name, one in parameters.items()} | dict.fromkeys(
            self._supplied
        )
        # A decorator may shift the positional arguments from a supplied parameter onwards.
        positional = [name for name, one in parameters.items() if one.kind < one.KEYWORD_ONLY]
        self._shifted = next((name for name in positional if name in self._supplied), "")
        self._positional_max = positional.index(self._shifted) if self._shifted else len(positional)
        self._template = None if template is None else KeyTemplate(template, self._defaults)
        self._count = len(parameters) if simple and not self._shifted else None
        self._keyed_count = self._count if len(self._keyed) == self._count else None
        self.fixed_prefix = self._template.fixed_prefix if self._template else f"{function_name.text}:"
        self._prefix, self._start = prefix, prefix + self.fixed_prefix
        self._variant = encode_variant(function_name.marks)
        self._variadic = next((one.name for one in parameters.values() if one.kind is one.VAR_POSITIONAL), "")
        self.identify = self._identify if self._marks is None else self._identify_marked
        """Returns a call's key, and its :attr:`Tags.variant`, which tells apart calls with the same key."""

    def key(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str:
        """Return the key that ``invalidate`` deletes. Arguments that the key omits are optional.

        Raises UsageError, or TypeError if the arguments do not fit the signature.
        """
        self._omitted.check_reference(args, kwargs)
        return self._identify(*self._complete(args, kwargs))[0]

    def _identify_marked(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[str, bytes]:
        marks = self._marks and self._marks()
        key, variant = self._identify(args, kwargs)
        return key, extend_variant(variant, marks) if marks else variant

    def _identify(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[str, bytes]:
        if self._template is not None:
            text, variant = self._template.fill(self._bind(args, kwargs))
            return self._prefix + text, variant
        if kwargs or len(args) != self._keyed_count:
            bound = self._bind(args, kwargs)
            args = tuple([list(bound[one]) if one == self._variadic else bound[one] for one in self._keyed])
        elif len(args) == 1 and type(args[0]) is int:
            return f"{self._start}{args[0]}", self._variant  # fast path for the most common call
        if PRIMITIVE_TYPES.issuperset(map(type, args)):  # the same result as below, in half the time
            return self._start + shorten(escape_recent_characters(",".join(map(repr, args)))), self._variant
        try:
            text, marks = encode_argument(list(args))
        except NoEncodingError as exc:
            arguments = dict(zip(self._keyed, args, strict=True))
            raise argument_error(self._function, self._signature, self._ignore, arguments, exc) from None
        key = self._start + shorten(text[1:-1])
        if not marks:
            return key, self._variant
        # The key of a tuple is also that of a list, and the key of an enum omits its module.
        is_exclusive = any(isinstance(one, (tuple, enum.Enum)) for one in args)
        return key, encode_variant(self._function.marks + marks, is_exclusive=is_exclusive)

    def key_arguments(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[object, ...]:
        """Return the arguments that a call's key identifies, even if it is a digest of them."""
        bound = self._bind(args, kwargs)
        if self._template is not None:
            return self._template.values(bound)
        return tuple([bound[name] for name in self._in_key])

    def schema_getter(self, template: str) -> Callable[[tuple[Any, ...], Mapping[str, Any]], str]:
        """Return a function that fills in ``schema``. Raises UsageError if the key omits a parameter."""
        self._add_template(template)
        for field in placeholder_names(template):
            if (name := parameter_of(field)) not in self._in_key:
                remedy = f"add {{{field}}} to the key" if self._template else f"remove {name!r} from ignore"
                raise UsageError(
                    f"schema {template!r} uses {name}, which the key of {self._function.text} omits; {remedy}"
                )
        return lambda args, kwargs: template.format_map(self._bind(args, kwargs))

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
        fields, resolver = placeholder_names(template), string.Formatter()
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
        fields, resolver = placeholder_names(value), string.Formatter()
        if fields and value == f"{{{fields[0]}}}":
            if fields[0].isidentifier():
                return lambda args, kwargs: self._bind(args, kwargs)[fields[0]]
            return lambda args, kwargs: resolver.get_field(fields[0], (), self._bind(args, kwargs))[0]
        return lambda args, kwargs: value.format_map(self._bind(args, kwargs))

    def memo_key(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[Any, ...] | None:
        """Return the arguments that the key and the templates use, if equal ones always give the same text.

        That rules out mutable arguments, and types whose values can equal others, such as 1.0 and True.
        """
        if self._marks is not None and (marks := self._marks()):
            args = (*map(self._bind(args, kwargs).__getitem__, self._inputs), marks)
        elif kwargs or len(args) != self._count or len(args) != len(self._inputs):
            args = tuple(map(self._bind(args, kwargs).__getitem__, self._inputs))
        for one in args:
            if type(one) not in _MEMOIZED_TYPES:
                return None
        return args

    def _add_template(self, template: str) -> None:
        """Record the parameters that a template uses. Raises UsageError if one is unknown or supplied."""
        parameters, used = self._signature.parameters, set(self._inputs)
        for field in placeholder_names(template):
            name = parameter_of(field)
            if name not in parameters:
                raise UsageError(
                    f"template {template!r} refers to {{{field}}}, but {self._function.text} has no such "
                    "parameter; insert a captured variable with an f-string, and double the other braces"
                )
            if name in self._supplied:
                raise supplied_error(self._function.text, [name], None)
            used.add(name)
        self._inputs = {name: None for name in parameters if name in used}

    def _bind(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Mapping[str, Any]:
        if self._names is not None and len(args) <= self._positional_max:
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
        if self._shifted and len(args) > self._positional_max:
            raise UsageError(
                f"cannot name the positional arguments of {self._function.text} from {self._shifted} "
                "onwards, which another decorator supplies; pass them by keyword, or put `cached` below that "
                "decorator"
            )
        bound = (self._signature.bind_partial if self._supplied else self._signature.bind)(*args, **kwargs)
        bound.apply_defaults()
        if self._supplied and (missing := self._inputs.keys() - bound.arguments.keys()):
            raise TypeError(f"missing a required argument: {min(missing)!r}")
        return bound.arguments

    def _complete(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any]
    ) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
        """Add None for each missing argument that has no default, and that the key omits."""
        for at, one in enumerate(self._signature.parameters.values()):
            if one.name in self._in_key or one.name in self._supplied or one.default is not one.empty:
                continue
            if one.kind is one.POSITIONAL_ONLY and at == len(args):
                args = (*args, None)
            elif one.kind is one.KEYWORD_ONLY or (one.kind is one.POSITIONAL_OR_KEYWORD and at >= len(args)):
                kwargs = {one.name: None, **kwargs}
        return args, kwargs

    def _check_ignore(self, template: str | None) -> None:
        """Raise UsageError if ``ignore`` has a name that is unknown, or that the key template uses."""
        # A helper that is defined later may capture any name.
        is_complete = all(value is not UNASSIGNED for _, _, value in self._function.cells)
        for name in self._ignore:
            if is_complete and name not in {
                *self._signature.parameters,
                *self._function.ignored,
                *self._supplied,
            }:
                raise UsageError(
                    f"ignore lists {name!r}, but {self._function.text} has no such parameter or captured "
                    "variable"
                )
            if name in self._in_key:
                raise UsageError(f"ignore lists {name!r}, but the key {template!r} uses it; remove one")
