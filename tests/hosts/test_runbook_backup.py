"""The procedures of `docs/guides/backup.md`."""

import re
import shutil
from pathlib import Path

import pytest
import redis
from hosts.machines import BUS_PORT, PORT, Host
from hosts.runbook import CACHE_PORT, REDIS_PORT, RUNBOOK_TIMEOUT_S, Runbook, value_of
from support.certificates import Authority
from support.programs import require_program
from support.shell_blocks import CHECKOUT, guide_commands
from support.waiting import wait_until

from pycluster.transfer.sentinels import HELLO_CHANNEL

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)

SOURCE_PORT, SETUP_PORT, SENTINEL_PORT = 6379, 6390, 26379


def _flush(runbook: Runbook, *hosts: Host) -> None:
    """Delete all keys, also from the snapshots."""
    for port in (REDIS_PORT, CACHE_PORT):
        with hosts[0].client(port, is_admin=True) as client:
            client.flushall()
    runbook.save(*hosts)


def _wait_for_backup(host: Host) -> Path:
    wait_until(lambda: any(host.folder.glob("backups/*Z")), "a scheduled backup")
    return next(host.folder.glob("backups/*Z"))


@pytest.mark.extended
def test_backup_replaces_changed_keys(runbook: Runbook) -> None:
    first, second = runbook.create(2)
    # A restore saves only the nodes with persistence, which a cache lacks by default.
    runbook.run(first, "pycluster config set save '3600 1'")
    backup, restore, raise_limit = guide_commands("backup.md")
    runbook.run(second, backup)
    runbook.run(second, "cd monday && sha256sum --check SHA256SUMS")
    for port, keys in runbook.keys.items():
        with first.client(port) as client:
            client.mset(dict.fromkeys(keys[:10], "changed"))
    runbook.save(first, second)
    for host in (first, second):
        runbook.run(host, raise_limit.replace("SIZE", "96mb"))
    runbook.run(second, restore)
    runbook.finish(first, second)


@pytest.mark.extended
def test_streamed_and_remote_backups_restore_deleted_keys(runbook: Runbook) -> None:
    first, second = runbook.create(2)
    backup, restore = guide_commands("backup.md#stream-a-backup")
    runbook.run(second, backup)
    _flush(runbook, first, second)
    runbook.run(second, restore)
    runbook.check_data(first)

    outsider = runbook.hosts[3]
    shutil.copy(first.cli.path / "tls/ca.crt", outsider.folder)
    [rules] = re.findall(r"(?m)^\+ping .*", (CHECKOUT / "docs/guides/backup.md").read_text())
    first.cli.succeed("acl", "set", "backup", "on", ">secret", *rules.split())
    for port, status in ((PORT, 0), (REDIS_PORT, 0), (CACHE_PORT, 1)):
        url = f"rediss://backup:secret@10.0.0.2:{port}?ssl_ca_certs=ca.crt"
        line = f"pycluster backup port-{port} --from '{url}'"
        runbook.run(outsider, line, status=status)
    _flush(runbook, first, second)
    for port in (PORT, REDIS_PORT):
        url = f"rediss://10.0.0.1:{port}?ssl_ca_certs=ca.crt"
        line = f"pycluster restore port-{port} --to '{url}' --password-file password"
        runbook.run(outsider, line)
    runbook.finish(first, second)


def _start_redis(runbook: Runbook, host: Host, *options: str) -> None:
    program = require_program("redis-server")
    runbook.run_in_background(host, f"{program} {' '.join(options)} --bind 10.0.0.4 --protected-mode no")


def _restore_remote_key(runbook: Runbook, host: Host) -> None:
    runbook.run(host, f"pycluster restore monday --missing --redis-port {REDIS_PORT}")
    runbook.keys[REDIS_PORT].append("remote")
    runbook.finish(host)


def _write_remote_key(source: Host, port: int) -> None:
    def write() -> bool:
        try:
            with source.client(port, is_local=True, username=None, password=None) as client:
                return bool(client.set("remote", value_of("remote")))
        except redis.ConnectionError:
            return False

    wait_until(write, "the source's startup")


@pytest.mark.extended
def test_server_that_requires_a_client_certificate_is_backed_up(runbook: Runbook, single_host: Host) -> None:
    source = runbook.hosts[3]
    authority = Authority.make(source.folder / "authority")
    files = authority.issue("server", hosts=f"IP:{source.machine.address}")
    authority.issue("client")
    options = (f"--{name} {path}" for name, path in files.items())
    _start_redis(runbook, source, f"--port {SETUP_PORT} --tls-port {SOURCE_PORT}", *options)
    _write_remote_key(source, SETUP_PORT)
    runbook.run(single_host, f"cp {authority.folder}/{{ca.crt,client.crt,client.key}} .")
    [backup] = guide_commands("backup.md#back-up-a-remote-server")
    runbook.run(single_host, re.sub(r"&[^']*", "", backup), status=1)
    runbook.run(single_host, backup)
    _restore_remote_key(runbook, single_host)


@pytest.mark.extended
def test_server_that_sentinel_manages_is_verified_and_backed_up(runbook: Runbook, single_host: Host) -> None:
    source = runbook.hosts[3]
    _start_redis(runbook, source, f"--port {SOURCE_PORT}")
    _write_remote_key(source, SOURCE_PORT)
    [backup] = guide_commands("backup.md#stale-sources")
    assert "no Sentinel is connected" in runbook.run(single_host, backup, status=1)
    monitor = f"sentinel monitor main {source.machine.address} {SOURCE_PORT} 1\n"
    (source.folder / "sentinel.conf").write_text(monitor)
    _start_redis(runbook, source, f"sentinel.conf --sentinel --port {SENTINEL_PORT}")
    with source.client(SOURCE_PORT, is_local=True, username=None, password=None) as client:
        wait_until(lambda: client.pubsub_numsub(HELLO_CHANNEL)[0][1] == 1, "the Sentinel's subscription")
    assert "verified: Sentinel" in runbook.run(single_host, backup)
    _restore_remote_key(runbook, single_host)


@pytest.mark.extended("test_host_with_the_only_backup_folder_or_follower_is_not_removed")
def test_scheduled_backups_outlive_the_removal_of_their_host(runbook: Runbook) -> None:
    first, second = runbook.create(2)
    third, outsider = runbook.hosts[2:]
    [schedule] = guide_commands("backup.md#schedule-backups")
    runbook.run(first, schedule)
    _wait_for_backup(first)
    runbook.run(second, "pycluster up --cache 96mb")
    third.join(second)
    remove = "pycluster remove-host 10.0.0.1"
    remote = f"{remove} --via 10.0.0.2:{BUS_PORT} --secret-file secret"
    for host, line in ((first, f"{remove} --force"), (outsider, remote), (second, remove)):
        refusal = runbook.run(host, line, status=2)
        assert "scheduled backups" in refusal
    assert not second.cluster_map.draining_hosts
    assert "TLS is required" not in second.cli.directory.bus_log.read_text()
    runbook.run(second, refusal.split("`")[1].replace("FOLDER", "backups"))
    runbook.run(second, remove)
    backup = _wait_for_backup(second)
    runbook.finish(second, third)
    _flush(runbook, second, third)
    second.cli.succeed("restore", str(backup))
    runbook.check_data(third)
