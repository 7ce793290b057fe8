"""`up --config FILE`: file encodings, includes and errors for invalid lines."""

from pathlib import Path

import click
import pytest

from pycluster.cli.commands.up import up
from pycluster.cli.options.parser import parse_options
from pycluster.cli.options.settings_command import SettingsCommand
from pycluster.supervisor.errors import InputError

CLEAN = (
    "nodes 6\nbind 127.0.0.1 -::1\nmaxmemory 100mb\nsave 900 1\nsave 60 100\nrequirepass 'a b'\ndetach yes\n"
)


@click.command(cls=SettingsCommand)
@click.option("--nodes", type=click.IntRange(1))
@click.option("--bind")
@click.option("--plain-port", multiple=True)
@click.option("--detach", is_flag=True)
@click.option("--config", expose_value=False)
@click.option("--lifeline", type=int, hidden=True)
@click.argument("options", nargs=-1, type=click.UNPROCESSED)
def _command(**options: object) -> object:
    args = options.pop("options")
    assert isinstance(args, tuple)
    given = {name: value for name, value in options.items() if value not in (None, False, ())}
    return given, parse_options(args)


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """The path of a configuration file that does not exist yet."""
    return tmp_path / "cluster.conf"


def _read(file: Path, *args: str) -> object:
    return _command.main(["--config", str(file), *args], standalone_mode=False)


@pytest.mark.parametrize(
    "data",
    [
        CLEAN.encode(),
        b"\xef\xbb\xbf" + CLEAN.encode(),
        CLEAN.encode("utf-16"),
        CLEAN.replace("\n", "\r\n").encode(),
        CLEAN.replace("\n", "\r").encode(),
        CLEAN.replace("nodes 6", "# ours\n\n\tNODES\t6  ").encode(),
        CLEAN.replace("save 900 1\nsave 60 100", 'save "900 1 60 100"').encode(),
        CLEAN.replace("maxmemory 100mb", 'MaxMemory "100mb"').encode(),
    ],
    ids=["clean", "bom", "utf-16", "crlf", "cr", "tabs", "quotes", "cases"],
)
def test_config_is_independent_of_encoding_and_formatting(file: Path, data: bytes) -> None:
    file.write_bytes(data)
    settings = {"maxmemory": "100mb", "save": "900 1 60 100", "requirepass": "a b"}
    assert _read(file) == ({"nodes": 6, "bind": "127.0.0.1 -::1", "detach": True}, settings)


def test_command_line_overrides_config_file(file: Path) -> None:
    file.write_text("nodes 6\nsave 900 1\nhz 20\nplain-port 6379\nplain-port 6380,maxmemory=1gb\ndetach no\n")
    ports = ("6379", "6380,maxmemory=1gb")
    assert _read(file) == ({"nodes": 6, "plain_port": ports}, {"save": "900 1", "hz": "20"})
    typed = ("--nodes", "4", "--save", "60", "1")
    assert _read(file, *typed) == ({"nodes": 4, "plain_port": ports}, {"save": "60 1", "hz": "20"})


def test_include_is_relative_to_including_file(file: Path) -> None:
    file.write_text("include parts/*.conf\nhz 30\n")
    (file.parent / "parts").mkdir()
    (file.parent / "parts" / "a.conf").write_text("hz 20\ntimeout 5\n")
    (file.parent / "parts" / "b.conf").write_text("maxmemory 1gbb\n")
    with pytest.raises(InputError, match=r"parts/b.conf, line 1: maxmemory 1gbb: argument must be a memory"):
        _read(file)
    (file.parent / "parts" / "b.conf").write_text("maxmemory 1.5gb\n")
    assert _read(file) == ({}, {"hz": "30", "timeout": "5", "maxmemory": "1.5gb"})
    file.write_text(f"include {file.name}\n")
    with pytest.raises(InputError, match="nested more than 16 levels"):
        _read(file)


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ("maxmemroy 1gb", "maxmemroy 1gb: unknown setting; did you mean maxmemory?"),
        ("nods 3", "nods 3: unknown setting; did you mean nodes?"),
        ("nodes 0", "nodes 0: 0 is not in the range x>=1."),
        ("hz abc", "hz abc: argument couldn't be parsed into an integer"),
        ("hz", "hz: missing value"),
        ("hz 10 20", "hz 10 20: argument couldn't be parsed into an integer"),
        ("detach maybe", "detach maybe: must be yes or no"),
        ("plain-port x", "plain-port x: 'x': expected PORT or PORT,maxmemory=2gb"),
        ("lifeline 3", "lifeline 3: unknown setting"),
        ("dir /tmp", "dir /tmp: pass the cluster directory on the command line with --dir"),
        ("rename-command SELECT pick", "rename-command SELECT pick: commands cannot be renamed in a cluster"),
        ("loadmodule a.so", "loadmodule a.so: modules are not supported"),
        ('requirepass "secret', "Unbalanced quotes in configuration line"),
        ("requirepass secret more", "requirepass: expected a single value; quote it if it contains spaces"),
        ("requirepass \u201csecret\u201d", "typographic quotes (\u201c) are not supported"),
        ("include nowhere.conf", "cannot read "),
    ],
)
def test_invalid_line_is_reported_without_leaking_secrets(file: Path, line: str, reason: str) -> None:
    file.write_text(f"# first\nhz 10\n{line}\n")
    with pytest.raises(InputError) as error:
        _read(file)
    assert str(error.value).startswith(f"{file}, line 3: {reason}")
    assert "secret" not in str(error.value)


def test_positional_config_file_suggests_config_option() -> None:
    with pytest.raises(InputError, match=r"did you mean --config redis\.conf"):
        _command.main(["redis.conf"], standalone_mode=False)


@pytest.mark.parametrize("value", ["= 61mb", "62mb # a comment", "5x"])
def test_invalid_maxmemory_in_config_file_is_reported_with_line_number(file: Path, value: str) -> None:
    file.write_text(f"nodes 3\nmaxmemory {value}\n")
    with pytest.raises(InputError) as error:
        up.main(["--config", str(file)], standalone_mode=False)
    assert str(error.value).startswith(f"{file}, line 2: maxmemory {value}: argument must be a memory value")
