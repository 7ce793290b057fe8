"""`pycluster-server` is a drop-in replacement for redis-server in test suites, init scripts and clients."""

import os
import re
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
import redis
from support.programs import require_program
from support.server_program import COMMAND, EXIT_TIMEOUT_S, READY, executable, running_server
from support.waiting import wait_until

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

pytest_plugins = ["pytester"]


def unix_client(path: Path) -> redis.Redis:
    """Return a client that connects over a Unix socket."""
    return redis.Redis(unix_socket_path=str(path), decode_responses=True)


def test_server_works_as_the_pytest_redis_executable(pytester: pytest.Pytester, tmp_path: Path) -> None:
    pytester.makeini(f"[pytest]\nredis_exec = {executable(tmp_path)}\nredis_save = 900 1 300 10\n")
    pytester.makepyfile(
        """
        def test_first(redisdb, redis_proc):
            assert redisdb.set("key", "value")
            assert redisdb.info("server")["server_name"] == "pycluster"
            assert redisdb.config_get("save") == {"save": "900 1 300 10"}
            assert redis_proc.running()

        def test_second(redisdb):
            assert redisdb.dbsize() == 0
        """
    )
    # The Unix socket path would be too long inside `tmp_path`.
    with tempfile.TemporaryDirectory() as folder:
        result = pytester.runpytest_subprocess("-p", "no:cacheprovider", f"--basetemp={folder}/base")
    result.assert_outcomes(passed=2)


def test_daemonize_waits_for_readiness_and_writes_a_usable_pid_file(tmp_path: Path) -> None:
    (tmp_path / "data").mkdir()
    config = tmp_path / "redis.conf"
    config.write_text(
        f"""# as an init script has it
daemonize yes
dir {tmp_path}/data
port 0
unixsocket redis.sock
unixsocketperm 700
pidfile redis.pid
logfile redis.log
dbfilename mine.rdb
save 900 1
list-max-ziplist-entries 512
proc-title-template "{{title}} {{listen-addr}} {{server-mode}}"
"""
    )
    subprocess.run([*COMMAND, str(config)], check=True, timeout=EXIT_TIMEOUT_S, cwd="/")
    pid = int((tmp_path / "data" / "redis.pid").read_text())
    daemon = ProcessIdentity.from_pid(pid)
    assert daemon is not None
    try:
        with unix_client(tmp_path / "data" / "redis.sock") as client:
            assert client.set("key", "value")
            found = client.info("server")
            assert (found["process_id"], found["tcp_port"], found["config_file"]) == (pid, 0, str(config))
            assert client.config_get("daemonize") == {"daemonize": "yes"}
        os.kill(pid, signal.SIGTERM)
        wait_until(lambda: not daemon.is_alive(), "the daemon to exit")
    finally:
        daemon.send_signal(signal.SIGKILL)
    assert {path.name for path in (tmp_path / "data").iterdir()} == {"mine.rdb", "mine.rdb.lock", "redis.log"}
    log = (tmp_path / "data" / "redis.log").read_text()
    assert re.search(rf"^{pid}:M \d+ \w+ \d+ \d\d:\d\d:\d\d\.\d+ \* {READY} unix$", log, re.MULTILINE)


def test_daemon_startup_failure_is_reported(tmp_path: Path) -> None:
    with running_server("--port", "0", "--unixsocket", str(tmp_path / "a.sock"), "--dir", str(tmp_path)):
        args = ["--port", "0", "--unixsocket", str(tmp_path / "a.sock"), "--daemonize", "yes"]
        args += ["--pidfile", str(tmp_path / "a.pid")]
        result = subprocess.run(
            [*COMMAND, *args], capture_output=True, text=True, timeout=EXIT_TIMEOUT_S, check=False
        )
    assert result.returncode == 1
    assert "in use" in result.stdout


def test_redis_cli_connects_over_the_unix_socket(tmp_path: Path) -> None:
    path = tmp_path / "a.sock"
    with running_server("--port", "0", "--unixsocket", str(path), "--save", ""):
        args = [require_program("redis-cli"), "-s", str(path)]
        for command, reply in (
            ("SET key value", "OK"),
            ("GET key", "value"),
            ("CONFIG GET port", "port\n0"),
        ):
            result = subprocess.run([*args, *command.split()], capture_output=True, text=True, check=True)
            assert result.stdout.strip() == reply


