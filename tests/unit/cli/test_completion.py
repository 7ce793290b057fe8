"""Shell completion, invoked the way the shells' completion scripts do."""

import os
import subprocess
import sys
from pathlib import Path

import click
import pytest

from pycluster.cli.completion import COMPLETION_ENV_VAR, SHELLS
from pycluster.cli.main import COMMANDS, cli, main
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory


@pytest.fixture
def complete(monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]):
    """A function that returns the bash completions for a line, with the cursor at its end."""

    def completions(line: str) -> list[str]:
        monkeypatch.setenv(COMPLETION_ENV_VAR, "bash_complete")
        monkeypatch.setenv("COMP_WORDS", line)
        monkeypatch.setenv("COMP_CWORD", str(len(line.split(" ")) - 1))
        with pytest.raises(SystemExit):
            main([])
        captured = capfd.readouterr()
        assert captured.err == ""
        return [word.partition(",")[2] for word in captured.out.splitlines() if word]

    return completions


@pytest.fixture
def cluster(tmp_path: Path) -> Path:
    directory = ClusterDirectory(tmp_path / "cluster")
    directory.make_directory()
    config = ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=3, replicas=0, settings={}, log_format="text"
    )
    directory.write_config(config)
    return directory.path


def test_commands_options_and_settings_are_completed(complete) -> None:
    commands = ["restart", "remove-node", "remove-host", "rebalance", "recover", "restore"]
    assert complete("pycluster re") == commands
    assert complete("pycluster up --node") == ["--nodes"]
    assert complete("pycluster up --hash-max-listpack-e") == ["--hash-max-listpack-entries"]
    assert complete("pycluster up --appendonly ") == ["yes", "no"]
    assert complete("pycluster config set maxmemory-s") == ["maxmemory-samples"]


def test_completion_tolerates_invalid_preceding_arguments(complete) -> None:
    assert complete("pycluster up 3 --nodes many --sav --appendfs") == ["--appendfsync"]
    assert complete("pycluster nonsense re") != []
    assert complete("pycluster restart --dir /nowhere 70") == []


def test_node_names_are_completed_from_dir_option(complete, cluster: Path) -> None:
    assert complete(f"pycluster restart --dir {cluster} 70") == ["7000", "7001", "7002"]
    assert complete(f"pycluster move-slots 0-5 --dir {cluster} --to 7001") == ["7001"]
    assert complete(f"pycluster logs --dir {cluster} b") == ["bus"]


def test_command_completions_use_each_commands_short_help() -> None:
    context = click.Context(cli)
    listed = {item.value: item.help for item in cli.shell_complete(context, "")}
    for name in COMMANDS:
        command = cli.get_command(context, name)
        assert command is not None
        assert listed[name] == command.get_short_help_str()
        # Tools that document or invoke commands must be able to introspect their options.
        assert command.params


@pytest.mark.parametrize("shell", SHELLS)
def test_each_shell_has_a_completion_script(capfd: pytest.CaptureFixture[str], shell: str) -> None:
    with pytest.raises(SystemExit) as exited:
        main(["completion", shell])
    assert exited.value.code == 0
    assert f"{COMPLETION_ENV_VAR}={shell}_complete" in capfd.readouterr().out


def test_bash_script_completes_command(capfd: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    with pytest.raises(SystemExit):
        main(["completion", "bash"])
    program = tmp_path / "pycluster"
    program.write_text(f'#!/bin/sh\nexec "{sys.executable}" -m pycluster.supervisor "$@"\n')
    program.chmod(0o755)
    typed = "COMP_WORDS=(pycluster resta); COMP_CWORD=1; _pycluster_completion pycluster; echo $COMPREPLY"
    result = subprocess.run(
        ["bash", "-c", capfd.readouterr().out + typed],
        env={**os.environ, "PATH": f"{tmp_path}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        check=True,
    )
    assert result.stdout == "restart\n"
