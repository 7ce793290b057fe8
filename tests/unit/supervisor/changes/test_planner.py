"""Properties of the planner and the conflict rule, and the options that a start command has dropped."""

import random

import attrs
import pytest
from unit.supervisor.planning import TWO_HOSTS, observation, running_host
from unit.supervisor.port_options import port_options

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.fact_names import FACT_PREFIX
from pycluster.supervisor.changes.change_messages import describe_plan
from pycluster.supervisor.changes.description.duties import schedule_with
from pycluster.supervisor.changes.options.duty_options import BackupOptions
from pycluster.supervisor.changes.options.host_options import HostOptions
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import received_facts
from pycluster.supervisor.configuration.port_facts import describe_ports, with_port_facts
from pycluster.supervisor.configuration.swaps import conflicts, to_change
from pycluster.supervisor.configuration.user_history import effective_users
from pycluster.supervisor.configuration.users import accepts_password
from pycluster.supervisor.directory.duties import BACKUP_COUNT
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.errors import ConflictError

PORTS = (
    (
        "cache:6380",
        "cache:6380,timeout=2",
        "cache:6380,timeout=9",
        "cache:6380,transactions=per-shard",
        "cache:6380,transactions=batches",
        "cache:6380=0",
    ),
    ("redis:6379", "redis:6379,maxmemory=50mb", "redis:6379,maxmemory-policy=allkeys-lru,timeout=3"),
    ("proxy:6381", "proxy:6381,transactions=per-shard", "proxy:6381=0"),
)
SETTINGS = {"hz": ("10", "20", "30"), "timeout": ("0", "5"), "requirepass": ("first", "second")}


def random_options(rng: random.Random) -> UpOptions:
    ports = " ".join(rng.choice(each) for each in PORTS if rng.random() < 0.5)
    settings = {name: rng.choice(values) for name, values in SETTINGS.items() if rng.random() < 0.5}
    backups = BackupOptions(keep=rng.randint(1, 3)) if rng.random() < 0.3 else None
    return port_options(ports, settings=settings, backups=backups)


@attrs.frozen
class Cluster:
    """The configs of two running hosts, and the cluster map."""

    configs: tuple[ClusterConfig, ...]
    cluster_map: ClusterMap = TWO_HOSTS

    def plan(self, host: int, options: UpOptions) -> Plan:
        config = self.configs[host]
        schedule = schedule_with(Schedule(every_s=60), received_facts(config))
        return make_plan(options, running_host(config, schedule=schedule))

    def apply(self, host: int, plan: Plan) -> Cluster:
        """Commit a plan, and reconcile both hosts."""
        draft = attrs.evolve(self.cluster_map, version=self.cluster_map.version + 1)
        cluster_map = to_change(self.configs[host], plan.swaps).apply(draft)
        configs = (plan.config if index == host else each for index, each in enumerate(self.configs))
        received = (each.with_cluster_wide_settings(cluster_map.settings) for each in configs)
        return Cluster(tuple(with_port_facts(each, received_facts(each)) for each in received), cluster_map)

    def up(self, host: int, options: UpOptions) -> Cluster:
        return self.apply(host, self.plan(host, options))

    def description(self) -> object:
        first, second = (
            (
                describe_ports(each),
                each.settings["hz"],
                each.settings["timeout"],
                effective_users(each.settings),
            )
            for each in self.configs
        )
        assert first == second
        return first, received_facts(self.configs[0]).get(BACKUP_COUNT)


def random_cluster(rng: random.Random) -> Cluster:
    settings = {"hz": "10", "timeout": "0", "cluster-databases": "16"}
    config = UpOptions(nodes=2, settings=settings, hosts=HostOptions(bus_port=17000)).new_config()
    return Cluster((config, config)).up(0, random_options(rng))


def test_applied_plan_reaches_the_description_and_leaves_nothing_to_plan() -> None:
    for rng in map(random.Random, range(40)):
        host, options = rng.randrange(2), random_options(rng)
        cluster = random_cluster(rng).up(host, options)
        for config in cluster.configs:
            for name, value in options.settings.items():
                assert (
                    accepts_password(config.settings, value)
                    if name == "requirepass"
                    else config.settings[name] == value
                )
            for port in options.ports:
                actual = config.ports.get(port.number)
                expected = attrs.evolve(
                    port, timeout_ms=port.timeout_ms or (actual.timeout_ms if actual else 0)
                )
                if actual and port.splits_transactions is None:
                    expected = attrs.evolve(expected, splits_transactions=actual.splits_transactions)
                assert actual == (None if port.is_closed else expected)
            for number, settings in options.port_settings.items():
                assert settings.items() <= config.port_settings[number].items()
        again = cluster.plan(host, options)
        assert (again.is_empty, describe_plan(again)) == (True, []), options
        assert not cluster.plan(1 - host, options).change.given, options


