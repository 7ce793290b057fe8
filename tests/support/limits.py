"""The table of `docs/reference/limits.md`. Tests take their numbers from it."""

import re

from support.shell_blocks import CHECKOUT

_ROWS = re.findall(
    r"(?m)^\| (.+?) \| ([\d,]+)( MiB)? \|", (CHECKOUT / "docs/reference/limits.md").read_text()
)
LIMITS = {name: int(number.replace(",", "")) << (20 if unit else 0) for name, number, unit in _ROWS}
"""The maximum of each row, by name."""
