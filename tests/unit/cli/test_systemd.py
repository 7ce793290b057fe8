"""Generation of systemd unit files."""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from pycluster.cli.main import main


@pytest.fixture
def unit(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capfd: pytest.CaptureFixture[str]):
    """A function that runs `pycluster systemd` and returns the unit's fields and stderr."""

    def run(*args: str) -> tuple[dict[str, str], str]:
        monkeypatch.chdir(tmp_path)
        with pytest.raises(SystemExit):
            main(["systemd", *args])
        captured = capfd.readouterr()
        fields = (line.partition("=") for line in captured.out.splitlines() if line[:1].isalpha())
        return {name: value for name, _, value in fields}, captured.err

    return run


def test_unit_runs_current_installation_in_current_directory(unit, tmp_path: Path) -> None:
    fields, errors = unit()
    assert errors == ""
    assert fields["WorkingDirectory"] == str(tmp_path)
    program, *args = shlex.split(fields["ExecStart"])
    assert Path(program).parent == Path(sys.executable).parent
    assert args == ["up"]
    assert (fields["Type"], fields["TimeoutStopSec"], fields["KillMode"]) == ("notify", "infinity", "process")
    assert unit("witness")[0]["Type"] == "exec"


@pytest.mark.parametrize("command", ["up", "witness", "node"])
def test_unit_restarts_after_any_failure_without_a_start_limit(unit, command: str) -> None:
    fields, _errors = unit(command)
    assert (fields["Restart"], fields["StartLimitIntervalSec"]) == ("on-failure", "0")
    assert int(fields["RestartSec"]) >= 1
    # A busy port and an unreachable peer exit with the same status as invalid options.
    assert "RestartPreventExitStatus" not in fields


@pytest.mark.parametrize("command", ["up", "witness", "node"])
def test_unit_waits_for_the_data_disk_and_raises_the_file_limit(unit, tmp_path: Path, command: str) -> None:
    (tmp_path / "the disk").mkdir()
    (tmp_path / "link").symlink_to("the disk")
    fields, _errors = unit(command, "--dir", "link/data")
    assert str(tmp_path / "the disk/data") in shlex.split(fields["RequiresMountsFor"])
    assert int(fields["LimitNOFILE"]) >= 65_536


def test_arguments_are_escaped_in_exec_start(unit) -> None:
    command = unit("up", "--backup-dir", 'a b%h$HOME"\\')[0]["ExecStart"]
    assert command.endswith(' up --backup-dir "a b%%h$$HOME\\"\\\\"')


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("status",), "'status': COMMAND must be one of up, node, witness"),
        (("up", "--nodess", "3"), "unknown option --nodess; did you mean --nodes?"),
        (("up", "--detach"), "remove --detach"),
        (("up", "--daemonize", "yes"), "remove --daemonize"),
        (("up", "--cache", "8gbb"), "8gbb"),
        (("up", "--maxmemory-policy", "allkeys-lur"), "allkeys-lur"),
        (("up", "--nodes", "3", "--replicas", "1"), "try"),
        (("up", "--backup-dir", "b", "--backup-every", "often"), "often"),
        (("node", "--maxmemory", "much"), "much"),
    ],
)
def test_invalid_command_produces_no_unit(unit, args: tuple[str, ...], message: str) -> None:
    fields, errors = unit(*args)
    assert fields == {}
    assert message in errors


@pytest.mark.parametrize(
    "args",
    [
        ("up", "--cache", "1gb", "--tls", "--backup-dir", "b"),
        ("up", "--join", "127.0.0.1:18999", "--nodes", "3"),
        ("node", "--cluster-enabled", "yes", "--cluster-port", "18999", "--cluster-node-timeout", "5000"),
    ],
)
def test_option_validation_has_no_side_effects(unit, tmp_path: Path, args: tuple[str, ...]) -> None:
    fields, errors = unit(*args)
    assert (errors, list(tmp_path.iterdir())) == ("", [])
    assert fields["ExecStart"].endswith(" ".join(args))


