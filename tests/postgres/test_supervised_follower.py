"""The follower that `up` supervises, and the lag in `status`, `doctor` and the metrics."""

import json
import signal
import urllib.request
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import attrs
import psutil
import psycopg
import pytest
import redis
from support.advice import advised_commands, follow_advice, wait_for_report, wait_until_resolved
from support.command_line import CommandLine, pycluster
from support.forked_commands import run_command
from support.processes import running
from support.waiting import wait_until

from pycluster.chaos.postgres import PostgresServer
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory.records import lock_holder

pytestmark = pytest.mark.extended

PASSWORD = "s3cret-of-postgres"


@attrs.frozen
class Host:
    cli: CommandLine
    port: int

    @property
    def follower(self) -> ProcessIdentity | None:
        return lock_holder(self.cli.directory.follower_pid_file)

    def up(self, *args: str) -> Any:
        ports = ("--port", str(self.port), "--metrics-port", str(self.port + 1))
        return self.cli.run("up", "--detach", "--nodes", "1", "--replicas", "0", *ports, *args)

    def database(self) -> dict[str, Any]:
        [found] = self.cli.status()["followed_databases"]
        return dict(found)

    def wait_until_following(self, *, instead_of: ProcessIdentity | None = None) -> dict[str, Any]:
        """Wait until the supervised process is following, and return its report."""
        found: list[dict[str, Any]] = []

        def is_following() -> bool:
            if (process := self.follower) and process != instead_of:
                reports = self.database()["followers"]
                found.extend(
                    one for one in reports if (one["pid"], one["state"]) == (process.pid, "following")
                )
            return bool(found)

        wait_until(is_following, "the follower")
        return found[0]

    def metrics(self) -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{self.port + 1}/metrics") as response:
            return str(response.read().decode())


@pytest.fixture
def host(tmp_path: Path) -> Iterator[Host]:
    with CommandLine(tmp_path / "data") as cli:
        yield Host(cli, find_free_port_range(2))


@pytest.fixture
def dsn(postgres: PostgresServer) -> str:
    """The URL, with a password, of a new database with the table `orders`."""
    name = f"db_{uuid.uuid4().hex[:12]}"
    execute(postgres.dsn(), f"CREATE DATABASE {name}")
    execute(postgres.dsn(name), "CREATE TABLE orders (id int PRIMARY KEY)")
    return f"{postgres.dsn(name)}?password={PASSWORD}"


def execute(dsn: str, sql: str) -> None:
    with psycopg.connect(dsn, autocommit=True) as connection:
        connection.execute(sql.encode())


@pytest.mark.timeout(600)
def test_follower_is_restarted_resumed_adopted_and_remembered(host: Host, dsn: str) -> None:
    started = host.up("--follow", dsn, "--follow-table", "orders:id", "--tls", "--requirepass", "other")
    assert started.returncode == 0, started.stdout + started.stderr
    host.wait_until_following()
    first = host.follower
    assert first is not None
    # The follower does not depend on the password.
    host.cli.succeed("acl", "set", "default", "resetpass", ">rotated")
    first.send_signal(signal.SIGKILL)
    host.wait_until_following(instead_of=first)
    second = host.follower
    assert second is not None
    second.send_signal(signal.SIGSTOP)
    log = host.cli.directory.supervisor_log
    wait_until(lambda: f"resuming pid {second.pid}" in log.read_text(), "the watchdog")

    host.cli.kill_supervisor()
    host.cli.succeed("up", "--detach")
    assert host.follower == second
    host.cli.succeed("down")
    assert not second.is_alive()
    host.cli.succeed("up", "--detach")
    host.wait_until_following()

    assert "follow --forget db_" in host.cli.run("up", "--follow", "").stderr
    wait_until(lambda: host.follower is None, "the follower's exit")
    assert not host.cli.directory.follower_settings_file.exists()


