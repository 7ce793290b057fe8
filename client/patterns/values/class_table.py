"""Decides which classes a function's results may contain, and finds them by their stored tags."""

from collections.abc import Iterator
from typing import Final

from pycluster.client.patterns.errors import OutdatedResultError
from pycluster.client.patterns.values.classes import AnnotatedClasses, class_tag
from pycluster.client.patterns.values.derived_classes import derived_classes
from pycluster.client.patterns.values.layouts import refusal_reason
from pycluster.client.patterns.values.library_types import frame_form
from pycluster.client.patterns.values.redefinitions import bindings_of

_NOT_ADMITTED: Final = "no annotation names; annotate the function, such as `-> list[User]`, or the attribute"
_LAMBDA_REMEDY: Final = " (replace a lambda with `functools.partial` or a named function)"


class ClassTable:
    """The classes that a function's results may contain.

    These are the classes of its annotation, their subclasses, the classes in the fields of a subclass,
    and the classes that the initializing code of all these refers to. A subclass of a frame does not count,
    because its fields would admit the internals of its library.

    Attributes:
        tags: The tag of each class that a result has contained so far.
        bindings: The global variables that define those classes and the annotated classes.
    """

    def __init__(self, annotated: AnnotatedClasses) -> None:
        self._annotated, self._undefined = frozenset(annotated.definitions), annotated.undefined
        self._by_tag: dict[str, type] = {}
        self._derived: set[type] = set()
        self._searched: set[type] = set()
        self.tags: dict[type, str] = {}
        self.bindings = bindings_of(self._annotated)

    def refusal(self, kind: type) -> str | None:
        """Return why a class may not appear, or None if it may."""
        if reason := refusal_reason(kind, is_derived=True):
            return reason
        if hasattr(kind, "__del__") and kind not in self._annotated:
            return "has a finalizer, so an annotation must name the class itself"
        if reason := refusal_reason(kind):
            *_, derived = self._generations()
            return None if kind in derived else reason
        if any(kind in classes for classes in self._generations()):
            return None
        if kind.__module__.partition(".")[0] in ("pandas", "polars"):
            return "is not a supported type of its library; convert it, as with `collect` or `to_dense`"
        bases = {base.__name__ for base in kind.__mro__}
        if name := next((one for one in sorted(self._undefined) if one.rpartition(".")[2] in bases), None):
            return (
                f"an annotation names as `{name}`, but that name is not defined at run time; "
                "import it at the top of the module, outside `if TYPE_CHECKING`"
            )
        if self._undefined:  # one of them may be an alias of the class
            return (
                f"no annotation names at run time; import `{'` and `'.join(sorted(self._undefined))}` at the "
                "top of the module, outside `if TYPE_CHECKING`, or add the class to the annotation"
            )
        return _NOT_ADMITTED if self._annotated else _NOT_ADMITTED + _LAMBDA_REMEDY

    def register(self, tag: str, kind: type) -> bool:
        """Record the tag of a class. Return False if it belongs to another class."""
        if self._by_tag.setdefault(tag, kind) is not kind:
            return False
        if kind not in self.tags and kind not in self._annotated:
            self.bindings += bindings_of([kind])
        self.tags[kind] = tag
        return True

    def find(self, tag: str) -> type:
        """Return the class with this tag, which never selects an import. Raises OutdatedResultError."""
        if tag in self._by_tag:
            return self._by_tag[tag]
        name = tag.partition(":")[2].rpartition(":")[0]
        for classes in self._generations():
            match [one for one in classes if one.__name__ == name and class_tag(one) == tag]:
                case [kind] if self.refusal(kind) is None:
                    self.register(tag, kind)
                    return kind
        raise OutdatedResultError

    def _generations(self) -> Iterator[set[type]]:
        """Yield the admitted classes that exist now, starting with those whose search costs least."""
        seen, named = set[type](), set(self._annotated)
        while named:
            yield named
            subclasses, pending = set[type](), [one for one in named if not frame_form(one)]
            while pending:
                found = set[type](type.__subclasses__(pending.pop())) - subclasses - named - seen
                subclasses |= found
                pending += found
            yield subclasses
            seen |= named | subclasses
            named = {one for kind in subclasses for one in AnnotatedClasses(kind).definitions} - seen
        if seen != self._searched:
            self._derived, self._searched = derived_classes(seen), seen
        yield self._derived