@pytest.mark.parametrize(
    ("args", "hint"),
    [
        (("up", "--tls", "--requirepass", "sesame"), "--requirepass-file FILE"),
        (("node", "--primaryauth=sesame"), "--primaryauth-file FILE"),
        (("node", "--user", "app on >sesame ~* +@all"), "--aclfile FILE"),
    ],
)
def test_password_in_the_unit_file_is_refused(unit, args: tuple[str, ...], hint: str) -> None:
    fields, errors = unit(*args)
    assert fields == {}
    assert hint in errors
    assert "sesame" not in errors


def test_installation_in_a_cache_directory_is_refused(
    unit, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "CACHEDIR.TAG").touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert unit("witness")[1] == ""
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "archive-v0" / "abc"))
    fields, errors = unit("witness")
    assert (fields, "uv tool install" in errors) == ({}, True)


def run_in(directory: Path, monkeypatch, capfd, *args: str):
    """Run `pycluster systemd` in a new directory and return its exit status and output."""
    directory.mkdir()
    monkeypatch.chdir(directory)
    with pytest.raises(SystemExit) as exited:
        main(["systemd", *args])
    return exited.value.code, capfd.readouterr().out


@pytest.mark.parametrize("name", ["a\nExecStartPre=false", "a\rb", "a\x1bb", "a\udcff"])
def test_directory_name_with_control_characters_is_rejected(tmp_path, monkeypatch, capfd, name):
    assert run_in(tmp_path / name, monkeypatch, capfd, "witness") == (2, "")


@pytest.mark.parametrize("user", ["", " ", "a\nExecStartPre=false", "a\\"])
def test_invalid_user_is_rejected(unit, user):
    fields, errors = unit("--user", user, "witness")
    assert (fields, "not a valid user name" in errors) == ({}, True)


def test_executable_path_is_escaped_differently_from_arguments(unit, monkeypatch):
    monkeypatch.setattr(sys, "executable", "/opt/$a %h/python")
    assert unit("witness")[0]["ExecStart"] == '"/opt/$a %%h/python" -m pycluster witness'
    monkeypatch.setattr(sys, "executable", "/opt/it's/python")
    assert "install pycluster in another directory" in unit("witness")[1]


def test_control_characters_in_arguments_become_escapes(unit):
    command = unit("witness", "--dir", "a\n\r\x1b\x85\udcff")[0]["ExecStart"]
    assert command.endswith(r' --dir "a\n\r\x1b\xc2\x85\xff"')


@pytest.mark.parametrize("name", ["%h $HOME \"a\" 'b' \\n #;\u00e4", "backslash\\", "space "])
def test_systemd_reads_back_the_directory_and_arguments(tmp_path, monkeypatch, capfd, name):
    if not shutil.which("systemd-analyze"):
        pytest.skip("systemd-analyze is missing (Debian: apt install systemd)")
    args = ("--user", "root", "witness", "--dir", "a\rExecStartPre=x\n%h\\", "--announce-host", ";")
    file = tmp_path / "cache.service"
    file.write_text(run_in(tmp_path / name, monkeypatch, capfd, *args)[1])
    result = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", file],
        env={**os.environ, "SYSTEMD_LOG_LEVEL": "debug"},
        capture_output=True,
        text=True,
    )
    assert result.returncode == 0, result.stderr
    settings = [line.lstrip("\t") for line in result.stdout.split("\n")]
    assert f"WorkingDirectory: {tmp_path / name}" in settings
    assert "Type: exec" in settings
    [mount] = [line for line in settings if line.startswith("RequiresMountsFor:")]
    assert mount.startswith(f"RequiresMountsFor: {tmp_path / name} (")
    [command] = [line for line in settings if line.startswith("Command Line:")]
    assert command.endswith(r' --dir "a\rExecStartPre=x\n%h\\" --announce-host ";"')
