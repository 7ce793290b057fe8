"""The procedures of `docs/guides/restore.md`. Those after a lost host are in `test_runbook_lost_hosts.py`."""

import shutil

import pytest
import redis
from hosts.machines import PORT, wait_for_placement
from hosts.runbook import AUTO_PLACEMENT, CACHE_PORT, REDIS_PORT, RUNBOOK_TIMEOUT_S, Runbook, value_of
from support.shell_blocks import guide_commands
from support.waiting import wait_until

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)


@pytest.mark.extended
def test_keys_are_restored_from_a_backup_and_a_dump(runbook: Runbook) -> None:
    first, _second = hosts = runbook.create(2)
    add_missing, roll_back = guide_commands("restore.md#undo-a-mistake")
    [load_dump] = guide_commands("restore.md#load-a-dumprdb-file-from-redis")
    [plan, *_] = (plan for plan in first.cli.config.nodes if plan.plain_port)
    shutil.copy(first.cli.path / "nodes" / plan.name / "dump.rdb", first.folder)
    runbook.run(first, "pycluster backup monday")
    for port in (CACHE_PORT, REDIS_PORT):
        with first.client(port, is_admin=True) as client:
            client.flushall()
    runbook.save(*hosts)
    runbook.run(first, f"{load_dump} --redis-port {REDIS_PORT}")
    runbook.run(first, add_missing)
    # In a full cache, a rollback would evict other keys and exit with status 1.
    for host in hosts:
        runbook.run(host, "pycluster up --cache 100mb")
    key = runbook.keys[CACHE_PORT][0]
    with first.client(CACHE_PORT) as client:
        client.set(key, "damaged")
        runbook.run(first, roll_back)
        assert client.get(key) == value_of(key)
    runbook.finish(*hosts)


@pytest.mark.extended
def test_settings_users_and_indexes_are_restored_into_a_new_cluster(runbook: Runbook) -> None:
    old_hosts, (first, second) = runbook.create(2), runbook.hosts[2:]
    runbook.run(old_hosts[0], "pycluster config set hz 20")
    runbook.run(old_hosts[0], "pycluster up --cluster-node-timeout 4000")
    runbook.run(old_hosts[0], "pycluster acl set app on '>secret' '~*' +@all")
    with old_hosts[0].client(REDIS_PORT) as client:
        client.execute_command("FT.CREATE", "orders", "PREFIX", 1, "order:", "SCHEMA", "state", "TAG")
        client.hset("order:1", "state", "paid")
    runbook.run(old_hosts[0], f"pycluster backup {first.folder}/monday")
    runbook.power_cut()
    first.up(*f"--cache 64mb {AUTO_PLACEMENT} --requirepass-file {first.folder}/password".split())
    second.join(first)
    wait_for_placement(first, second)
    preview, restore, _delete_user = guide_commands("restore.md#rebuild-a-cluster")
    output = runbook.run(first, preview)
    for expected in ("hz", "even if they were deleted after the backup: app", "would be restored: orders"):
        assert expected in output
    assert not first.cli.config.ports
    runbook.run(first, restore)
    runbook.finish(first, second)
    for host in (first, second):
        with host.client(PORT, username="app", password="secret") as client:
            assert client.config_get("hz") == {"hz": "20"}
    wait_until(lambda: _finds_paid_order(runbook), "the backfill of the index")
    # Another node timeout replaces the proxy's ports, which evicts no keys.
    assert "will be disconnected" in runbook.run(first, "pycluster up --cluster-node-timeout 3000")
    output = runbook.run(first, preview)
    assert "will be disconnected" in output
    assert "need a confirmation" not in output


def _finds_paid_order(runbook: Runbook) -> bool:
    with runbook.hosts[3].client(REDIS_PORT, protocol=2) as client:
        try:
            reply = client.execute_command("FT.SEARCH", "orders", "@state:{paid}", "NOCONTENT")
        except redis.BusyLoadingError:
            return False
    return bool(reply == [1, b"order:1"])
