"""Units for systemd."""

import shlex
import sys
from pathlib import Path

import pytest

from pycluster.supervisor.cli import main


@pytest.fixture
def unit(monkeypatch: pytest.MonkeyPatch, tmp_path: Path, capfd: pytest.CaptureFixture[str]):
    """The fields of the unit that a command prints, and its errors."""

    def run(*words: str) -> tuple[dict[str, str], str]:
        monkeypatch.chdir(tmp_path)
        with pytest.raises(SystemExit):
            main(["systemd", *words])
        said = capfd.readouterr()
        fields = (line.partition("=") for line in said.out.splitlines() if line[:1].isalpha())
        return {name: value for name, _, value in fields}, said.err

    return run


def test_a_unit_runs_this_installation_in_this_folder(unit, tmp_path: Path) -> None:
    fields, errors = unit()
    assert errors == ""
    assert fields["WorkingDirectory"] == str(tmp_path)
    program, *words = shlex.split(fields["ExecStart"])
    assert Path(program).parent == Path(sys.executable).parent
    assert words == ["up"]
    assert (fields["Type"], fields["TimeoutStopSec"], fields["KillMode"]) == ("notify", "infinity", "process")
    assert unit("witness")[0]["Type"] == "exec"


def test_words_arrive_as_they_were_typed(unit) -> None:
    command = unit("up", "--nodes", "3", "--replicas", "0", "--requirepass", 'a b%h$HOME"\\')[0]["ExecStart"]
    assert command.endswith(' up --nodes 3 --replicas 0 --requirepass "a b%%h$$HOME\\"\\\\"')


@pytest.mark.parametrize(
    ("words", "complaint"),
    [
        (("status",), "systemd can run up, node, witness, not 'status'"),
        (("up", "--nodess", "3"), "unknown option --nodess; did you mean --nodes?"),
        (("up", "--detach"), "leave out --detach"),
        (("up", "--daemonize", "yes"), "leave out --daemonize"),
        (("up", "--cache", "8gbb"), "8gbb"),
        (("up", "--maxmemory-policy", "allkeys-lur"), "allkeys-lur"),
        (("up", "--nodes", "3", "--replicas", "1"), "try"),
        (("up", "--backup-dir", "b", "--backup-every", "often"), "often"),
        (("node", "--maxmemory", "much"), "much"),
    ],
)
def test_what_could_not_run_makes_no_unit(unit, words: tuple[str, ...], complaint: str) -> None:
    fields, errors = unit(*words)
    assert fields == {}
    assert complaint in errors


@pytest.mark.parametrize(
    "words",
    [
        ("up", "--cache", "1gb", "--tls", "--backup-dir", "b"),
        ("up", "--join", "127.0.0.1:18999", "--nodes", "3"),
        ("node", "--cluster-enabled", "yes", "--cluster-port", "18999", "--cluster-node-timeout", "5000"),
    ],
)
def test_checking_options_starts_and_writes_nothing(unit, tmp_path: Path, words: tuple[str, ...]) -> None:
    fields, errors = unit(*words)
    assert (errors, list(tmp_path.iterdir())) == ("", [])
    assert fields["ExecStart"].endswith(" ".join(words))


@pytest.mark.parametrize(
    ("words", "hint"),
    [
        (("up", "--tls", "--requirepass", "sesame"), "--requirepass-file FILE"),
        (("node", "--primaryauth=sesame"), "--primaryauth-file FILE"),
        (("node", "--user", "app on >sesame ~* +@all"), "--aclfile FILE"),
    ],
)
def test_a_password_in_the_unit_gets_a_hint(unit, words: tuple[str, ...], hint: str) -> None:
    fields, errors = unit(*words)
    assert "sesame" in fields["ExecStart"]
    assert hint in errors
    assert "sesame" not in errors


def test_an_installation_in_a_cache_gets_a_warning(
    unit, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    (tmp_path / "CACHEDIR.TAG").touch()
    monkeypatch.setattr(sys, "prefix", str(tmp_path))
    assert unit("witness")[1] == ""
    monkeypatch.setattr(sys, "prefix", str(tmp_path / "archive-v0" / "abc"))
    assert "uv tool install" in unit("witness")[1]
