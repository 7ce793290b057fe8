"""Generated modules match their sources, and `.gitattributes` marks the generated files."""

import re
import runpy
from pathlib import Path

from pycluster.client.protocol.command_table import BUILT_IN_SPECS
from pycluster.node._engine import command_names

TOP = Path(__file__).resolve().parents[3]
GENERATED_PATTERN = re.compile(r"Generated .*Do not edit")


def test_setting_scopes_match_the_engine() -> None:
    assert runpy.run_path(str(TOP / "scripts/lib/setting_scopes.py"))["main"](check=True) == 0


def test_client_command_list_matches_the_engine() -> None:
    assert runpy.run_path(str(TOP / "scripts/lib/client_commands.py"))["main"](check=True) == 0


def test_client_lists_no_command_that_the_engine_lacks() -> None:
    assert {name.partition("|")[0].lower() for name in BUILT_IN_SPECS} <= set(command_names())


def test_generated_files_are_marked_in_gitattributes() -> None:
    patterns = re.findall(r"^/(\S+) linguist-generated$", (TOP / ".gitattributes").read_text(), re.MULTILINE)
    assert [pattern for pattern in patterns if not any(TOP.glob(pattern))] == []
    generated = {
        path
        for pattern in ("client/**/*.py*", "runtime/**/*.py", "docs/**/*.md")
        for path in TOP.glob(pattern)
        if path.suffix != ".pyc" and GENERATED_PATTERN.search(path.read_text("utf-8").partition("\n")[0])
    }
    assert generated
    assert generated - {path for pattern in patterns for path in TOP.glob(pattern)} == set()
