"""Writes and checks the generated pages under ``docs/reference``."""

from pathlib import Path
from typing import Final

import settings_page

from manual import CHECKOUT, ManualError, api_pages, cli_page, redis_page

FOLDER: Final = CHECKOUT / "docs/reference"


def write() -> None:
    """Rewrite the pages that are out of date."""
    for path, text in _outdated_pages().items():
        if text is None:
            path.unlink()
        else:
            path.write_text(text, "utf-8")
        print(f"updated {path.relative_to(CHECKOUT)}")
    if settings_page.main():
        raise ManualError("the settings page is incomplete")


def check() -> None:
    """Raise `ManualError` if a page is out of date."""
    if outdated := [str(path.relative_to(CHECKOUT)) for path in _outdated_pages()]:
        raise ManualError(f"out of date: {', '.join(outdated)}; run scripts/generate docs")
    if settings_page.main(check=True):
        raise ManualError("the settings page is out of date or incomplete")


def _outdated_pages() -> dict[Path, str | None]:
    """Return the new text of each page that differs, or None for a page that is no longer generated."""
    pages: dict[Path, str | None] = dict.fromkeys((FOLDER / "api").glob("*.md"))
    pages |= {FOLDER / "api" / name: text for name, text in api_pages.generate().items()}
    pages[FOLDER / "cli/commands.md"] = cli_page.generate()
    pages[FOLDER / "redis-commands.md"] = redis_page.generate()
    return {
        path: text for path, text in pages.items() if not path.exists() or path.read_text("utf-8") != text
    }