def test_sigint_saves_the_data_for_the_next_start(tmp_path: Path) -> None:
    port = str(find_free_port_range(1))
    args = ["--dir", str(tmp_path), "--port", port, "--bind", "127.0.0.1", "-::1", "--save 900 1"]
    for _ in range(2):
        with running_server(*args) as process, redis.Redis(port=int(port), decode_responses=True) as client:
            assert client.get("key") in (None, "value")
            client.set("key", "value")
            process.send_signal(signal.SIGINT)
            assert process.wait(EXIT_TIMEOUT_S) == 0
            assert (tmp_path / "dump.rdb").exists()


def test_read_only_directory_disables_saving_and_allows_a_clean_exit(tmp_path: Path) -> None:
    (tmp_path / "closed").mkdir(mode=0o555)
    # Root ignores file permissions unless this capability is dropped.
    before = [] if os.geteuid() else ["setpriv", "--bounding-set=-dac_override"]
    with tempfile.TemporaryDirectory() as folder:
        args = ("--port", "0", "--unixsocket", f"{folder}/redis.sock", "--dir", str(tmp_path / "closed"))
        with running_server(*args, command_prefix=before) as server:
            with unix_client(Path(folder) / "redis.sock") as client:
                client.set("key", "value")
                assert client.config_get("save") == {"save": ""}
            server.terminate()
            assert server.wait(EXIT_TIMEOUT_S) == 0


def test_second_sigint_exits_without_waiting_for_the_save(tmp_path: Path) -> None:
    path = tmp_path / "a.sock"
    args = ["--port", "0", "--unixsocket", str(path), "--dir", str(tmp_path), "--save", "900", "1"]
    with running_server(*args, "--rdb-key-save-delay", "10000000") as process, unix_client(path) as client:
        for key in range(9):
            client.set(str(key), "value")
        process.send_signal(signal.SIGINT)
        assert process.stdout is not None
        assert any("saving all keys" in line for line in process.stdout)
        process.send_signal(signal.SIGINT)
        assert process.wait(EXIT_TIMEOUT_S) == 1
        assert not (tmp_path / "dump.rdb").exists()


def test_rename_command_renames_and_disables_commands(tmp_path: Path) -> None:
    config, path = tmp_path / "redis.conf", tmp_path / "a.sock"
    config.write_text(f"port 0\nunixsocket {path}\ndir {tmp_path}\nappendonly yes\nrename-command SET put\n")
    for _ in range(2):
        with running_server(str(config), "--rename-command", "FLUSHALL", ""), unix_client(path) as client:
            assert client.get("key") in (None, "value")
            assert client.execute_command("PUT", "key", "value")
            for name in ("SET", "FLUSHALL"):
                with pytest.raises(redis.ResponseError, match="unknown command"):
                    client.execute_command(name, "a", "b")


def test_admin_commands_can_be_renamed(tmp_path: Path) -> None:
    config, path = tmp_path / "redis.conf", tmp_path / "a.sock"
    names = {"CONFIG": "cfg", "REPLICAOF": "follow", "SLAVEOF": "obey", "FAILOVER": "swap", "ACL": "users"}
    lines = "".join(f"rename-command {name} {new}\n" for name, new in (names | {"SHUTDOWN": "halt"}).items())
    (tmp_path / "users.acl").write_text("")
    config.write_text(f'port 0\nunixsocket {path}\ndir {tmp_path}\nsave ""\naclfile users.acl\n{lines}')
    with running_server(str(config)) as process, unix_client(path) as client:
        for command in ("cfg rewrite", "users save", "users load", "follow no one", "obey no one"):
            assert client.execute_command(*command.split()) in (True, "OK"), command
        with pytest.raises(redis.ResponseError, match="FAILOVER requires connected replicas"):
            client.execute_command("swap")
        with pytest.raises(redis.ConnectionError):
            client.execute_command("halt", "nosave")
        assert process.wait(EXIT_TIMEOUT_S) == 0
    assert lines in config.read_text()


