"""docs/reference/settings.md matches the engine's settings and describes each of them."""

import re
import runpy
from pathlib import Path
from typing import Any

import pytest

TOP = Path(__file__).resolve().parents[3]
PAGE = (TOP / "docs/reference/settings.md").read_text()


@pytest.fixture(scope="module")
def generator() -> dict[str, Any]:
    return runpy.run_path(str(TOP / "scripts" / "lib" / "settings_page.py"))


def test_table_matches_the_engine(generator: dict[str, Any]) -> None:
    assert generator["page_with_table"](PAGE) == PAGE
    assert "| `maxmemory-policy` | `noeviction` |  | volatile-lru, " in PAGE


def test_every_setting_has_a_description(generator: dict[str, Any]) -> None:
    assert generator["undocumented_settings"](PAGE) == []


def test_regenerating_a_row_preserves_its_description(generator: dict[str, Any], tmp_path: Path) -> None:
    page = tmp_path / "settings.md"
    page.write_text(PAGE.replace("| `maxclients` | `10000` |", "| `maxclients` | `7` |"))
    assert generator["main"](page, check=True) == 1
    assert generator["main"](page) == 0
    assert page.read_text() == PAGE


def test_new_setting_fails_until_it_is_described(
    generator: dict[str, Any], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    page = tmp_path / "settings.md"
    page.write_text(re.sub(r"^\| `maxclients` .*\n", "", PAGE, flags=re.MULTILINE))
    assert generator["main"](page) == 1
    assert "| `maxclients` | `10000` |" in page.read_text()
    assert generator["main"](page, check=True) == 1
    assert capsys.readouterr().err.count("no description for maxclients:") == 2
