"""`pycluster restore --settings`: memory limits, ports and users."""

import json
from pathlib import Path

import pytest
import redis
from support.backups import succeed
from support.command_line import CommandLine
from support.ports import free_port


@pytest.mark.extended
def test_restore_settings_applies_cache_size_and_per_port_settings(command_line: CommandLine) -> None:
    port = free_port()
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()))
    command_line.succeed(
        "up", "--detach", *topology_args, "--cache", "64mb", "--plain-port", f"{port},maxmemory=20mb"
    )
    folder = str(command_line.path.with_name("backup"))
    command_line.succeed("backup", folder)
    command_line.succeed("up", "--maxmemory", "80mb", "--plain-port", f"{port},maxmemory=30mb")
    output = command_line.succeed("restore", folder)
    assert f"the cluster keeps its own --cache and maxmemory of port {port}" in output
    before = command_line.config
    dry = command_line.succeed("restore", folder, "--settings", "--dry-run")
    assert f"port {port}: maxmemory would be 20mb (currently 30mb)\n" in dry
    assert command_line.config == before
    command_line.succeed("restore", folder, "--settings")
    config = json.loads((command_line.path / "cluster.json").read_text())
    assert config["cache"] == "64mb"
    assert config["port_settings"] == {str(port): {"maxmemory": "20mb"}}
    command_line.succeed("config", "set", "save", "900 1")
    command_line.succeed("backup", f"{folder}2")
    command_line.succeed("config", "set", "save", "")
    command_line.succeed("restore", f"{folder}2", "--settings", "--match", "none")
    assert command_line.config.settings["save"] == "900 1"

    with redis.Redis(port=port) as client:
        client.config_set("hz", 23)
        command_line.succeed("backup", f"{folder}3")
        assert "CONFIG SET" not in command_line.run("restore", f"{folder}3", "--settings").stderr
        client.config_set("hz", 10)
        command_line.succeed("restore", f"{folder}3", "--settings")
        assert client.config_get("hz") == {"hz": "23"}

    command_line.succeed("config", "set", "eviction-protect", "job:*")
    command_line.succeed("backup", f"{folder}4", "--from", f"127.0.0.1:{port}")
    assert json.loads(Path(f"{folder}4/backup.json").read_text())["settings"] == {
        "maxmemory": str(20 << 20),
        "maxmemory-policy": "noeviction",
        "eviction-protect": "job:*",
        "save": "900 1",
        "appendonly": "yes",
    }


@pytest.mark.extended("test_settings_that_widen_eviction_are_detected")
def test_restore_settings_never_silently_evicts_keys(
    command_line: CommandLine,
) -> None:
    port, folder = free_port(), str(command_line.path.with_name("backup"))
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()))
    cache = f"{port},maxmemory=16mb,maxmemory-policy=allkeys-lru"
    command_line.succeed("up", "--detach", *topology_args, "--plain-port", cache)
    with redis.Redis(port=port) as client:
        client.set("page", 1)
        command_line.succeed("backup", folder)
        command_line.succeed("up", "--plain-port", f"{port},maxmemory=50mb,maxmemory-policy=noeviction")
        client.delete("page")
        for number in range(25):
            client.set(f"job:{number}", bytes(1_000_000))
        before = command_line.config
        for options in (["--missing"], ["--replace", "--match", "none"]):
            refused = command_line.run("restore", folder, "--settings", *options)
            assert refused.returncode != 0
            assert f"existing keys of port {port} become evictable under allkeys-lru" in refused.stderr
        assert "or --yes" in command_line.succeed("restore", folder, "--settings", "--missing", "--dry-run")
        assert (client.dbsize(), command_line.config) == (25, before)
        command_line.succeed("up", "--plain-port", f"{port},maxmemory-policy=allkeys-lru")
        evicting = command_line.run("restore", folder, "--settings", "--missing")
        assert (evicting.returncode, "will be evicted" in evicting.stderr, client.dbsize()) == (2, True, 25)
        command_line.succeed("restore", folder, "--settings", "--missing", "--yes")
        assert client.dbsize() < 25


@pytest.mark.extended
def test_restore_settings_rebuilds_ports_and_a_port_restore_stays_in_scope(
    command_line: CommandLine, tmp_path: Path
) -> None:
    source, folder = CommandLine(tmp_path / "source"), str(tmp_path / "backup")
    jobs, cache = free_port(), free_port()
    start = ("up", "--detach", "--nodes", "1", "--replicas", "0", "--tls", "--port", str(free_port()))
    try:
        ports = ("--redis-port", f"{jobs},maxmemory=20mb", "--cache-port", f"{cache},timeout=9")
        source.succeed(*start, *ports, "--appendonly", "no", "--user", "app on >old ~* +@all")
        for port in (jobs, cache):
            with redis.Redis(port=port, db=3) as client:
                client.set("key", port)
                client.config_set("hz", 23)
        source.succeed("backup", folder)
    finally:
        source.run("down")
    command_line.succeed(*start)
    before = command_line.config
    assert "2 keys would be restored" in command_line.succeed("restore", folder, "--settings", "--dry-run")
    assert command_line.config.ports == before.ports
    assert "TLS clients need a new CA certificate" in command_line.succeed("restore", folder, "--settings")
    assert command_line.config.ports == source.config.ports
    for port in (jobs, cache):
        with redis.Redis(port=port, db=3) as client:
            assert (client.get("key"), client.config_get("hz")) == (b"%d" % port, {"hz": "23"})

    command_line.succeed("up", "--appendonly", "yes", "--user", "app on >new ~* +@all")
    output = command_line.succeed("restore", folder, "--only", str(jobs), "--replace", "--settings")
    assert "other ports: appendonly" in output
    assert "(--users restores them): app" in output
    command_line.succeed("up", "--user", "app on >newer ~* +@all")
    succeed("backup", f"{folder}2", "--from", f"127.0.0.1:{jobs}")
    command_line.succeed("up", "--user", "app on >new ~* +@all")
    assert "them): app" in succeed("restore", f"{folder}2", "--to", f"127.0.0.1:{jobs}", "--replace")
    with redis.Redis(port=jobs, username="app", password="new") as client:
        assert client.config_get("appendonly") == {"appendonly": "yes"}
    assert "lower durability" in command_line.succeed("restore", folder, "--settings", "--dry-run")


def test_restore_settings_rejects_insufficient_maxmemory_before_writing(command_line: CommandLine) -> None:
    port, folder = free_port(), str(command_line.path.with_name("backup"))
    topology_args = ("--nodes", "1", "--replicas", "0", "--port", str(free_port()), "--cache", "200mb")
    command_line.succeed("up", "--detach", *topology_args, "--plain-port", f"{port},maxmemory=16mb")
    with redis.Redis(port=port) as client:
        client.set("page", 1)
        command_line.succeed("backup", folder)
        command_line.succeed("up", "--plain-port", f"{port},maxmemory=50mb")
        client.delete("page")
        client.set("job", bytes(20_000_000))
        for options in (["--dry-run"], []):
            refused = command_line.run("restore", folder, "--settings", "--missing", *options)
            assert (refused.returncode != 0, "eviction is off" in refused.stderr) == (True, True), (
                refused.stderr
            )
        assert not client.exists("page")
    dry = command_line.succeed("restore", folder, "--dry-run", "--match", "none:*")
    assert f"the target already has data on port {port} (keys: 1)" in dry
    assert "no key in the backup matches 'none:*'" in dry
    assert "matches" not in command_line.succeed("restore", folder, "--dry-run", "--match", "p*")
