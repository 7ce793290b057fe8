"""`pycluster node`: a standalone node, started like redis-server."""

import json
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import redis
from redis.backoff import ExponentialBackoff
from redis.retry import Retry
from support.command_line import COMMAND_TIMEOUT_S, CommandLine, pycluster
from support.processes import running
from support.server_program import COMMAND
from support.waiting import wait_until

from pycluster.node.spec import STATUS_UNSAVED
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended


@contextmanager
def _node(*args: str, port: int = 0) -> Iterator[tuple[subprocess.Popen[str], redis.Redis]]:
    port = port or find_free_port_range(1)
    command = [*pycluster(), "node", "--port", str(port), *args]
    with running(command, stderr=subprocess.PIPE) as process:
        assert process.stderr is not None
        # The node logs a line once it is listening.
        assert any("listening" in line for line in process.stderr)
        with redis.Redis(port=port, decode_responses=True) as client:
            yield process, client


def test_node_accepts_redis_options_and_exits_on_sigterm(tmp_path: Path) -> None:
    args = [
        "--save",
        "",
        "--appendonly",
        "no",
        "--daemonize",
        "no",
        "--maxmemory",
        "10mb",
        "--bind",
        "127.0.0.1 -::1",
        "--pidfile",
        str(tmp_path / "node.pid"),
        "--dir",
        str(tmp_path),
    ]
    with _node(*args) as (process, client):
        assert client.set("key", "value")
        client.select(5)
        assert client.get("key") is None
        assert client.config_get("maxmemory")["maxmemory"] == str(10 * 2**20)
        assert client.config_get("bind")["bind"] == "127.0.0.1 -::1"
        assert client.info("server")["process_id"] == process.pid
        assert (tmp_path / "node.pid").read_text() == f"{process.pid}\n"
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0


def test_node_listens_on_a_unix_socket(tmp_path: Path) -> None:
    path = tmp_path / "node.sock"
    args = ["--save", "", "--dir", str(tmp_path), "--unixsocket", str(path), "--unixsocketperm", "600"]
    with _node(*args) as (process, client), redis.Redis(unix_socket_path=str(path)) as unix_client:
        assert unix_client.set("key", "value")
        assert client.get("key") == "value"
        found = unix_client.client_info()
        assert (found["addr"], found["laddr"], found["flags"]) == (f"{path}:0", f"{path}:0", "U")
        assert client.info("server")["listener1"] == {"name": "unix", "bind": str(path)}
        assert path.stat().st_mode & 0o777 == 0o600
        done = CommandLine(tmp_path).run("node", "--port", "0", "--unixsocket", str(path))
        assert (done.returncode, done.stderr.splitlines()[-1]) == (2, f"pycluster: {path} is in use")
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0
        assert not path.exists()


def test_shutdown_on_sigterm_setting_controls_saving(tmp_path: Path) -> None:
    args = ["--save", "", "--dir", str(tmp_path), "--shutdown-on-sigterm", "nosave"]
    with _node(*args) as (process, client):
        assert client.set("key", "value")
        assert client.config_set("shutdown-on-sigterm", "save force")
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0
    with _node(*args) as (process, client):
        assert client.get("key") == "value"
        assert client.set("key", "other")
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0
    with _node(*args) as (_, client):
        assert client.get("key") == "value"


def test_loglevel_can_be_changed_at_runtime(tmp_path: Path) -> None:
    with _node("--save", "", "--dir", str(tmp_path)) as (process, client):
        assert client.config_set("loglevel", "warning")
        assert client.config_get("loglevel") == {"loglevel": "warning"}
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0
        assert process.stderr is not None
        assert process.stderr.read() == ""


def test_logfile_and_log_format_apply_and_survive_log_rotation(tmp_path: Path) -> None:
    log_file, port = tmp_path / "node.log", find_free_port_range(1)
    home = tmp_path / "home"
    home.mkdir()
    args = ["node", "--port", str(port), "--dir", str(home), "--save", ""]
    args += ["--logfile", str(log_file), "--log-format", "json"]
    with running([*pycluster(), *args], stderr=subprocess.PIPE) as process:
        with redis.Redis(port=port, retry=Retry(ExponentialBackoff(cap=0.2), retries=100)) as client:
            assert client.ping()
            wait_until(lambda: "listening" in log_file.read_text(), "the first line")
            # Rename the log as logrotate does. The engine's own lines must also go to the new file.
            old = log_file.rename(tmp_path / "node.log.1")
            home.rmdir()
            with pytest.raises(redis.ResponseError):
                client.save()
        process.terminate()
        assert process.communicate(timeout=COMMAND_TIMEOUT_S)[1] == ""
    before, after = (
        [json.loads(line)["message"] for line in file.read_text().splitlines()] for file in (old, log_file)
    )
    assert before == [f"listening on 127.0.0.1:{port}"]
    assert any(str(home) in line or "saving failed" in line for line in after[:-2])
    assert after[-2:] == ["stopping on SIGTERM", "stopped"]


def test_node_saves_on_shutdown_by_default(tmp_path: Path) -> None:
    args = ["--dir", str(tmp_path)]
    with _node(*args) as (process, client):
        assert client.config_get("save") == {"save": "3600 1 300 100 60 10000"}
        assert client.config_get("stop-writes-on-bgsave-error") == {"stop-writes-on-bgsave-error": "no"}
        client.set("key", "value")
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=COMMAND_TIMEOUT_S) == 0
    with _node(*args) as (_, client):
        assert client.get("key") == "value"


