"""The page with all settings says what the engine does."""

import runpy
from pathlib import Path

TOP = Path(__file__).resolve().parents[3]


def test_the_table_of_settings_is_the_engines() -> None:
    page = (TOP / "docs/reference/settings.md").read_text()
    made = runpy.run_path(str(TOP / "scripts" / "lib" / "settings_page.py"))["page_with_table"](page)
    assert made == page
    assert "| `maxmemory-policy` | `noeviction` |  | volatile-lru, " in page
