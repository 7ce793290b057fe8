"""Sequences of starts, live changes, backups, restores and reboots, planned for one host and for two."""

import random
from typing import Any

import attrs
import pytest
from support.tiers import RUN_ALL
from unit.supervisor.planning import OWN_HOST, TWO_HOSTS, observation
from unit.supervisor.port_options import port_options

from pycluster.supervisor.changes.change_messages import describe_plan
from pycluster.supervisor.changes.description.duties import describe_duties
from pycluster.supervisor.changes.options.duty_options import BackupOptions
from pycluster.supervisor.changes.options.host_options import HostOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.facts import as_entries, received_facts
from pycluster.supervisor.configuration.port_facts import describe_ports
from pycluster.supervisor.configuration.swaps import Swaps, swaps_for, to_change
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.transfer.backup.manifest import DataSet, Manifest
from pycluster.transfer.backup.saved_settings import (
    missing_ports,
    portable_settings,
    restore_options,
    saved_ports,
    with_keyspace_settings,
)

KEYSPACES = (0, 6378, 6379)
PORTS = (
    ("redis:6378,maxmemory=20mb", "redis:6378,maxmemory=30mb", "redis:6378,maxmemory="),
    ("redis:6379,maxmemory-policy=noeviction", "redis:6379,maxmemory=50mb,maxmemory-policy=allkeys-lru"),
    ("cache:6380", "cache:6380,timeout=2", "cache:6380,timeout=9", "cache:6380=0"),
)
SETTINGS = {
    "hz": ("10", "20", "30"),
    "maxmemory-policy": ("noeviction", "allkeys-lfu"),
    "appendonly": ("yes", "no"),
    "save": ("", "60 1"),
}

pytestmark = pytest.mark.parametrize("has_peer", [False, True], ids=["one host", "two hosts"])


class Host:
    """Stores and commits plans as a supervisor does."""

    def __init__(self, unit: UpOptions, *, has_peer: bool) -> None:
        self.has_peer, self.cluster_map = has_peer, TWO_HOSTS
        unit = attrs.evolve(unit, hosts=HostOptions(bus_port=17000 if has_peer else None))
        self._apply(make_plan(unit, observation(None)))

    def up(self, options: UpOptions, *, is_running: bool = False) -> Plan:
        seen = observation(self.config, last_start=self.record, schedule=self.schedule, host_id=OWN_HOST)
        cluster_map = self.cluster_map if self.has_peer else None
        plan = make_plan(options, attrs.evolve(seen, is_running=is_running, cluster_map=cluster_map))
        self._apply(plan)
        return plan

    def _apply(self, plan: Plan) -> None:
        self.config, self.record, self.schedule = plan.config, plan.record, plan.duties[0]
        self._commit({**plan.swaps, **plan.record.pending})
        if self.has_peer and not plan.seen.is_running:
            own = describe_ports(self.config) | describe_duties(OWN_HOST, *plan.duties)
            self._commit(swaps_for(self.config, as_entries(own | received_facts(self.config))))
            record = self.record.settled(self.config, has_hosts=True)
            self.record = record.completed(plan.stated, own, received_facts(self.config))

    def _commit(self, swaps: Swaps) -> None:
        draft = attrs.evolve(self.cluster_map, version=self.cluster_map.version + 1)
        self.cluster_map = to_change(self.config, swaps).apply(draft)
        self.config = self.config.with_cluster_wide_settings(self.cluster_map.settings)

    def state(self) -> dict[int | str, Any]:
        state: dict[int | str, Any] = {"ports": self.config.ports, "schedule": self.schedule}
        for port in (0, *self.config.plain_ports):
            settings = {**shard_settings(self.config, port).values}
            # The shares of `--cache` follow the ports' limits.
            settings["maxmemory"] = self.config.port_settings.get(port, {}).get("maxmemory", "")
            state[port] = settings
        return state

    def backup(self) -> Manifest:
        config = self.config
        data = tuple(with_keyspace_settings(DataSet(plain_port=each, parts=()), config) for each in KEYSPACES)
        manifest = Manifest(release="", unix_ms=0, source="", data=data, cache=config.cache)
        return attrs.evolve(manifest, settings=portable_settings(config), ports=saved_ports(config))

    def restore(self, backup: Manifest, scope: tuple[int, ...]) -> Plan:
        data = [each for each in backup.data if each.plain_port in scope]
        ports = missing_ports(self.config, backup, data)
        return self.up(restore_options(self.config, backup, data, ports)[0], is_running=True)


def random_options(rng: random.Random, *, is_unit: bool = False) -> UpOptions:
    ports = " ".join(rng.choice(each) for each in PORTS if is_unit or rng.random() < 0.4)
    settings = {name: rng.choice(values) for name, values in SETTINGS.items() if rng.random() < 0.4}
    backups = BackupOptions("/backups", keep=rng.randint(1, 3)) if rng.random() < 0.5 else None
    return port_options(ports, settings=settings, backups=backups, cache="1gb" if is_unit else None)


@pytest.mark.parametrize("seed", range(60 if RUN_ALL else 10))
def test_starts_and_restores_change_only_their_scope(seed: int, has_peer: bool) -> None:
    rng = random.Random(seed)
    unit = random_options(rng, is_unit=True)
    host = Host(unit, has_peer=has_peer)
    backup = host.backup()
    for step in rng.choices(("start", "change", "backup", "restore", "reboot"), k=30):
        before = host.state()
        if step == "start":
            host.up(unit := random_options(rng, is_unit=True))
        elif step == "change":
            host.up(random_options(rng), is_running=True)
        elif step == "backup":
            backup = host.backup()
        elif step == "reboot":
            host.up(rng.choice((unit, unit, UpOptions())))
            assert host.state() == before
        else:
            scope = rng.choice((KEYSPACES, (6378,), (6379,)))
            plan = host.restore(backup, scope)
            changed = {name for name, value in host.state().items() if value != before[name]}
            assert changed <= ({*scope, "ports"} if 0 in scope else {*scope})
            assert describe_plan(plan) or not changed
            assert host.restore(backup, scope).is_empty


@pytest.mark.parametrize(
    ("live", "started", "result"), [(1, 1, 1), (2, 1, 2), (1, 3, 3), (2, 3, 2), (2, 2, 2)]
)
def test_start_applies_an_option_only_if_the_command_alone_has_changed(
    live: int, started: int, result: int, has_peer: bool
) -> None:
    def options(value: int) -> UpOptions:
        ports = f"redis:6379,maxmemory=2{value}mb cache:6380,timeout={value}"
        return port_options(ports, settings={"hz": str(value)}, backups=BackupOptions("/b", keep=value))

    host = Host(options(1), has_peer=has_peer)
    host.up(options(live), is_running=True)
    for _start in range(2):
        assert len(host.up(options(started)).notes) == (0 if started == result else 4)
        assert host.state() == Host(options(result), has_peer=has_peer).state()


def test_start_closes_a_port_that_was_opened_live_only_once(has_peer: bool) -> None:
    host = Host(UpOptions(), has_peer=has_peer)
    for remaining in ([], [6380]):
        host.up(port_options("cache:6380"), is_running=True)
        host.up(port_options("cache:6380=0"))
        assert [*host.config.ports] == remaining


def test_refused_aof_does_not_leave_a_host_without_persistence(has_peer: bool) -> None:
    host = Host(UpOptions(settings={"appendonly": "yes"}), has_peer=has_peer)
    host.up(UpOptions(settings={"appendonly": "no"}), is_running=True)
    host.up(UpOptions(settings={"appendonly": "yes", "save": ""}))
    assert host.config.has_persistence
