"""Detects the captured variables that are assigned after a closure was decorated."""

from collections.abc import Callable, Mapping
from typing import Any

from pycluster.client.patterns.cache.naming import UNASSIGNED, FunctionName, contents_of


class CapturedVariables:
    """Watches the variables of a closure that has a default key.

    The key has the values from the time of decoration, as in all releases. Later values go into the variant.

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

    def marks(self, _args: tuple[Any, ...], _kwargs: Mapping[str, Any]) -> str:
        """Return a call's marks for the variables that have changed since decoration. Raises UsageError."""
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

    def _update(self) -> str:
        current, cells = self._name.without_values(self._function), []
        for at, (variable, cell, original) in enumerate(self._name.inputs()):
            cells.append((cell, value := contents_of(cell)))
            if value is not original:
                current.marks += f"[{at}]"
                current.add_marks({variable: [] if value is UNASSIGNED else value})
        self._check(current)
        self._state = cells + [(cell, value) for _, cell, value in current.inputs()], current.marks
        return current.marks
