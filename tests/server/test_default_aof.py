"""A standalone server with neither `save` nor `appendonly` has an AOF in addition to its snapshots."""

import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
from support.server_program import COMMAND, EXIT_TIMEOUT_S, running_server
from support.waiting import wait_until


@contextmanager
def server(folder: Path, *args: str, stop: signal.Signals = signal.SIGKILL, name: str = "a") -> Iterator[Any]:
    """Run a server whose writes are durable at their reply, and kill it at the end of the block."""
    path = folder / f"{name}.sock"
    options = ("--port", "0", "--unixsocket", str(path), "--dir", str(folder), "--appendfsync", "always")
    with (
        running_server(*args, *options) as process,
        redis.Redis(unix_socket_path=str(path), decode_responses=True) as client,
    ):
        yield client
        process.send_signal(stop)
        process.wait(EXIT_TIMEOUT_S)


def test_crash_keeps_the_writes_since_the_last_snapshot_until_a_backup_replaces_it(tmp_path: Path) -> None:
    with server(tmp_path) as client:
        client.set("key", "backup")
        client.save()
        backup = (tmp_path / "dump.rdb").read_bytes()
        client.set("key", "saved")
        client.save()
        client.set("key", "logged")
    with server(tmp_path) as client:
        assert client.get("key") == "logged"
    assert not list(tmp_path.glob("*.set-aside-*"))
    (tmp_path / "dump.rdb").write_bytes(backup)
    with server(tmp_path) as client:
        assert client.set("key", "later", get=True) == "backup"
    assert (tmp_path / "appendonlydir.set-aside-1" / "dump.rdb.aof.manifest").exists()
    with server(tmp_path) as client:
        assert client.get("key") == "later"


@pytest.mark.extended
@pytest.mark.parametrize("value", ["logged", None])
def test_server_starts_once_a_damaged_snapshot_is_removed(tmp_path: Path, value: str | None) -> None:
    if value is not None:
        with server(tmp_path) as client:
            client.set("key", value)
    (tmp_path / "dump.rdb").write_bytes(b"REDIS0010\xfe")
    command = [*COMMAND, "--port", "0", "--unixsocket", "a.sock"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=50, check=False)
    assert (done.returncode, "dump.rdb" in done.stdout) == (1, True)
    (tmp_path / "dump.rdb").unlink()
    with server(tmp_path) as client:
        assert client.get("key") == value


@pytest.mark.extended
@pytest.mark.parametrize("option", ["--save=", "--save=60 1", "--appendonly=no"])
def test_explicit_setting_means_no_default_aof(tmp_path: Path, option: str) -> None:
    with server(tmp_path, *option.split("=")) as client:
        assert client.config_get("appendonly") == {"appendonly": "no"}
    assert not (tmp_path / "appendonlydir").exists()


@pytest.mark.extended
@pytest.mark.parametrize(
    "starts",
    [
        ((), ("--appendonly", "yes"), ()),
        (("--appendonly", "yes", "--save", ""), (), ("--appendonly", "yes")),
        ((), ("--appendonly", "no"), ()),
    ],
)
def test_data_survives_a_change_of_the_options(tmp_path: Path, starts: tuple[tuple[str, ...], ...]) -> None:
    for count, args in enumerate(starts, 1):
        with server(tmp_path, *args, stop=signal.SIGTERM if "no" in args else signal.SIGKILL) as client:
            assert client.incr("starts") == count


@pytest.mark.extended
@pytest.mark.parametrize("args", [(), ("--dbfilename", "other.rdb")])
def test_servers_in_one_directory_have_separate_aofs(tmp_path: Path, args: tuple[str, ...]) -> None:
    for count in (1, 2):
        with server(tmp_path) as first, server(tmp_path, *args, name="b") as second:
            assert (first.incr("key"), second.decr("key")) == (count, -count)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("name", "value", "appendonly"), [("save", "", "yes"), ("appendonly", "no", "no"), ("hz", "20", "yes")]
)
def test_config_rewrite_preserves_whether_there_is_an_aof(
    tmp_path: Path, name: str, value: str, appendonly: str
) -> None:
    (config := tmp_path / "redis.conf").touch()
    with server(tmp_path, str(config), stop=signal.SIGTERM) as client:
        client.config_set(name, value)
        client.config_rewrite()
        client.set("key", "value")
    assert ("appendonly" in config.read_text()) == (name != "hz")
    with server(tmp_path, str(config)) as client:
        assert (client.config_get("appendonly")["appendonly"], client.get("key")) == (appendonly, "value")


@pytest.mark.extended
def test_files_of_a_rewrite_that_did_not_reach_the_manifest_are_deleted(tmp_path: Path) -> None:
    folder, links = tmp_path / "appendonlydir", tmp_path / "links"
    links.mkdir()
    with server(tmp_path) as client:
        client.mset({f"key:{number}": number for number in range(100)})
        for file in folder.iterdir():
            (links / file.name).hardlink_to(file)
        client.config_set("rdb-key-save-delay", 1_000_000)
        client.bgrewriteaof()
        wait_until(lambda: any(folder.glob("temp-*.incr")), "the rewrite's log")
        client.set("during", "the rewrite")
        client.config_set("rdb-key-save-delay", 0)
        wait_until(lambda: not client.info()["aof_rewrite_in_progress"], "the end of the rewrite")
    # The old manifest and log, next to the new base and log, are the state just before the manifest's rename.
    for file in links.iterdir():
        file.replace(folder / file.name)
    with server(tmp_path) as client:
        assert (client.dbsize(), client.get("during")) == (101, "the rewrite")
    assert not [*folder.glob("*.base.*"), *tmp_path.glob("*.set-aside-*")]
