"""Builds the cache key and tags of a call from its arguments."""

import enum
import functools
import inspect
import string
import uuid
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.arguments import (
    PRIMITIVE_TYPES,
    NoEncodingError,
    encode_argument,
    is_scalar_value,
    shorten,
)
from pycluster.client.patterns.cache.captured_variables import CapturedVariables
from pycluster.client.patterns.cache.function_registry import FunctionRegistry
from pycluster.client.patterns.cache.key_errors import argument_error, check_default_key
from pycluster.client.patterns.cache.key_patterns import KeyPattern
from pycluster.client.patterns.cache.key_templates import KeyTemplate, parameter_of, placeholder_names
from pycluster.client.patterns.cache.naming import UNASSIGNED, FunctionName, signature_of
from pycluster.client.patterns.cache.omitted_parameters import OmittedParameters
from pycluster.client.patterns.cache.supplied_parameters import supplied_parameters
from pycluster.client.patterns.cache.tags import encode_variant, extend_variant
from pycluster.client.patterns.cache.unicode_escapes import escape_recent_characters
from pycluster.client.patterns.cache.wrappers import Positions, positions_of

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

    Attributes:
        fixed_prefix: The text after ``prefix`` with which all of the function's keys start. It may be empty.
        pattern: The pattern of the key template, or None.

    Raises:
        UsageError: a template or ``ignore`` has an unknown name, or a template is required because the
            function depends on an object or cannot be distinguished from another function.
    """

    def __init__(
        self,
        function: Callable[..., Any],
        template: str | None,
        tags: Sequence[str],
        prefix: str = "",
        registry: FunctionRegistry | None = None,
        ignore: Sequence[str] = (),
    ) -> None:
        if isinstance(tags, str):
            raise UsageError(f"tags must be a list of templates, not a string; use [{tags!r}]")
        if isinstance(ignore, str):
            raise UsageError(f"ignore must be a list of names, not a string; use [{ignore!r}]")
        self._signature, self._ignore = signature_of(function), tuple(ignore)
        self._function = function_name = FunctionName.of(function, self._ignore)
        parameters = self._signature.parameters
        self._keyed = tuple(name for name in parameters if name not in self._ignore)
        self._in_key = (
            self._keyed if template is None else tuple(map(parameter_of, placeholder_names(template)))
        )
        positions = positions_of(function)
        owner = getattr(function, "__qualname__", "").rpartition(".")[0]
        self._omitted = OmittedParameters(function_name.text, owner, self._signature, self._in_key, positions)
        if len(self._keyed) < len(parameters):
            self._omitted.require_names()
        self._inputs: dict[str, None] = dict.fromkeys(self._keyed if template is None else ())
        self._supplied = supplied_parameters(function)
        self._check_supplied()
        if template is not None:
            self._add_template(template, is_key=True)
        for tag in tags:
            self._add_template(tag)
        self._check_ignore(template)
        self.pattern, self._captured = None, None
        if template is None:
            check = functools.partial(check_default_key, signature=self._signature, ignore=self._ignore)
            check(function_name)
            if function_name.inputs():
                self._captured = CapturedVariables(function, function_name, check)
        else:
            patterns = {} if registry is None else registry.patterns
            self.pattern = patterns[template] = KeyPattern(template, self._signature, patterns)
        if registry is not None:
            if template is None:
                registry.add(function_name)
            else:
                registry.add_template(template, function_name.text)
        self._tags = tuple(tags)
        # Most calls pass all arguments positionally and can skip `Signature.bind`.
        simple = all(one.kind is one.POSITIONAL_OR_KEYWORD for one in parameters.values())
        self._names = tuple(parameters) if simple else None
        self._defaults = {name: one.default for name, one in parameters.items()}
        self._template = None if template is None else KeyTemplate(template, self._defaults)
        self._count = len(parameters) if simple else None
        self._keyed_count = self._count if len(self._keyed) == self._count else None
        self.fixed_prefix = self._template.fixed_prefix if self._template else f"{function_name.text}:"
        self._prefix, self._start = prefix, prefix + self.fixed_prefix
        self._variant = encode_variant(function_name.marks)
        self._variadic = next((one.name for one in parameters.values() if one.kind is one.VAR_POSITIONAL), "")
        self._is_wrapped = positions is not Positions.KEPT
        self._marks: Callable[[tuple[Any, ...], Mapping[str, Any]], str] | None = None
        if self._captured is not None:
            self._marks = self._captured.marks
        if self._is_wrapped:
            self._marks = self._marks_of_wrapped
        self.identify = self._identify if self._marks is None else self._identify_marked
        """Returns a call's key, and its :attr:`Tags.variant`, which tells apart calls with the same key."""

    def key(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str:
        """Return the key that ``invalidate`` deletes. Arguments that the key omits are optional.

        Raises UsageError, or TypeError if the arguments do not fit the signature.
        """
        self._omitted.check_reference(args, kwargs)
        return self._identify(*self._complete(args, kwargs, self._in_key))[0]

    def _marks_of_wrapped(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str:
        marks = self._omitted.check_wrapped_call(args, kwargs)
        return marks if self._captured is None else marks + self._captured.marks(args, kwargs)

    def _identify_marked(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> tuple[str, bytes]:
        marks = self._marks and self._marks(args, kwargs)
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
        """Return the scalar arguments that are part of a call's key, which may be a digest of them."""
        bound = self._bind(args, kwargs)
        return tuple([bound[name] for name in self._in_key if is_scalar_value(bound[name])])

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
        if self._marks is not None and (marks := self._marks(args, kwargs)):
            args = (*map(self._bind(args, kwargs).__getitem__, self._inputs), marks)
        elif kwargs or len(args) != self._count or len(args) != len(self._inputs):
            args = tuple(map(self._bind(args, kwargs).__getitem__, self._inputs))
        for one in args:
            if type(one) not in _MEMOIZED_TYPES:
                return None
        return args

    def _add_template(self, template: str, *, is_key: bool = False) -> None:
        """Record the parameters that a template uses. Raises UsageError if the function lacks one."""
        parameters, used = self._signature.parameters, set(self._inputs)
        for field in placeholder_names(template):
            name = parameter_of(field)
            if name not in parameters:
                raise UsageError(
                    f"template {template!r} refers to {{{field}}}, but {self._function.text} has no such "
                    "parameter; insert a captured variable with an f-string, and double the other braces"
                )
            used.add(name)
            self._omitted.require_names()
            if not is_key:
                self._omitted.require_exact_names()
        self._inputs = {name: None for name in parameters if name in used}
        self._check_supplied()

    def _check_supplied(self) -> None:
        """Raise UsageError if a key or a template could get another value than the function does."""
        if names := [name for name in self._inputs if name in self._supplied]:
            raise self._supplied_error(f"another decorator may supply {' and '.join(names)}")

    def _supplied_error(self, cause: str) -> UsageError:
        return UsageError(
            f"cannot identify the calls of {self._function.text}, because {cause}; put `cached` below that "
            "decorator"
        )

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
        if self._is_wrapped or self._supplied:  # the wrapper may supply the missing arguments
            args, kwargs = self._complete(args, kwargs, self._inputs)
            given = self._signature.bind_partial(*args, **kwargs)
            given.apply_defaults()
            if missing := [name for name in self._inputs if name not in given.arguments]:
                raise self._supplied_error(
                    f"this call omits {' and '.join(missing)}, which another decorator may supply"
                )
            return given.arguments
        bound = self._signature.bind(*args, **kwargs)
        bound.apply_defaults()
        return bound.arguments

    def _complete(
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], required: Collection[str]
    ) -> tuple[tuple[Any, ...], Mapping[str, Any]]:
        """Add None for each missing argument that has no default and is not in ``required``."""
        for at, one in enumerate(self._signature.parameters.values()):
            if one.name in required or one.default is not one.empty:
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
            if is_complete and name not in self._signature.parameters and name not in self._function.ignored:
                raise UsageError(
                    f"ignore lists {name!r}, but {self._function.text} has no such parameter or captured "
                    "variable"
                )
            if name in self._in_key:
                raise UsageError(f"ignore lists {name!r}, but the key {template!r} uses it; remove one")
