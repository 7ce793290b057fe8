"""Command lines of import, backup and restore that are refused before anything is asked."""

import click
import pytest

from pycluster.transfer.backup.backup_command import backup
from pycluster.transfer.backup.restore_command import restore
from pycluster.transfer.cli import import_command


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
    with pytest.raises(click.UsageError, match=f"{option} can be given only once"):
        command.make_context(command.name, ["place", option, "1", f"{option}=2"])
