"""The CLI still accepts the options of all earlier releases."""

import json
from pathlib import Path

import click
import pytest

from pycluster.cli.main import cli

RELEASED = json.loads((Path(__file__).parents[2] / "data/released_options.json").read_text())
"""Maps each command to the union of its options and argument names across all releases."""


@pytest.mark.parametrize("name", RELEASED)
def test_commands_accept_options_of_all_releases(name: str) -> None:
    command = cli.get_command(click.Context(cli), name)
    assert command is not None
    options = {
        option for parameter in command.params for option in (*parameter.opts, *parameter.secondary_opts)
    }
    assert not set(RELEASED[name]) - options