def test_node_tolerates_sighup_and_a_deleted_directory(tmp_path: Path) -> None:
    directory = tmp_path / "node"
    directory.mkdir()
    with _node("--dir", str(directory), "--save", "60 1") as (process, client):
        process.send_signal(signal.SIGHUP)
        assert client.set("key", "value")
        directory.rmdir()
        process.send_signal(signal.SIGTERM)
        _, log = process.communicate(timeout=COMMAND_TIMEOUT_S)
        assert process.returncode == STATUS_UNSAVED
        assert "saving failed" in log
        assert "exiting without saving" in log


def test_only_one_node_may_persist_to_a_directory(tmp_path: Path) -> None:
    aof_args = ["--appendonly", "yes", "--appendfsync", "always"]
    with _node("--dir", str(tmp_path), *aof_args) as (process, client):
        for args in (["--appendonly", "yes"], ["--save", "60 1"]):
            done = CommandLine(tmp_path).run("node", "--port", "0", *args)
            assert done.returncode == 1
            assert f"another node runs in {tmp_path}" in done.stderr
        # This node was given no persistence options, so it may share the directory.
        with _node("--dir", str(tmp_path)) as (_, other):
            for name in ("dbfilename", "appendfilename"):
                assert other.config_get(name) != client.config_get(name)
        with (
            _node("--dir", str(tmp_path), "--save", "") as (_, other),
            pytest.raises(redis.ResponseError, match="Unable to turn on AOF"),
        ):
            other.config_set("appendonly", "yes")
        assert client.set("key", "value")
        # The directory lock is released when the process dies.
        process.kill()
        process.wait()
    with _node("--dir", str(tmp_path), "--appendonly", "yes") as (_, client):
        assert client.get("key") == "value"


def test_nodes_that_share_a_directory_keep_their_own_data_in_any_start_order(tmp_path: Path) -> None:
    first = find_free_port_range(2)
    for ports, is_restart in (((first, first + 1), False), ((first + 1, first), True)):
        with ExitStack() as stack:
            nodes = {port: stack.enter_context(_node("--dir", str(tmp_path), port=port)) for port in ports}
            # A node listens before it selects its files.
            assert all(client.ping() for _, client in nodes.values())
            for port, (process, client) in nodes.items():
                assert client.set("port", port, get=True) == (str(port) if is_restart else None)
                process.terminate()
                assert process.wait(COMMAND_TIMEOUT_S) == 0


def test_node_keeps_its_data_if_another_node_takes_its_snapshot_while_it_is_stopped(tmp_path: Path) -> None:
    first = find_free_port_range(2)
    with _node("--dir", str(tmp_path), port=first) as (_, client):
        assert client.set("key", "value")
        assert client.save()
    with _node("--dir", str(tmp_path), port=first + 1) as (_, other):
        assert other.ping()
        with _node("--dir", str(tmp_path), port=first) as (process, client):
            assert client.get("key") == "value"
            process.kill()
    # The node was killed before its first snapshot, and still leaves the shared one to the other node.
    with _node("--dir", str(tmp_path), port=first) as (_, client):
        assert client.get("key") == "value"
        assert client.config_get("dbfilename") == {"dbfilename": f"dump-{first}.rdb"}


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (["--bogus", "1"], "unknown option --bogus"),
        (["--maxmemory", "lots"], "--maxmemory"),
        (["--daemonize", "yes"], "--daemonize"),
        (["--loglevel", "loud"], "--loglevel"),
        (["--port", "65536"], "--port"),
        (["--maxmemory"], "--maxmemory"),
        (["stray"], "stray"),
    ],
)
def test_invalid_options_give_a_one_line_error(tmp_path: Path, args: list[str], message: str) -> None:
    done = CommandLine(tmp_path).run("node", *args)
    assert done.returncode == 2
    assert len(done.stderr.splitlines()) == 1
    assert message in done.stderr


def test_port_in_use_gives_a_one_line_error(tmp_path: Path) -> None:
    with _node("--dir", str(tmp_path)) as (_process, client):
        port = client.connection_pool.connection_kwargs["port"]
        done = CommandLine(tmp_path).run("node", "--port", str(port))
    assert done.returncode == 2
    assert done.stderr == f"pycluster: port {port} is in use\n"


def test_config_set_during_the_load_keeps_the_append_only_file(tmp_path: Path) -> None:
    options = ("--dir", str(tmp_path), "--save", "", "--appendonly", "yes")
    with _node(*options) as (process, client):
        wait_until(lambda: not client.info()["loading"], "the load")
        client.mset({f"key:{index}": "x" * 1_000 for index in range(2_000)})
        process.terminate()
        assert process.wait(COMMAND_TIMEOUT_S) == 0
    (held := tmp_path / "held.conf").write_text("key-load-delay 100000000\n")
    port = find_free_port_range(1)
    command = [*COMMAND, str(held), "--port", str(port), *options]
    with running(command, stdout=subprocess.PIPE) as process, redis.Redis(port=port) as client:
        assert process.stdout is not None
        assert any("loading" in line for line in process.stdout)
        client.config_set("hz", 11)
        info = client.info()
        assert (info["loading"], info["aof_rewrites"]) == (1, 0)
        client.config_set("key-load-delay", 0)
        wait_until(lambda: not client.info()["loading"], "the load")
        process.terminate()
        assert process.wait(COMMAND_TIMEOUT_S) == 0
    with _node(*options) as (process, client):
        wait_until(lambda: not client.info()["loading"], "the load")
        assert client.dbsize() == 2_000
