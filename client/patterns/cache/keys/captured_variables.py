"""Detects the captured variables that are assigned after a closure was decorated."""

from collections.abc import Callable
from typing import Any

from pycluster.client.patterns.cache.keys.key_errors import rebound_error
from pycluster.client.patterns.cache.keys.naming import UNASSIGNED, FunctionName, contents_of


class CapturedVariables:
    """Watches the variables of a closure that has a default key.

    The key has the values from the time of decoration. A variable that gets its first value later, such as a
    helper that is defined below the function, goes into the variant.

    Args:
        function: The closure.
        name: Its name at the time of decoration.
        check: Raises UsageError if a name has a value that cannot be part of a key.
    """

    def __init__(
        self, function: Callable[..., Any], name: FunctionName, check: Callable[[FunctionName], None]
    ) -> None:
        self._function, self._name, self._check = function, name, check
        self._state = name.cells, ""

    def marks(self) -> str:
        """Return the marks of the variables that were assigned late. Raises UsageError if one was rebound."""
        cells, marks = self._state
        try:
            for _, cell, value in cells:
                if cell.cell_contents is not value:
                    break
            else:
                return marks
        except ValueError:  # a variable has no value
            if all(contents_of(cell) is value for _, cell, value in cells):
                return marks
        for variable, cell, value in cells:
            if value is not UNASSIGNED and contents_of(cell) is not value:
                raise rebound_error(self._name, variable)
        return self._update()

    def _update(self) -> str:
        current, cells = self._name.without_values(self._function), []
        for at, (variable, cell, original) in enumerate(self._name.cells):
            cells.append((variable, cell, value := contents_of(cell)))
            if value is not original:
                current.marks += f"[{at}]"
                current.add_marks({variable: value})
        self._check(current)
        self._state = cells + current.cells, current.marks
        return current.marks
