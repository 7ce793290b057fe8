"""Generate the table in docs/reference/settings.md from the engine's settings. Implements ``scripts/settings``."""

import sys
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pycluster.node._engine import settings

if TYPE_CHECKING:
    from pycluster.node._engine import SettingFacts

PAGE: Final = Path(__file__).parents[2] / "docs/reference/settings.md"
HEAD: Final = "| setting | default | unit | values | changes |\n|---|---|---|---|---|\n"
LIVE, AT_START = "while serving", "at the start"


def page_with_table(page: str) -> str:
    """Return ``page`` with its table regenerated from the engine. The text before the table is kept."""
    text = page.partition(HEAD)[0]
    rows = (
        _row(facts) for facts in sorted(settings(), key=lambda facts: facts["name"]) if facts["has_effect"]
    )
    return f"{text}{HEAD}{''.join(rows)}"


def _row(facts: "SettingFacts") -> str:
    name = ", ".join(f"`{each}`" for each in (facts["name"], *facts["aliases"]))
    # Omit a default that is just the working directory of this script.
    default = "" if facts["default"] == str(Path.cwd()) else facts["default"]
    cells = (
        name,
        f"`{default}`" if default else "",
        facts["unit"],
        facts["range"],
        LIVE if facts["changes_live"] else AT_START,
    )
    return f"| {' | '.join(cells)} |\n"


def main() -> int:
    """Update the page, or with ``--check`` only verify it. Return the exit status."""
    before = PAGE.read_text()
    after = page_with_table(before)
    if after == before:
        return 0
    if "--check" in sys.argv[1:]:
        print(f"{PAGE.name} is out of date with the engine's settings: run scripts/settings", file=sys.stderr)
        return 1
    PAGE.write_text(after)
    print(f"updated {PAGE.name}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