def test_users_from_the_config_file_can_log_in_and_survive_config_rewrite(tmp_path: Path) -> None:
    config, path = tmp_path / "redis.conf", tmp_path / "a.sock"
    config.write_text(f'port 0\nunixsocket {path}\nsave ""\nuser alice on >secret ~a* +@read\n')
    for _ in range(2):
        with running_server(str(config)), unix_client(path) as client:
            assert client.config_rewrite()
            assert client.execute_command("AUTH", "alice", "secret") in (True, "OK")
            assert client.get("a") is None
            with pytest.raises(redis.exceptions.NoPermissionError):
                client.get("b")
        assert "user alice on #" in config.read_text()


def test_config_rewrite_keeps_comments_and_unchanged_lines(tmp_path: Path) -> None:
    config, path = tmp_path / "redis.conf", tmp_path / "a.sock"
    (tmp_path / "more.inc").write_text("hz 20\n")
    config.write_text(
        f"""# mine
port 0
unixsocket {path}
maxmemory   1gb
include {tmp_path}/more.inc
save 900 1
save 300 5
slave-read-only no
timeout 0
# end
"""
    )
    before = config.read_text()
    with running_server(str(config)), unix_client(path) as client:
        assert client.config_rewrite()
        assert config.read_text() == before
    with (
        running_server(str(config), "--maxclients", "90", "--dir", str(tmp_path)),
        unix_client(path) as client,
    ):
        assert client.config_set("save", "60 1", "replica-read-only", "yes", "timeout", "7")
        assert client.config_set("repl-backlog-size", str(3 << 20), "primaryauth", "1024")
        assert client.execute_command("REPLICAOF", "localhost", "1")
        assert client.config_rewrite()
        assert config.read_text().splitlines() == [
            "# mine",
            "port 0",
            f"unixsocket {path}",
            "maxmemory   1gb",
            f"include {tmp_path}/more.inc",
            "save 60 1",
            "replica-read-only yes",
            "timeout 7",
            "# end",
            "",
            "# Generated by CONFIG REWRITE",
            "maxclients 90",
            f"dir {tmp_path}",
            "replicaof localhost 1",
            "primaryauth 1024",
            "repl-backlog-size 3mb",
        ]
    with running_server(str(config)), unix_client(path) as client:
        assert client.config_get("save", "timeout") == {"save": "60 1", "timeout": "7"}
        assert client.info("replication")["master_host"] == "localhost"
        assert client.execute_command("REPLICAOF", "NO", "ONE")
        assert client.config_rewrite()
        assert "replicaof" not in config.read_text()


def test_startup_does_not_import_heavy_modules() -> None:
    heavy = {"attr", "hashlib", "trio", "pycluster.cluster"}
    code = f"import sys, pycluster.cli.redis_server.start; print({heavy} & {{*sys.modules}})"
    assert subprocess.check_output([sys.executable, "-c", code], text=True) == "set()\n"


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (["--version"], r"Redis server v=8\.6\.2 sha=\d+:0 malloc=\S+ bits=64 build=\S+\n"),
        (["-v"], r"Redis server v=8.*\n"),
        (["--help"], r"Usage: pycluster-server (?s:.*)"),
    ],
)
def test_version_and_help_do_not_start_a_server(args: list[str], expected: str) -> None:
    result = subprocess.run(
        [*COMMAND, *args], capture_output=True, text=True, timeout=EXIT_TIMEOUT_S, check=True
    )
    assert re.fullmatch(expected, result.stdout)


@pytest.mark.parametrize(
    ("args", "expected"),
    [
        (["--port", "0"], "# Configured to not listen anywhere, exiting."),
        (["/nonexistent.conf"], "can't open config file '/nonexistent.conf': No such file or directory"),
        (["--logfile", "/nonexistent/log"], "Can't open the log file: No such file or directory"),
        (["--hz", "abc"], "*** FATAL CONFIG FILE ERROR (Redis 8.6.2) ***"),
    ],
)
def test_startup_errors_are_reported(args: list[str], expected: str) -> None:
    result = subprocess.run(
        [*COMMAND, *args],
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=EXIT_TIMEOUT_S,
        check=False,
    )
    assert result.returncode == 1
    assert expected in result.stdout
