"""The commands of the manual do what it says, typed as they stand there, one page after the other."""

from pathlib import Path

from support.programs import installed
from support.shell_blocks import CHECKOUT, type_in, typed_lines

PAGES = (
    "guides/operations.md",
    "reference/commands.md",
    "guides/access.md",
    "concepts/reliability.md",
    "guides/import.md",
    "guides/backup.md",
)


def test_the_commands_of_the_manual_work_as_they_are_typed(tmp_path: Path) -> None:
    installed("redis-cli")
    lines = [line for page in PAGES for line in typed_lines(CHECKOUT / "docs" / page, samples=True)]
    assert len(lines) > 20
    said = type_in(lines, tmp_path, timeout_s=180)
    for each in ("7006 and 7007 have joined", "4096 slots have moved", "7006 and 7007 have left", "PONG"):
        assert each in said
