"""Generate the table in docs/reference/settings.md from the engine's settings.

Implements ``scripts/generate settings``. The description column is edited in the page and is preserved.
"""

import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pycluster.node._engine import settings

if TYPE_CHECKING:
    from pycluster.node._engine import SettingFacts

PAGE_PATH: Final = Path(__file__).parents[2] / "docs/reference/settings.md"
TABLE_HEADER: Final = (
    "| Setting | Default | Unit | Values | Change | Description |\n|---|---|---|---|---|---|\n"
)
LIVE, AT_START = "runtime", "startup"
_ROW_PATTERN: Final = re.compile(r"^\| `([^`]+)`(?:[^|\n]*\|){5}(.*)\|$", re.MULTILINE)
"""Matches a table row, and captures the setting's name and its description."""


def page_with_table(page: str) -> str:
    """Return ``page`` with its table regenerated. The text before the table and the descriptions are kept."""
    known = _parse_descriptions(page)
    rows = (
        _format_row(facts, known.get(facts["name"], ""))
        for facts in sorted(settings(), key=lambda facts: facts["name"])
        if facts["has_effect"]
    )
    return f"{page.partition(TABLE_HEADER)[0]}{TABLE_HEADER}{''.join(rows)}"


def undocumented_settings(page: str) -> list[str]:
    """Return the names of the settings in ``page`` whose description is empty."""
    return [name for name, description in _parse_descriptions(page).items() if not description]


def _parse_descriptions(page: str) -> dict[str, str]:
    return {
        name: description.strip()
        for name, description in _ROW_PATTERN.findall(page.partition(TABLE_HEADER)[2])
    }


def _format_row(facts: SettingFacts, description: str) -> str:
    name = ", ".join(f"`{each}`" for each in (facts["name"], *facts["aliases"]))
    # Omit a default that is just the working directory of this script.
    default = "" if facts["default"] == str(Path.cwd()) else facts["default"]
    cells = (
        name,
        f"`{default}`" if default else "",
        "per second" if facts["unit"] == "a second" else facts["unit"],
        re.sub(r"^from (-?\d+)$", r"\1 or more", facts["range"]),
        LIVE if facts["changes_live"] else AT_START,
        description,
    )
    return f"| {' | '.join(cells)} |\n"


def main(page: Path = PAGE_PATH, *, check: bool = False) -> int:
    """Update ``page``, or with ``check`` only verify it. Return 1 if the check fails or a
    description is missing.
    """
    before = page.read_text()
    after = page_with_table(before)
    if after != before:
        if check:
            print(
                f"{page.name} does not match the engine's settings: run scripts/generate settings",
                file=sys.stderr,
            )
            return 1
        page.write_text(after)
        print(f"updated {page.name}")
    if missing := undocumented_settings(after):
        print(
            f"{page.name} has no description for {', '.join(missing)}: fill in the last column",
            file=sys.stderr,
        )
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(check="--check" in sys.argv[1:]))
