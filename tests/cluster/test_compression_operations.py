"""Operating a cluster whose data fits only with `value-compression`."""

import json
import random
import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
import redis
from support.advice import advised_commands, wait_until_resolved
from support.command_line import CommandLine
from support.ports import free_port
from support.processes import running
from support.server_program import COMMAND, EXIT_TIMEOUT_S, running_server
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

SETTING = "value-compression"
LIMIT = "16mb"
KEYS = 6_000
"""About 24 MiB of values, which exceed `LIMIT` unless they are compressed."""
_TEXT = " ".join(f"field-{index * 7919 % 1009}" for index in range(400))


class Running(NamedTuple):
    cli: CommandLine
    port: int
    redis_port: int
    plain_port: int
    cache_port: int
    metrics_port: int


def value_of(index: int) -> bytes:
    return f'{{"id": {index}, "text": "{_TEXT}"}}'.encode()


def fill(port: int) -> None:
    with redis.Redis(port=port) as client:
        for start in range(0, KEYS, 100):
            pipeline = client.pipeline(transaction=False)
            for index in range(start, start + 100):
                pipeline.set(f"key:{index}", value_of(index))
            pipeline.execute()


def memory(port: int) -> Any:
    with redis.Redis(port=port) as client:
        return client.info("memory")


def assert_intact(port: int) -> None:
    with redis.Redis(port=port) as client:
        assert (client.dbsize(), client.get("key:77")) == (KEYS, value_of(77))
        assert client.config_get(SETTING) == {SETTING: "yes"}


def assert_refused(cli: CommandLine, *args: str, because: str) -> None:
    result = cli.run(*args)
    assert (result.returncode, because in result.stderr) == (2, True), result.stderr + result.stdout
    assert "--yes" in result.stderr


def start(cli: CommandLine, *options: str) -> int:
    port = find_free_port_range(6)
    cli.succeed("up", "-d", "--nodes", "1", "--replicas", "0", "--port", str(port), *options)
    return port


def join(cli: CommandLine, first: CommandLine, *options: str) -> int:
    port = find_free_port_range(2)
    cli.succeed(
        *("up", "-d", "--nodes", "1", "--port", str(port), "--bus-port", str(free_port()), *options),
        *("--join", f"127.0.0.1:{first.config.bus_port}", "--secret-file", str(first.path / "secret")),
    )
    return port


