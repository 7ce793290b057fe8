"""The procedures of `docs/guides/restore.md`. Those after a lost host are in `test_runbook_lost_hosts.py`."""

import shutil

from hosts.runbook import CACHE_PORT, REDIS_PORT, Runbook, sampled, value_of
from support.shell_blocks import guide_commands


@sampled
def test_keys_are_restored_from_a_backup_and_a_dump(runbook: Runbook) -> None:
    first, _second = hosts = runbook.create(2)
    add_missing, roll_back = guide_commands("restore.md")
    [load_dump] = guide_commands("restore.md#load-a-dumprdb-file-from-redis")
    [plan, *_] = (plan for plan in first.cli.config.nodes if plan.plain_port)
    shutil.copy(first.cli.path / "nodes" / plan.name / "dump.rdb", first.folder)
    runbook.run(first, "pycluster backup monday")
    for port in (CACHE_PORT, REDIS_PORT):
        with runbook.client(first, port) as client:
            client.flushall()
    runbook.save(*hosts)
    runbook.run(first, f"{load_dump} --redis-port {REDIS_PORT}")
    runbook.run(first, add_missing)
    # In a full cache, a rollback would evict other keys and exit with status 1.
    for host in hosts:
        runbook.run(host, "pycluster up --cache 100mb")
    key = runbook.keys[CACHE_PORT][0]
    with runbook.client(first, CACHE_PORT) as client:
        client.set(key, "damaged")
        runbook.run(first, roll_back)
        assert client.get(key) == value_of(key)
    runbook.finish(*hosts)
