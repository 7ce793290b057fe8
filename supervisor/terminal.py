"""The Rich console of the command line."""

import sys
from collections.abc import Iterable
from typing import Any

from rich.console import Console, ConsoleOptions, RenderableType
from rich.segment import Segment
from rich.text import Text

from pycluster.runtime.reporting.escaping import escape_text, unwrap_stream


class Terminal(Console):
    """A console that prints strings literally: it parses no markup and escapes control characters.

    Use it instead of ``Console``: the command line's standard streams would escape the colour codes that a
    plain ``Console`` writes.
    """

    def __init__(self, *, stderr: bool = False, width: int | None = None, soft_wrap: bool = False) -> None:
        file = unwrap_stream(sys.stderr if stderr else sys.stdout)
        super().__init__(
            file=file, width=width, soft_wrap=soft_wrap, markup=False, emoji=False, highlight=False
        )

    def render_str(self, text: str, **options: Any) -> Text:
        """Escape a string before it is measured, so that table columns have the right width."""
        return super().render_str(escape_text(text), **options)

    def render(self, renderable: RenderableType, options: ConsoleOptions | None = None) -> Iterable[Segment]:
        """Render as ``Console`` does, and escape all segments except Rich's own control codes."""
        for segment in super().render(renderable, options):
            yield segment if segment.control else segment._replace(text=escape_text(segment.text))
