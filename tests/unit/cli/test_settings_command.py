"""Parsing a command line that mixes the command's own options with Redis settings."""

from pathlib import Path

import click
import pytest

from pycluster.cli.options.parser import parse_options
from pycluster.cli.options.settings_command import SettingsCommand
from pycluster.runtime.secret_settings import SecretFileError
from pycluster.supervisor.errors import InputError


@click.command(cls=SettingsCommand)
@click.option("--nodes", type=int)
@click.option("--bind")
@click.option("--detach", is_flag=True)
@click.argument("options", nargs=-1, type=click.UNPROCESSED)
def _command(nodes: int | None, bind: str | None, detach: bool, options: tuple[str, ...]) -> object:
    return nodes, bind, detach, parse_options(options)


def _run(*args: str) -> object:
    return _command.main(list(args), standalone_mode=False)


def test_values_may_start_with_dashes() -> None:
    assert _run("--requirepass", "-dash", "--detach") == (None, None, True, {"requirepass": "-dash"})
    assert _run("--requirepass", "--help") == (None, None, False, {"requirepass": "--help"})
    assert _run("--bind", "127.0.0.1", "-::1", "--nodes", "3") == (3, "127.0.0.1 -::1", False, {})


@pytest.mark.parametrize("typed", ["60 1 ", "60\t1", " 60  1", '"60" 1'])
def test_multiple_values_may_share_one_argument(typed: str) -> None:
    assert _run("--save", typed) == (None, None, False, {"save": "60 1"})
    assert _run("--save", '""') == _run("--save") == (None, None, False, {"save": ""})


def test_cli_options_are_recognized_in_any_case_and_position() -> None:
    args = ["--save", "60", "1", "--NODES=3", "--save", "30", "2"]
    assert _run(*args) == (3, None, False, {"save": "60 1 30 2"})


@pytest.mark.parametrize(
    ("args", "text"),
    [
        (["--deatch"], "unknown option --deatch; did you mean --detach?"),
        (["--maxmemroy", "1mb"], "unknown option --maxmemroy; did you mean --maxmemory?"),
        (["-nodes", "3"], "unexpected argument '-nodes'; did you mean --nodes?"),
        (["--xyzzy", "1"], "unknown option --xyzzy"),
        (["--detach", "yes"], "unexpected argument 'yes': pass settings as --NAME VALUE"),
        (["--nodes", "3", "4"], "unexpected argument '4': pass settings as --NAME VALUE"),
        (["--requirepass", "a", "b"], "unexpected argument 'b': pass settings as --NAME VALUE"),
        (["7000"], "unexpected argument '7000'; did you mean --port 7000?"),
        (
            ["redis.conf"],
            "unexpected argument 'redis.conf'; to use a configuration file, run `pycluster-server "
            "redis.conf`",
        ),
        (["--loadmodule", "a.so"], "--loadmodule: pycluster does not support modules"),
        (["--requirepass-file"], "option --requirepass-file needs a value"),
        (["--bind"], "option --bind needs a value"),
        (["--maxmemory"], "option --maxmemory needs a value"),
    ],
)
def test_typos_are_reported_with_suggestions(args: list[str], text: str) -> None:
    with pytest.raises(InputError) as error:
        _run(*args)
    assert str(error.value) == text


def test_password_is_read_from_file(tmp_path: Path) -> None:
    (tmp_path / "password").write_text("--a password\n")
    given = {"requirepass": "--a password", "save": ""}
    assert _run("--requirepass-file", str(tmp_path / "password"), "--save", "") == (None, None, False, given)
    with pytest.raises(SecretFileError, match="No such file"):
        _run("--masterauth-file", str(tmp_path / "none"))
    with pytest.raises(InputError, match="unexpected argument 'more'"):
        _run("--requirepass-file", str(tmp_path / "password"), "more")