@pytest.mark.timeout(600)
def test_working_follower_runs_until_its_successor_is_following(
    host: Host, dsn: str, postgres: PostgresServer
) -> None:
    execute(dsn, "CREATE TABLE plans (id int PRIMARY KEY)")
    assert host.up("--follow", dsn, "--follow-table", "orders", "--follow-table", "plans").returncode == 0
    host.wait_until_following()
    old, settings_file = host.follower, host.cli.directory.follower_settings_file
    assert old is not None
    stored = settings_file.read_text()
    for args, error in (
        (("--follow-table", "missing"), "missing"),
        (("--follow", f"host={host.cli.path} dbname=shop"), "cannot connect"),
    ):
        failed = host.cli.run("up", *args)
        assert (failed.returncode, error in failed.stderr) == (1, True), failed.stderr
        assert "no longer followed" not in failed.stderr
        assert (host.follower, settings_file.read_text()) == (old, stored)

    name = host.database()["name"]
    execute(postgres.dsn(), f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
    restarted = host.cli.run("restart", "--rolling", timeout_s=300)
    assert "the previous follower keeps running" in restarted.stdout + restarted.stderr
    assert (restarted.returncode, host.follower) == (0, old)
    execute(postgres.dsn(), f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")
    assert "follower restarted: following" in host.cli.succeed("restart", "--rolling", timeout_s=300)
    assert not old.is_alive()
    assert f"to replace pid {old.pid}" in host.cli.succeed("logs", "supervisor")

    changed = host.cli.run("up", "--follow-table", "orders")
    assert (changed.returncode, "no longer followed: plans" in changed.stderr) == (0, True), changed.stderr


@pytest.mark.timeout(600)
def test_up_and_status_list_the_skipped_tables_of_a_schema(host: Host, dsn: str) -> None:
    execute(dsn, "CREATE TABLE keyless (id int)")
    skipped = "skipped: table public.keyless has no replica identity"
    started = host.up("--follow", dsn, "--follow-schema", "public")
    assert (started.returncode, skipped in started.stdout + started.stderr) == (0, True), started.stderr
    assert skipped in host.cli.succeed("status")
    assert "keyless" not in host.cli.run("doctor").stdout
    changed = host.cli.run("up", "--follow-schema", "", "--follow-table", "orders")
    assert (changed.returncode, "no longer followed: schema public" in changed.stderr) == (0, True)


@pytest.mark.timeout(600)
def test_status_doctor_and_metrics_give_the_sql_for_failing_updates(
    host: Host, dsn: str, postgres: PostgresServer
) -> None:
    name = dsn.partition("?")[0].rpartition("/")[2]
    execute(dsn, f"CREATE ROLE {name} LOGIN REPLICATION; CREATE TABLE plans (id int PRIMARY KEY)")
    execute(dsn, "CREATE PUBLICATION pycluster FOR TABLE orders, plans")
    tables = ("--follow-table", "orders", "--follow-table", "plans")
    assert host.up("--follow", postgres.dsn(name, name), *tables).returncode == 0
    execute(dsn, "ALTER TABLE plans DROP CONSTRAINT plans_pkey")
    sql = 'ALTER PUBLICATION "pycluster" DROP TABLE ONLY "public"."plans";'
    wait_for_report(host.cli, "status", lambda output: f"fail; run in PostgreSQL: {sql}" in output)
    doctor = host.cli.run("doctor")
    assert (doctor.returncode, sql in " ".join(doctor.stdout.split())) == (1, True), doctor.stdout
    wait_until(lambda: f"repair={json.dumps(sql)}" in host.metrics(), "the metric")
    execute(dsn, f"{sql} UPDATE plans SET id = 1")
    wait_until(lambda: "pycluster_follower_failing_table" not in host.metrics(), "the metric to clear")
    wait_until(lambda: "some tables are not followed" in host.cli.run("doctor").stdout, "the other finding")


@pytest.mark.timeout(600)
def test_password_is_only_in_one_private_file(host: Host, dsn: str, tmp_path: Path) -> None:
    assert host.up("--follow", dsn, "--follow-table", "orders").returncode == 0
    host.wait_until_following()
    wait_until(lambda: "pycluster_followers{" in host.metrics(), "the metrics")
    host.cli.succeed("backup", str(tmp_path / "backup"))
    commands = (("status", "--json"), ("config",), ("history",), ("logs",), ("doctor",))
    shown = [host.cli.run(*command).stdout for command in commands]
    supervisor = psutil.Process(host.cli.supervisor.pid)
    shown += [" ".join(each.cmdline()) for each in supervisor.children(recursive=True)]
    assert PASSWORD not in " ".join([*shown, host.metrics()])
    [file] = [
        each for each in tmp_path.rglob("*") if each.is_file() and PASSWORD.encode() in each.read_bytes()
    ]
    assert (file.name, file.stat().st_mode & 0o777) == ("follower.json", 0o600)


@pytest.mark.timeout(600)
def test_configuration_error_reaches_the_user_and_clears_once_it_is_fixed(host: Host, dsn: str) -> None:
    execute(dsn, "CREATE TABLE keyless (id int)")
    sql = "REPLICA IDENTITY FULL"
    host.up("--follow", dsn, "--follow-table", "keyless")
    wait_until(lambda: sql in host.cli.succeed("status"), "the error in status")
    again = host.cli.run("up", "--follow-table", "keyless:id")
    assert (again.returncode, sql in again.stderr) == (1, True), again.stderr
    doctor = host.cli.run("doctor")
    assert (doctor.returncode, sql in doctor.stdout) == (1, True), doctor.stdout
    execute(dsn, f"ALTER TABLE keyless {sql}")
    host.wait_until_following()
    wait_until(lambda: not host.database()["configuration_error"], "the error to clear")
    lines = host.cli.directory.follower_log.read_text().splitlines()
    assert {line.split()[1] for line in lines if sql in line} == {"ERROR"}


def test_follower_log_is_reopened_after_rotation(host: Host, dsn: str) -> None:
    assert host.up("--follow", dsn, "--follow-table", "orders").returncode == 0
    pid, log = host.wait_until_following()["pid"], host.cli.directory.follower_log
    log.rename(log.with_name("follower.log.1"))
    execute(
        dsn,
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() "
        "AND pid <> pg_backend_pid()",
    )
    wait_until(lambda: ": following" in log.read_text(), "a record in the new file")
    assert host.wait_until_following()["pid"] == pid
    assert Path(f"/proc/{pid}/fd/2").samefile(log)


def test_advised_log_shows_why_the_follower_is_down(host: Host, postgres: PostgresServer, dsn: str) -> None:
    assert host.up("--follow", dsn, "--follow-table", "orders").returncode == 0
    name = host.wait_until_following()["database"]
    execute(postgres.dsn(), f"ALTER DATABASE {name} ALLOW_CONNECTIONS false")
    execute(
        postgres.dsn(), f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{name}'"
    )
    logs = advised_commands(host.cli, "fix the error in the follower's log")[-1]
    wait_until(lambda: "not currently accepting connections" in host.cli.shell(logs), "the error in the log")
    execute(postgres.dsn(), f"ALTER DATABASE {name} ALLOW_CONNECTIONS true")
    wait_until_resolved(host.cli, f"database {name}")


@pytest.mark.parametrize("remedy", ["follow", "forget"])
def test_stopped_follower_of_a_redis_port_is_started_or_forgotten(host: Host, dsn: str, remedy: str) -> None:
    port = find_free_port_range(3)
    host.cli.succeed(*f"up --detach --nodes 1 --replicas 0 --port {port + 1} --redis-port {port}".split())
    url = f"redis://127.0.0.1:{port}"
    options = [dsn, "--table", "orders", "--url", url]
    with running([*pycluster(), "follow", *options]):
        wait_for_report(host.cli, "status", lambda output: "1 follower" in output)
    *_state, follow, forget = advised_commands(host.cli, "--forget", URL=url)
    if remedy == "forget":
        host.cli.shell(forget)
        wait_until_resolved(host.cli, f"at port {port}")
    else:
        with running([*pycluster(), *follow.split()[1:], *options]):
            wait_until_resolved(host.cli, f"at port {port}")


def test_lag_of_an_unsupervised_follower_is_shown_only_once_it_has_reported(host: Host) -> None:
    assert host.up().returncode == 0
    with redis.Redis(port=host.port) as client:
        wait_until(lambda: "redis_up" in host.metrics(), "the metrics")
        assert "pycluster_follower" not in host.metrics()
        assert "followed_databases" not in host.cli.status()
        assert client.info("stats")["keyspace_misses"] == 0
        then_ms = 1_000 * (client.time()[0] - 100)
        report = {"database": "shop", "host": "web\x1b[2J", "pid": 7, "state": "following", "detail": ""}
        counts = {"reported_ms": then_ms, "as_of_ms": then_ms, "changed_rows": 0, "generations": 0}
        client.hset("cdc:followers", mapping={"shop/1": json.dumps(report | counts), "junk": "[" * 9_999})
    database = host.database()
    assert (database["name"], database["state"], database["lag_s"] >= 100) == ("shop", "down", True)
    text = host.cli.succeed("status")
    assert "database shop: not followed" in text
    assert "\x1b" not in text
    assert "follow --forget shop" in host.cli.run("doctor").stdout
    wait_until(lambda: 'pycluster_followers{database="shop",port=""} 0' in host.metrics(), "the metrics")
    assert 'pycluster_follower_lag_seconds{database="shop",port=""} ' in host.metrics()
    follow_advice(host.cli, "follow --forget shop")


@pytest.mark.parametrize(
    ("args", "message"),
    [
        (("up", "--follow", "dbname=shop"), "at least one --follow-table"),
        (("up", "--follow-table", "orders"), "pass --follow DSN"),
        (("up", "--follow", "dbname=shop", "--follow-table", "orders:"), "invalid --follow-table"),
        (("up", "--follow", f"password={PASSWORD} '", "--follow-table", "orders"), "is invalid"),
        (("systemd", "up", "--follow", f"postgresql://me:{PASSWORD}@db/shop"), "--follow-file"),
        (("systemd", "up", "--follow-replica", f"host=db password = {PASSWORD}"), "--follow-file"),
    ],
)
def test_invalid_options_start_nothing(args: tuple[str, ...], message: str, tmp_path: Path) -> None:
    done = run_command([*args, "--dir", str(tmp_path / "data")], timeout_s=60)
    assert (done.returncode, done.stdout) == (2, "")
    assert message in done.stderr
    assert PASSWORD not in done.stderr
    assert not (tmp_path / "data").exists()
