"""Command lines of `import`, `backup` and `restore` that are rejected before connecting."""

from pathlib import Path

import click
import pytest
from support.ports import free_port

from pycluster.cli.commands.backup import backup
from pycluster.cli.commands.import_data import import_command
from pycluster.cli.commands.restore import restore
from pycluster.supervisor.errors import InputError


@pytest.mark.parametrize(
    ("command", "option"),
    [
        (backup, "--from"),
        (backup, "--dir"),
        (restore, "--to"),
        (restore, "--plain-port"),
        (import_command, "--to"),
        (import_command, "--plain-port"),
    ],
)
def test_a_second_source_or_target_is_refused(command: click.Command, option: str) -> None:
    command.make_context(command.name, ["place", option, "1"])
    with pytest.raises(click.UsageError, match=f"{option} can only be given once"):
        command.make_context(command.name, ["place", option, "1", f"{option}=2"])


@pytest.mark.parametrize("end", ["/3", "?db=3", "/x", "x"])
def test_unsupported_source_url_is_input_error(end: str, tmp_path: Path) -> None:
    args = [str(tmp_path / "backup"), "--from", f"redis://127.0.0.1:{free_port()}{end}"]
    with pytest.raises(InputError):
        backup.invoke(backup.make_context("backup", args))
    assert list(tmp_path.iterdir()) == []
