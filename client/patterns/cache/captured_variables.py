"""Detects the captured variables that are assigned or filled after a closure was decorated."""

import types
from collections.abc import Callable, Mapping
from typing import Any

from pycluster.client.patterns.cache.arguments import is_scalar_value
from pycluster.client.patterns.cache.naming import UNASSIGNED, FunctionName, contents_of


class CapturedVariables:
    """Watches the variables of a closure that has a default key.

    The key has the values from the time of decoration, as in all releases. Later values go into the variant.
    So do the contents of a captured object at the first call, because an application factory may fill it
    after the decoration. From then on, the object counts as a source of data, like a database.

    Args:
        function: The closure.
        name: Its name at the time of decoration.
        check: Raises UsageError if a name has a value that cannot be part of a key.
    """

    def __init__(
        self, function: Callable[..., Any], name: FunctionName, check: Callable[[FunctionName], None]
    ) -> None:
        self._function, self._name, self._check = function, name, check
        self._state = [(cell, value) for _, cell, value in name.inputs()], ""
        self._decorated: dict[int, FunctionName] | None = {
            at: self._contents(at, value)
            for at, (_, _, value) in enumerate(name.inputs())
            if not (value is UNASSIGNED or type(value) is types.FunctionType or is_scalar_value(value))
        } or None
        self._filled = ""

    def marks(self, _args: tuple[Any, ...], _kwargs: Mapping[str, Any]) -> str:
        """Return a call's marks for the variables that have changed since decoration. Raises UsageError."""
        if (decorated := self._decorated) is not None:
            self._settle(decorated)
        cells, marks = self._state
        try:
            for cell, value in cells:
                if cell.cell_contents is not value:
                    break
            else:
                return marks
        except ValueError:  # a variable has no value
            if all(contents_of(cell) is value for cell, value in cells):
                return marks
        return self._update()

    def _settle(self, decorated: Mapping[int, FunctionName]) -> None:
        """Record the captured objects whose contents have changed since decoration."""
        filled = ""
        for at, (_, cell, value) in enumerate(self._name.inputs()):
            if at in decorated and contents_of(cell) is value:
                current = self._contents(at, value)
                if (current.marks, current.keyless) != (decorated[at].marks, decorated[at].keyless):
                    self._check(current)
                    filled += f"[{at}]{current.marks}"
        if self._decorated is not None:  # else another thread's call may have changed them already
            self._filled, self._state = filled, (self._state[0], filled)
            self._decorated = None

    def _contents(self, at: int, value: Any) -> FunctionName:
        name = self._name.without_values(self._function)
        name.add_marks({self._name.inputs()[at][0]: value})
        return name

    def _update(self) -> str:
        current, cells = self._name.without_values(self._function), []
        current.marks = self._filled
        for at, (variable, cell, original) in enumerate(self._name.inputs()):
            cells.append((cell, value := contents_of(cell)))
            if value is not original:
                current.marks += f"[{at}]"
                current.add_marks({variable: [] if value is UNASSIGNED else value})
        self._check(current)
        self._state = cells + [(cell, value) for _, cell, value in current.inputs()], current.marks
        return current.marks