@pytest.fixture(scope="module")
def full(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    """A cluster in which each keyspace fits only when compressed. Tests must leave it unchanged."""
    cli = CommandLine(tmp_path_factory.mktemp("full") / "data")
    redis_port, plain_port, cache_port, metrics_port = (free_port() for _ in range(4))
    port = start(
        cli,
        *("--maxmemory", LIMIT, "--redis-port", str(redis_port), "--plain-port", str(plain_port)),
        *("--cache-port", str(cache_port), "--metrics-port", str(metrics_port)),
    )
    with cli:
        cli.succeed("config", "set", SETTING, "yes")
        for each in (port, redis_port, plain_port):
            fill(each)
        yield Running(cli, port, redis_port, plain_port, cache_port, metrics_port)


@pytest.fixture(scope="module")
def backup(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A backup of a cluster that fits only when compressed."""
    folder = tmp_path_factory.mktemp("backup")
    with CommandLine(folder / "data") as cli:
        fill(start(cli, "--maxmemory", LIMIT, f"--{SETTING}", "yes"))
        cli.succeed("backup", str(folder / "full"))
    return folder / "full"


@pytest.mark.parametrize(
    "args",
    [("config", "set", SETTING, "no"), ("config", "unset", SETTING), ("up", f"--{SETTING}", "no")],
    ids=["set", "unset", "up"],
)
def test_commands_refuse_to_switch_off_without_confirmation(full: Running, args: tuple[str, ...]) -> None:
    assert_refused(full.cli, *args, because="maxmemory is 16.0 MiB, so writes will fail with OOM")
    assert_intact(full.port)


@pytest.mark.parametrize("kind", ["redis_port", "plain_port", "cache_port"])
@pytest.mark.parametrize("force", [(), ("FORCE",)], ids=["plain", "forced"])
def test_ports_refuse_to_switch_off_and_name_the_command_that_confirms(
    full: Running, kind: str, force: tuple[str, ...]
) -> None:
    port = getattr(full, kind)
    with redis.Redis(port=port) as client, pytest.raises(redis.ResponseError, match="config set"):
        client.execute_command("CONFIG", "SET", SETTING, "no", *force)
    assert_intact(port)


def test_status_top_and_metrics_show_the_ratio(full: Running) -> None:
    wait_until(lambda: not memory(full.port)["value_compression_in_progress"], "the background pass")
    info = memory(full.port)
    ratio = f"{info['value_compression_raw_bytes'] / info['value_compression_stored_bytes']:.1f}x"
    assert info["value_compression_ratio"] > 3
    assert ratio in full.cli.succeed("status")
    assert "x compression" in full.cli.succeed("top", "--once")
    with urllib.request.urlopen(f"http://127.0.0.1:{full.metrics_port}/metrics") as response:
        lines = response.read().decode().splitlines()
    samples = {line.partition("{")[0]: line.split()[-1] for line in lines if f':{full.port}"' in line}
    assert float(samples["pycluster_value_compression_ratio"]) == info["value_compression_ratio"]
    assert samples["pycluster_value_compression_enabled"] == "1"


def test_restore_needs_compression_and_applies_it_before_the_keys(
    backup: Path, command_line: CommandLine
) -> None:
    port = start(command_line, "--maxmemory", LIMIT)
    refused = command_line.run("restore", str(backup))
    assert (refused.returncode, f"config set {SETTING} yes" in refused.stderr) == (1, True), refused.stderr
    with redis.Redis(port=port) as client:
        assert client.dbsize() == 0
    command_line.succeed("restore", str(backup), "--settings")
    assert_intact(port)


@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_restore_raises_the_limit_before_the_keys(
    backup: Path, command_line: CommandLine, policy: str
) -> None:
    port = start(command_line, "--maxmemory", "400kb", "--maxmemory-policy", policy)
    dry = command_line.run("restore", str(backup), "--settings", "--dry-run")
    assert (dry.returncode, dry.stderr, memory(port)["maxmemory"]) == (0, "", 400 << 10)
    command_line.succeed("restore", str(backup), "--settings")
    assert_intact(port)


def test_refused_restore_applies_no_setting(command_line: CommandLine, tmp_path: Path) -> None:
    source = CommandLine(tmp_path / "source")
    try:
        fill(start(source, f"--{SETTING}", "yes"))
        source.succeed("backup", str(tmp_path / "backup"))
    finally:
        source.run("down")
    port = start(command_line, "--maxmemory", "100kb")
    refused = command_line.run("restore", str(tmp_path / "backup"), "--settings")
    assert (refused.returncode, "the target is too small" in refused.stderr) == (1, True), refused.stderr
    assert memory(port)["value_compression"] == "no"


def test_restore_that_would_evict_for_lack_of_compression_needs_a_confirmation(
    backup: Path, command_line: CommandLine
) -> None:
    port = start(command_line, "--maxmemory", LIMIT, "--maxmemory-policy", "allkeys-lru")
    restore = ("restore", str(backup))
    remedy = f": run `pycluster config set {SETTING} yes --dir "
    dry = command_line.run(*restore, "--dry-run")
    assert (dry.returncode, "--yes will be needed" in dry.stdout) == (0, True), dry.stderr
    assert (dry.stdout + dry.stderr).count(f"config set {SETTING} yes") == 1
    for options in ((), ("--replace",), ("--match", "key:*")):
        assert_refused(command_line, *restore, *options, because=remedy)
    with redis.Redis(port=port) as client:
        assert client.dbsize() == 0
        command_line.succeed(*restore, "--match", "key:7?")
        assert client.dbsize() == 10
        client.flushall()
        warnings = command_line.run(*restore, "--yes").stderr
        assert ("keys will be evicted" in warnings, "rerun with --missing" in warnings) == (True, True)
        assert 10 < client.dbsize() < KEYS


@pytest.mark.parametrize("kind", ["port", "redis_port"])
def test_backup_from_a_url_records_the_setting(full: Running, tmp_path: Path, kind: str) -> None:
    url = f"redis://127.0.0.1:{getattr(full, kind)}"
    full.cli.succeed("backup", str(tmp_path / "backup"), "--from", url)
    manifest = json.loads((tmp_path / "backup" / "backup.json").read_text())
    assert manifest["settings"][SETTING] == "yes"
    assert manifest["data"][0]["parts"][0]["saved_bytes"] > 0


def test_bare_dump_file_is_restored_although_its_values_exceed_the_limit(
    backup: Path, command_line: CommandLine
) -> None:
    [part] = json.loads((backup / "backup.json").read_text())["data"][0]["parts"]
    port = start(command_line, "--maxmemory", LIMIT, f"--{SETTING}", "yes")
    command_line.succeed("restore", str(backup / part["file"]))
    assert_intact(port)


def test_stopped_cluster_loads_compressed_and_switches_off_only_when_confirmed(
    command_line: CommandLine, tmp_path: Path
) -> None:
    port = start(
        command_line, "--maxmemory", LIMIT, "--maxmemory-policy", "allkeys-lru", f"--{SETTING}", "yes"
    )
    fill(port)
    command_line.succeed("down")
    (tmp_path / "up.conf").write_text(f"{SETTING} no\n")
    assert_refused(command_line, "up", "-d", "--config", str(tmp_path / "up.conf"), because="may not fit")
    command_line.succeed("up", "-d")
    assert_intact(port)

    assert_refused(command_line, "up", f"--{SETTING}", "no", because="keys will be evicted")
    confirmed = command_line.run("config", "set", SETTING, "no", "--yes")
    assert (confirmed.returncode, "keys will be evicted" in confirmed.stderr) == (0, True), confirmed.stderr
    wait_until(lambda: not memory(port)["value_compression_values"], "decompression")
    with redis.Redis(port=port) as client:
        wait_until(lambda: client.dbsize() < KEYS, "eviction")


def test_setting_from_a_port_survives_up_and_is_checked_on_every_shard(command_line: CommandLine) -> None:
    cache_port = free_port()
    port = start(command_line, "--maxmemory", LIMIT, "--cache-port", str(cache_port))
    with redis.Redis(port=cache_port) as client:
        client.config_set(SETTING, "yes")
        fill(cache_port)
        assert_refused(command_line, "up", f"--{SETTING}", "no", because="writes will fail with OOM")
        command_line.succeed("up", f"--{SETTING}", "yes")
        assert_intact(port)

        # The new shard's node has no data, so only the supervisor can refuse.
        command_line.succeed("add-node")
        with pytest.raises(redis.ResponseError, match="config set"):
            client.config_set(SETTING, "no")
        assert [memory(each)["value_compression"] for each in (port, port + 1)] == ["yes", "yes"]
        command_line.succeed("move-slots", "0-16383", "--to", str(port + 1))
        assert_intact(port + 1)

    command_line.succeed("config", "set", SETTING, "no", "maxmemory", "64mb")
    wait_until(lambda: not memory(port + 1)["value_compression_values"], "decompression")
    with redis.Redis(port=port + 1) as client:
        assert client.dbsize() == KEYS


def test_doctor_estimates_the_saving_and_a_node_port_makes_the_setting_permanent(
    command_line: CommandLine,
) -> None:
    port = start(command_line)
    fill(port)
    used_bytes = memory(port)["used_memory"]
    [note] = json.loads(command_line.succeed("doctor", "--json"))["notes"]
    assert (note["kind"], f"config set {SETTING} yes" in note["command"]) == ("compression-saving", True)
    with redis.Redis(port=port) as client:
        client.config_set(SETTING, "yes")
    wait_until(lambda: memory(port)["value_compression_values"] == KEYS, "compression")
    saved_mib = (used_bytes - memory(port)["used_memory"]) / 2**20
    assert int(note["problem"].split("about ")[1].split()[0]) == pytest.approx(saved_mib, rel=0.25)

    command_line.succeed("config", "set", "maxmemory", LIMIT)
    command_line.succeed("restart", str(port))
    assert_intact(port)
    command_line.succeed("down")
    command_line.succeed("up", "-d")
    assert_intact(port)


def test_config_set_at_a_node_port_applies_to_the_replica(command_line: CommandLine) -> None:
    port = find_free_port_range(6)
    options = ("--port", str(port), "--maxmemory", LIMIT, "--maxmemory-policy", "allkeys-lru")
    command_line.succeed("up", "-d", "--nodes", "2", "--replicas", "1", *options)
    with redis.Redis(port=port) as primary, redis.Redis(port=port + 1) as replica:
        replica.config_set(SETTING, "yes")
        fill(port)
        wait_until(lambda: replica.dbsize() == KEYS, "replication")
        with pytest.raises(redis.ResponseError, match="FORCE"):
            replica.config_set(SETTING, "no")
        assert_intact(port)
        replica.execute_command("CONFIG", "SET", SETTING, "no", "FORCE")
        assert [memory(each)["value_compression"] for each in (port, port + 1)] == ["no", "no"]
        wait_until(lambda: primary.dbsize() < KEYS, "eviction")


@pytest.mark.parametrize("is_raised_first", [False, pytest.param(True, marks=pytest.mark.extended)])
def test_allowance_is_reported_and_a_lower_limit_announces_its_evictions(
    command_line: CommandLine, is_raised_first: bool
) -> None:
    options = ("--maxmemory-policy", "allkeys-lru", f"--{SETTING}", "yes", "--save", "900 1")
    port, rng = start(command_line, *options), random.Random(1)
    with redis.Redis(port=port) as client:
        for first in range(0, KEYS, 100):
            client.mset({f"{{a}}{first + each}": rng.randbytes(1_000) + bytes(3_000) for each in range(100)})
    command_line.succeed("down")
    command_line.succeed("up", "-d", "--maxmemory", "4mb", "--yes")
    wait_until(lambda: not memory(port)["value_compression_in_progress"], "the background pass")
    percent = re.search(r"([0-9]+) % of 4 MiB", command_line.succeed("status"))
    assert percent is not None
    assert 150 < int(percent[1]) < 200
    [set_limit] = advised_commands(command_line, "may exceed maxmemory (4.0 MiB)")
    if is_raised_first:
        for size in ("9mb", "8mb"):
            command_line.shell(set_limit.replace("SIZE", size))
        with redis.Redis(port=port) as client:
            assert client.dbsize() == KEYS
    else:
        lower_limit = set_limit.replace("SIZE", "4095kb")
        output = command_line.shell(lower_limit, status=2)
        assert re.search(r"up to [23]\.[0-9] MiB .* will be evicted", output), output
        command_line.shell(f"{lower_limit} --yes")
    wait_until_resolved(command_line, "may exceed maxmemory")


def test_every_host_checks_its_own_nodes_before_switching_off(
    command_line: CommandLine, tmp_path: Path
) -> None:
    port = start(command_line, "--maxmemory", "64mb", "--bus-port", str(free_port()))
    other = CommandLine(tmp_path / "other")
    try:
        other_port = join(other, command_line, "--maxmemory", LIMIT)
        command_line.succeed("up", f"--{SETTING}", "yes")
        fill(port)
        with redis.Redis(port=other_port) as replica:
            wait_until(lambda: replica.dbsize() == KEYS, "replication")
        for args in (("config", "unset", SETTING), ("up", f"--{SETTING}", "no")):
            assert_refused(command_line, *args, because=f"port {other_port}: without {SETTING}")
        assert memory(other_port)["value_compression"] == "yes"
    finally:
        other.run("down")


def test_option_of_one_host_reaches_all_and_an_outdated_start_does_not_undo_a_change(
    command_line: CommandLine, tmp_path: Path
) -> None:
    port = start(command_line, "--bus-port", str(free_port()), f"--{SETTING}", "no")
    other = CommandLine(tmp_path / "other")
    try:
        other_port = join(other, command_line, f"--{SETTING}", "yes")
        wait_until(lambda: memory(port)["value_compression"] == "yes", "the setting of the new host")
        command_line.succeed("config", "set", SETTING, "no")
        other.succeed("down")
        restarted = other.run("up", "-d", f"--{SETTING}", "yes")
        assert (restarted.returncode, f"{SETTING} remains no" in restarted.stderr) == (0, True)
        # A restart waits for any setting that the host has yet to commit.
        other.succeed("restart", str(other_port))
        assert [memory(each)["value_compression"] for each in (port, other_port)] == ["no", "no"]
    finally:
        other.run("down")


def test_replica_that_lacks_the_setting_is_not_promoted(command_line: CommandLine, tmp_path: Path) -> None:
    port = start(command_line, "--bus-port", str(free_port()))
    other, metrics_port = CommandLine(tmp_path / "other"), free_port()
    try:
        other_port = join(other, command_line, "--metrics-port", str(metrics_port))
        wait_until(lambda: readiness_problem(metrics_port) == "", "the replica")
        # A directory in place of the file keeps the supervisor from applying a change.
        (overrides := other.path / "nodes" / str(other_port) / "node.conf").mkdir()
        command_line.run("config", "set", SETTING, "yes")
        lacks = "has not applied the cluster-wide settings"
        wait_until(lambda: lacks in readiness_problem(metrics_port), "the readiness check to fail")
        with redis.Redis(port=other_port) as replica:
            with pytest.raises(redis.ResponseError, match=lacks):
                replica.execute_command("CLUSTER", "FAILOVER")
            assert lacks in command_line.run("restart", str(port)).stderr
            overrides.rmdir()
            wait_until(lambda: readiness_problem(metrics_port) == "", "the setting")
            replica.execute_command("CLUSTER", "FAILOVER")
        assert memory(other_port)["value_compression"] == "yes"
    finally:
        other.run("down")


def readiness_problem(metrics_port: int) -> str:
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{metrics_port}/ready"):
            return ""
    except urllib.error.HTTPError as exc:
        with exc:
            return exc.read().decode()


@pytest.mark.parametrize("has_marker", [False, True])
def test_standalone_node_loads_a_file_of_release_0_5_0(tmp_path: Path, has_marker: bool) -> None:
    port, log = free_port(), tmp_path / "warnings.log"
    options = (*standalone_options(tmp_path, port), "--logfile", str(log))
    with running_server(*standalone_options(tmp_path, port), "--maxmemory", "0") as server:
        fill(port)
        server.terminate()
        assert server.wait(EXIT_TIMEOUT_S) == 0
    if has_marker:
        (tmp_path / f"dump.rdb.{SETTING}").write_text(f"{SETTING} was on")
    with running([*COMMAND, *options]):
        expected = f"switched '{SETTING}' on" if has_marker else f"`{SETTING} yes`"
        wait_until(lambda: log.exists() and expected in log.read_text(), "the log message")
        if has_marker:
            assert_intact(port)


def standalone_options(folder: Path, port: int, *, appendonly: str = "no") -> tuple[str, ...]:
    limit = ("--maxmemory", LIMIT, "--maxmemory-policy", "allkeys-lru")
    return ("--dir", str(folder), "--port", str(port), "--appendonly", appendonly, *limit)


@pytest.mark.parametrize("files", ["snapshot", "aof", "aof-rewritten", "aof-of-commands"])
def test_standalone_node_switches_on_the_compression_that_its_files_need(tmp_path: Path, files: str) -> None:
    port = free_port()
    options = standalone_options(tmp_path, port, appendonly="no" if files == "snapshot" else "yes")
    with running_server(*options) as server, redis.Redis(port=port) as client:
        client.config_set(SETTING, "yes")
        fill(port)
        if files.startswith("aof-"):
            client.config_set("aof-use-rdb-preamble", "no" if files == "aof-of-commands" else "yes")
            client.bgrewriteaof()
            wait_until(lambda: is_rewritten(client), "the rewrite")
        server.terminate()
        assert server.wait(EXIT_TIMEOUT_S) == 0
    for _restart in range(2):
        with running_server(*options, f"--{SETTING}", "no") as server:
            wait_until(lambda: not memory(port)["value_compression_in_progress"], "the background pass")
            assert_intact(port)
            server.terminate()
            assert server.wait(EXIT_TIMEOUT_S) == 0


def is_rewritten(client: redis.Redis) -> bool:
    info: Any = client.info("persistence")
    return not (info["aof_rewrite_in_progress"] or info["aof_rewrite_scheduled"])


@pytest.mark.parametrize("saves_again", [False, True])
def test_switching_off_keeps_protecting_a_snapshot_until_the_next_save(
    tmp_path: Path, saves_again: bool
) -> None:
    port = free_port()
    options = standalone_options(tmp_path, port)
    roomy = (*options, "--maxmemory", "64mb", f"--{SETTING}", "yes")
    with running_server(*roomy) as server, redis.Redis(port=port) as client:
        fill(port)
        client.save()
        client.config_set(SETTING, "no")
        if saves_again:
            client.save()
        server.kill()
        server.wait(EXIT_TIMEOUT_S)
    with running_server(*options), redis.Redis(port=port) as client:
        if saves_again:
            wait_until(lambda: client.dbsize() < KEYS, "eviction")
        else:
            assert_intact(port)


def test_replica_without_compression_warns_that_a_promotion_would_evict(tmp_path: Path) -> None:
    port, log = free_port(), tmp_path / "replica.log"
    primary = (*standalone_options(tmp_path, port), f"--{SETTING}", "yes", "--repl-diskless-sync-delay", "0")
    with running_server(*primary):
        fill(port)
        (folder := tmp_path / "replica").mkdir()
        replica_port, warning = free_port(), "as a primary this node evicts keys"
        options = (*standalone_options(folder, replica_port), "--replicaof", "127.0.0.1", str(port))
        with running([*COMMAND, *options, "--logfile", str(log)]), redis.Redis(port=replica_port) as replica:
            wait_until(lambda: log.exists() and warning in log.read_text(), "the warning after the sync")
            replica.replicaof("NO", "ONE")
            wait_until(lambda: log.read_text().count(warning) == 2, "the warning at the promotion")


@pytest.mark.parametrize("route", ["restart", "config-set"])
def test_node_whose_data_fitted_uncompressed_applies_a_lower_limit(tmp_path: Path, route: str) -> None:
    port = free_port()
    options = standalone_options(tmp_path, port, appendonly="yes")
    roomy = (*options, "--maxmemory", "64mb")
    with running_server(*roomy, f"--{SETTING}", "yes") as server, redis.Redis(port=port) as client:
        fill(port)
        if route == "config-set":
            client.config_set(SETTING, "no")
        server.terminate()
        assert server.wait(EXIT_TIMEOUT_S) == 0
    if route == "restart":
        with running_server(*roomy) as server, redis.Redis(port=port) as client:
            assert (client.dbsize(), client.delete("key:0")) == (KEYS, 1)
            server.terminate()
            assert server.wait(EXIT_TIMEOUT_S) == 0
    with running_server(*options), redis.Redis(port=port) as client:
        wait_until(lambda: client.dbsize() < KEYS - 1, "eviction")


@pytest.mark.parametrize("name", [f"dump.rdb.{SETTING}", "node.conf"])
def test_marker_or_override_of_release_0_5_0_is_committed_for_the_shard(
    command_line: CommandLine, name: str
) -> None:
    port = find_free_port_range(6)
    options = ("--port", str(port), "--maxmemory-policy", "allkeys-lru")
    command_line.succeed("up", "-d", "--nodes", "2", "--replicas", "1", *options)
    fill(port)
    command_line.succeed("down")
    folder = command_line.path / "nodes" / str(port)
    (folder / name).write_text(f"{SETTING} yes\n")
    assert_refused(
        command_line, "up", "-d", f"--{SETTING}", "no", "--maxmemory", LIMIT, because="may not fit"
    )
    command_line.succeed("up", "-d")
    wait_until(lambda: memory(port + 1)["value_compression"] == "yes", "the setting at the replica")
    assert_intact(port)
    assert [each for each in folder.iterdir() if SETTING in each.name] == []
    assert SETTING not in (folder / "node.conf").read_text()


def test_stopped_cluster_starts_without_compression_when_confirmed(command_line: CommandLine) -> None:
    port = start(
        command_line, "--maxmemory", LIMIT, "--maxmemory-policy", "allkeys-lru", f"--{SETTING}", "yes"
    )
    fill(port)
    command_line.succeed("down")
    command_line.succeed("up", "-d", f"--{SETTING}", "no", "--yes")
    with redis.Redis(port=port) as client:
        wait_until(lambda: 0 < client.dbsize() < KEYS, "eviction")


def test_source_of_a_migration_evicts_nothing_for_its_uncompressed_output(command_line: CommandLine) -> None:
    port = find_free_port_range(6)
    options = ("--maxmemory", "4mb", "--maxmemory-policy", "allkeys-lru", "--repl-backlog-size", "64kb")
    command_line.succeed("up", "-d", "--nodes", "2", "--replicas", "0", "--port", str(port), *options)
    command_line.succeed("config", "set", SETTING, "yes")
    with redis.Redis(port=port) as source, redis.Redis(port=port + 1) as target:
        for first in range(0, KEYS, 100):
            source.mset({f"{{b}}:{index}": value_of(index) for index in range(first, first + 100)})
        assert source.dbsize() == KEYS
        command_line.succeed("move-slots", "3300", "--to", str(port + 1))
        assert target.dbsize() == KEYS