def test_concurrent_plans_give_the_result_of_one_order_or_a_named_conflict() -> None:
    outcomes = set()
    for rng in map(random.Random, range(120)):
        cluster, first, second = random_cluster(rng), random_options(rng), random_options(rng)
        winner, stale = cluster.plan(0, first), cluster.plan(1, second)
        changed = cluster.apply(0, winner)
        names = conflicts(changed.configs[1], stale.swaps)
        outcomes.add(bool(names))
        if names:
            assert {*names} <= winner.change.given.keys()
            with pytest.raises(ConflictError, match=names[0].removeprefix(FACT_PREFIX)):
                changed.apply(1, stale)
        else:
            orders = changed.up(1, second), cluster.up(1, second).up(0, first)
            assert changed.apply(1, stale).description() in map(Cluster.description, orders), (first, second)
    assert outcomes == {False, True}


def test_planner_is_deterministic_without_files_sockets_or_randomness(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    options = port_options(
        "redis:6379", cache="80%", settings={"requirepass": "word"}, hosts=HostOptions(bus_port=17000)
    )
    config = UpOptions().new_config()
    situations = observation(None), observation(config), running_host(config)
    plans = [make_plan(options, seen) for seen in situations]
    with monkeypatch.context() as patch:
        for name in ("os.urandom", "socket.socket", "io.open", "os.open"):
            patch.delattr(name)
        repeated = [make_plan(options, seen) for seen in situations]
    assert repeated == plans


def kept(previous: UpOptions, options: UpOptions, *, is_running: bool) -> list[str]:
    """Return the commands that `up` suggests for the kept options."""
    started = make_plan(previous, observation(None))
    plan = make_plan(options, observation(started.config, last_start=started.record, is_running=is_running))
    return [line.split("`")[-2].removeprefix("pycluster ").removesuffix(" --dir here") for line in plan.kept]


@pytest.mark.parametrize("is_running", [False, True])
def test_restored_start_command_reports_the_options_that_it_lacks(is_running: bool) -> None:
    older = port_options("redis:6379", cache="1gb")
    newer = port_options(
        "redis:6379,maxmemory-policy=allkeys-lru cache:6380,timeout=9",
        cache="1gb",
        settings={"maxmemory-policy": "allkeys-lfu"},
    )
    assert kept(newer, older, is_running=is_running) == [
        "up --maxmemory-policy allkeys-s3fifo --redis-port 6379,maxmemory-policy= --cache-port 6380=0",
    ]
    assert kept(newer, newer, is_running=is_running) == kept(newer, UpOptions(), is_running=is_running) == []


def test_combined_removal_targets_the_final_state_and_excludes_harmful_removals() -> None:
    settings = {"maxmemory-policy": "allkeys-lfu", "requirepass": "word"}
    newer = port_options("redis:6379", cache="1gb", settings=settings, backups=BackupOptions("/b", "6h", 2))
    plan = make_plan(newer, observation(None))
    schedule = Schedule(folder="/b", every_s=6 * 3_600, keep=2)
    for _start in range(2):
        plan = make_plan(
            UpOptions(nodes=6), observation(plan.config, last_start=plan.record, schedule=schedule)
        )
        assert [line.split(" up ")[1].removesuffix(" --dir here`") for line in plan.kept] == [
            "--backup-dir '' --cache 0 --maxmemory-policy noeviction",
            "--redis-port 6379=0",
            "--requirepass ''",
        ]


def test_combined_removal_is_not_a_start_command() -> None:
    newer = port_options("redis:6379,maxmemory=60mb", cache="1gb", settings={"hz": "20"})
    assert kept(newer, port_options("redis:6379,maxmemory=", settings={"hz": "10"}), is_running=True) == []


@pytest.mark.parametrize("is_running", [False, True])
def test_replaced_acl_file_is_not_read(monkeypatch: pytest.MonkeyPatch, is_running: bool) -> None:
    config = UpOptions(settings={"aclfile": "/users.acl"}).new_config()
    seen = observation(config, default_user="default off", is_running=is_running)
    with monkeypatch.context() as patch:
        patch.delattr("pathlib.Path.read_bytes")
        plan = make_plan(UpOptions(settings={"user": "ada on"}), seen)
    assert plan.config.settings["user"] == "default off\nada on"


def test_single_change_of_a_running_host_reports_no_kept_options() -> None:
    assert kept(port_options("redis:6379", cache="1gb"), UpOptions(cache="2gb"), is_running=True) == []
