"""Nothing grows during a year of routine operations, on a wall clock that advances a month at a time."""

import shutil
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from statistics import median

import psutil
import pytest
from hosts.checklist import PASSWORD
from hosts.machines import PORT, Host, wait_for_replicas
from support.users import application_rules, set_users
from support.waiting import wait_until

from pycluster.chaos.boot_faults import COMPILER, DAY_S, wrong_clock

REDIS_PORT, METRICS_PORT = 6379, 9121
MONTH_S = 31 * DAY_S
START_OFFSET_S = -6 * MONTH_S
"""The year surrounds the present, so that this process accepts all of its certificates."""
WARM_UP_MONTHS = 4
"""The time in which the bounded caches and lists fill."""
BATCH_USERS, SINGLE_USERS, SWITCHOVERS, SCRAPES = 1_000, 4, 4, 100
FILE_GROWTH_MAX = 2_048
"""Version numbers get longer."""
MEMORY_GROWTH_MAX = 6 << 20
"""Garbage and the allocator's free lists make a process fluctuate by about 4 MiB."""
ROTATED_SUFFIXES = {".log", ".jsonl", ".aof"}
"""Logs and histories rotate, and an AOF is rewritten, at sizes that a year does not reach."""


@pytest.mark.extended("test_hosts_have_exactly_the_users_of_the_model")
@pytest.mark.skipif(not shutil.which(COMPILER), reason="shifting the clock needs a C compiler")
@pytest.mark.timeout(1_800)
def test_map_files_and_memory_stay_flat_for_a_year(hosts: tuple[Host, ...], tmp_path: Path) -> None:
    first, second, _third = hosts
    backups, usage = tmp_path / "backups", []
    with ExitStack() as stack:
        clocks = [stack.enter_context(wrong_clock(host, offset_s=START_OFFSET_S)) for host in (first, second)]
        metrics = ("--metrics-port", str(METRICS_PORT))
        first.up("--nodes", "1", "--replicas", "0", "--redis-port", str(REDIS_PORT), *metrics)
        second.join(first, *metrics)
        wait_for_replicas(first, 1)
        first.set_once_writable("key", "value")
        for month in range(1, 13):
            certificates = {path: path.read_bytes() for path in map(_certificate, (first, second))}
            for set_offset in clocks:
                set_offset(START_OFFSET_S + month * MONTH_S)
            _back_up(first, backups, month)
            _rotate_users_and_settings(first, second, month)
            _switch_over_and_scrape([second, first])
            wait_until(partial(_are_renewed, certificates), "new certificates")
            usage.append((_stored_bytes([first, second]), _memory_bytes([first, second])))
        assert second.get("key") == "value"
    assert len([*backups.glob("[!.]*")]) == 2
    (warm_files, warm_memory), (files, memory) = usage[WARM_UP_MONTHS - 1], usage[-1]
    assert files.keys() == warm_files.keys()
    assert not {name: size for name, size in files.items() if size > warm_files[name] + FILE_GROWTH_MAX}
    assert memory.keys() >= warm_memory.keys(), "a process has restarted"
    for name in warm_memory:
        sizes = [each[name] for _files, each in usage[WARM_UP_MONTHS - 1 :]]
        assert median(sizes[-4:]) < median(sizes[:4]) + MEMORY_GROWTH_MAX, (name, sizes)


def _certificate(host: Host) -> Path:
    return Path(host.cli.config.settings["tls-cert-file"])


def _are_renewed(certificates: Mapping[Path, bytes]) -> bool:
    return all(path.read_bytes() != old for path, old in certificates.items())


def _back_up(host: Host, folder: Path, month: int) -> None:
    """Wait for a scheduled backup. A changed schedule wakes the scheduler, which otherwise takes a minute."""
    before = {*folder.glob("[!.]*")}
    host.cli.succeed("up", "--backup-dir", str(folder), "--backup-every", f"{month}d", "--backup-keep", "2")
    wait_until(
        lambda: any(not each.name.endswith(".partial") for each in {*folder.glob("[!.]*")} - before),
        "a backup",
    )


def _rotate_users_and_settings(first: Host, second: Host, month: int) -> None:
    names = [f"batch-{month:02}-{number:04}" for number in range(BATCH_USERS)]
    set_users(first.cli, {name: application_rules(name) for name in names})
    set_users(second.cli, dict.fromkeys(names, ""))
    with second.connect(REDIS_PORT, is_admin=True, socket_timeout=60) as port:
        for number in range(SINGLE_USERS):
            name = f"single-{month:02}-{number}"
            port.execute_command("ACL", "SETUSER", name, "on", f">{name}", "+ping")
            assert port.execute_command("ACL", "DELUSER", name) == 1
            port.config_set("slowlog-max-len", 100 + month + number)
    first.cli.succeed("config", "set", "hz", str(10 + month))
    second.cli.succeed("config", "unset", "hz")


def _switch_over_and_scrape(hosts: Sequence[Host]) -> None:
    for number in range(SWITCHOVERS):
        host = hosts[number % 2]
        wait_for_replicas(host, 1)
        with host.connect(PORT, is_admin=True, is_local=True, socket_timeout=60) as node:
            wait_until(lambda: node.info("replication").get("master_link_status") == "up", "the link")
            node.execute_command("CLUSTER", "FAILOVER")
            wait_until(lambda: node.info("replication")["role"] == "master", "the switchover")
        for _ in range(SCRAPES // SWITCHOVERS):
            assert host.fetch(METRICS_PORT, "/metrics", f"default:{PASSWORD}")[0] == 200


def _stored_bytes(hosts: Sequence[Host]) -> dict[str, int]:
    """Return the size of the map's settings, and of each file of the hosts."""
    sizes = {"settings": sum(each.size_bytes for each in hosts[0].cluster_map.settings.entries)}
    for host in hosts:
        for path in host.cli.path.rglob("[!.]*"):
            if path.is_file() and ROTATED_SUFFIXES.isdisjoint(path.suffixes):
                sizes[str(path.relative_to(host.folder))] = path.stat().st_size
    return sizes


def _memory_bytes(hosts: Sequence[Host]) -> dict[str, int]:
    """Return the resident memory of each process, without mapped files."""
    processes = (psutil.Process(each.pid) for host in hosts for each in host.machine.processes())
    return {
        f"{each.name()} {each.pid}": each.memory_info().rss - each.memory_info().shared for each in processes
    }
