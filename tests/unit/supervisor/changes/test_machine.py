"""Checks of the machine: memory, open file limit and directory ownership."""

import os
import resource
from pathlib import Path

import attrs
import pytest

from pycluster.cli.options.common import ClusterPath
from pycluster.supervisor.changes.checks import machine
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError


def config(maxmemory: str | None) -> ClusterConfig:
    settings = {} if maxmemory is None else {"maxmemory": maxmemory}
    return ClusterConfig.new(
        host="127.0.0.1", port=7000, nodes=6, replicas=1, settings=settings, log_format="text"
    )


def test_total_maxmemory_above_physical_memory_causes_warning(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "total_memory_bytes", lambda _pid: 8 << 30)
    assert machine.memory_warnings(config("1gb")) == machine.memory_warnings(config(None)) == []
    [note] = machine.memory_warnings(config("2gb"))
    assert note.startswith("6 nodes with maxmemory 2gb may use 12.0 GiB, but only 8.0 GiB")


def test_insufficient_maxmemory_for_the_backlog_causes_warning() -> None:
    [note] = machine.memory_warnings(config("7mb"))
    assert note.startswith("maxmemory 7mb includes the replication backlog")
    assert machine.memory_warnings(config("8mb")) == []
    assert machine.memory_warnings(config("8mb").with_settings({"repl-backlog-size": "20mb"})) != []
    small_backlog = config("7mb").with_settings({"repl-backlog-size": "1mb"})
    no_replicas = attrs.evolve(config("7mb"), replicas=0)
    assert machine.memory_warnings(small_backlog) == machine.memory_warnings(no_replicas) == []
    assert machine.memory_warnings(config("16mb")) == machine.memory_warnings(config("0")) == []


def test_insufficient_open_file_limit_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "getrlimit", lambda _which: (128, 128))
    with pytest.raises(InputError, match="open file limit of 128"):
        machine.check_open_file_limit()
    monkeypatch.setattr(resource, "getrlimit", lambda _which: (128, 4_096))
    machine.check_open_file_limit()


def test_inaccessible_directory_error_names_its_owner(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "cluster.json").touch()
    monkeypatch.setattr(os, "access", lambda path, _mode, **_options: path == tmp_path)
    with pytest.raises(InputError) as refused:
        ClusterPath().convert(str(tmp_path), None, None)
    name = machine.owner_of(tmp_path)
    assert str(refused.value).startswith(
        f"cannot access {tmp_path}, which belongs to {name}: run this command as {name}"
    )
