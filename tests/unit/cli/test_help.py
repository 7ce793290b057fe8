"""The `--help` pages: grouped commands and options, complete summaries, and examples."""

import re
import shlex
import subprocess
import sys

import click
import pytest
from click.testing import CliRunner

from pycluster.cli.commands.up import up
from pycluster.cli.help_format import GroupedOptionsCommand, summary_of
from pycluster.cli.main import COMMAND_GROUPS, COMMANDS, cli
from pycluster.cli.options.up_command import OPTION_GROUPS
from pycluster.supervisor.errors import InputError

SUMMARY_LENGTH_MAX = 65


def _command(name: str) -> click.Command:
    command = cli.get_command(click.Context(cli), name)
    assert command is not None
    return command


def _help(command: click.Command, width: int = 80) -> str:
    return command.get_help(click.Context(command, terminal_width=width))


def _section(page: str, title: str) -> str:
    found = re.search(rf"^{re.escape(title)}:\n((?:  .*\n?)+)", page, re.MULTILINE)
    assert found is not None, f"the help has no section {title!r}"
    return found[1]


def _examples(command: click.Command) -> list[str]:
    """Return the example lines at the end of a command's docstring."""
    found = re.search(r"\x08\n *Examples:\n((?: +\S.*\n?)+)\s*\Z", command.help or "")
    return [line.strip() for line in found[1].splitlines()] if found else []


def test_every_command_is_in_exactly_one_group() -> None:
    assert sorted(name for names in COMMAND_GROUPS.values() for name in names) == sorted(COMMANDS)


@pytest.mark.parametrize("width", [50, 80])
def test_main_help_lists_full_summaries_under_group_titles(width: int) -> None:
    page = _help(cli, width)
    for title, names in COMMAND_GROUPS.items():
        expected = " ".join(f"{name} {summary_of(_command(name))}" for name in names)
        # Ignore whitespace, as lines may also wrap at hyphens.
        assert "".join(_section(page, title).split()) == "".join(expected.split())


@pytest.mark.parametrize("name", COMMANDS)
def test_summary_is_one_short_sentence(name: str) -> None:
    command = _command(name)
    summary = summary_of(command)
    assert summary == (command.help or "").strip().splitlines()[0]
    assert summary.endswith(".")
    assert len(summary) <= SUMMARY_LENGTH_MAX


def test_main_help_has_examples() -> None:
    examples = _examples(cli)
    assert examples
    for example in examples:
        assert shlex.split(example)[1] in COMMANDS
        assert example in _help(cli)


@pytest.mark.parametrize("name", COMMANDS)
def test_command_help_ends_with_one_to_three_examples(name: str) -> None:
    command = _command(name)
    examples = _examples(command)
    assert 1 <= len(examples) <= 3
    for example in examples:
        assert f"pycluster {name}" in example
        assert example in _help(command), "the example was rewrapped"


def test_main_help_imports_no_command_module() -> None:
    script = (
        "import sys; from pycluster.cli.main import COMMANDS, cli;"
        "cli.main(['--help'], standalone_mode=False);"
        "print([module for module, _ in COMMANDS.values() if module in sys.modules])"
    )
    result = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert result.stdout.splitlines()[-1] == "[]"


def test_every_up_option_is_in_exactly_one_group() -> None:
    visible = [
        max(parameter.opts, key=len)
        for parameter in up.get_params(click.Context(up))
        if isinstance(parameter, click.Option) and not parameter.hidden
    ]
    assert sorted(name for names in OPTION_GROUPS.values() for name in names) == sorted(visible)


def test_up_help_fits_on_one_screen_and_names_existing_options() -> None:
    # click leaves two columns of the terminal unused.
    page = _help(up, 78)
    assert len(page.splitlines()) < 24
    assert max(map(len, page.splitlines())) <= 80
    listed = set(re.findall(r"--[\w-]+", page))
    assert (
        {"--nodes", "--help-all"}
        < listed
        <= set(re.findall(r"--[\w-]+", CliRunner().invoke(up, ["--help-all"]).output))
    )


def test_options_outside_the_short_help_are_completed_and_suggested() -> None:
    assert "--metrics-port" not in _help(up)
    assert [each.value for each in up.shell_complete(click.Context(up), "--metrics-p")] == ["--metrics-port"]
    with pytest.raises(InputError, match="metrics-port"):
        up.make_context("up", ["--metric-port", "9121"])


@pytest.mark.parametrize("args", [[], ["--config", "missing.conf", "--nodes", "many"]])
def test_up_help_all_lists_options_under_group_titles(args: list[str]) -> None:
    page = CliRunner().invoke(up, [*args, "--help-all"]).output
    for title, names in OPTION_GROUPS.items():
        listed = re.findall(r"^  (?:-\w, )?(--[\w-]+)", _section(page, title), re.MULTILINE)
        assert listed == list(names)
    assert "Other options" not in page


@pytest.mark.parametrize(("groups", "title"), [({}, "Options"), ({"Main": ["--first"]}, "Other options")])
def test_ungrouped_options_are_still_listed(groups: dict[str, list[str]], title: str) -> None:
    options: list[click.Parameter] = [click.Option(["--first"]), click.Option(["--second"])]
    command = GroupedOptionsCommand("example", params=options, option_groups=groups)
    assert "--second" in _section(_help(command), title)
