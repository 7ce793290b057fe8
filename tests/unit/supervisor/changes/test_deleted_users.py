"""No absence and no start command revives a user after the map has dropped its tombstone.

The hosts run the real planner, map changes and node updates. The model is a dict of passwords.
"""

import random
from collections.abc import Iterator, Mapping
from contextlib import closing
from pathlib import Path

import attrs
import pytest
import trio
from unit.supervisor.planning import TWO_HOSTS, observation

from pycluster.bus.requests.user_updates import ValidatedChanges
from pycluster.cluster.map import deleted_users
from pycluster.cluster.map.changes import apply_changes
from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.node._engine import Engine
from pycluster.node.member.cluster_users import ClusterUsers
from pycluster.runtime.user_lines import lines_of_file
from pycluster.supervisor.changes.options.start_users import join_user_notes
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration import user_history
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.local_users import (
    has_missed_deletions,
    newest_version,
    registrations,
    user_versions,
)
from pycluster.supervisor.configuration.swaps import to_change, without_facts
from pycluster.supervisor.configuration.user_history import UserHistory, logins
from pycluster.supervisor.configuration.users import lines_by_name
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.runner import start_record
from pycluster.supervisor.runner.start_record import StartRecord

TOMBSTONES_MAX = 2
Users = Mapping[str, int]
"""The number of each user's password."""
FIRST_USERS = {f"own{number}": number for number in range(5)}


def rules(password: int) -> str:
    return f"on #{password:064x} resetchannels -@all"


def options(users: Users) -> UpOptions:
    return UpOptions(settings={"user": "\n".join(f"{name} {rules(each)}" for name, each in users.items())})


def passwords(lines: str) -> dict[str, int]:
    found = {name: logins(line) for name, line in lines_by_name({"user": lines}).items() if name != "default"}
    return {name: int(each.pop()[1:], 16) for name, each in found.items()}


class Cluster:
    def __init__(self) -> None:
        self.map = TWO_HOSTS
        self.hosts = [Host(self, host.host_id) for host in self.map.hosts]
        for host in self.hosts:
            host.catch_up()

    def commit(self, change: ChangeSettings) -> None:
        self.map, rejected = apply_changes(self.map, [change])
        assert not rejected

    def set_user(self, name: str, value: str) -> None:
        self.commit(ChangeSettings(since=self.map.settings.version, given={f"user {name}": value}))

    def rotate(self, count: int) -> None:
        for _ in range(count):
            self.set_user(name := f"temporary{self.map.version}", rules(0))
            self.set_user(name, "")


class Host:
    def __init__(self, cluster: Cluster, host_id: str) -> None:
        self._cluster, self._host_id = cluster, host_id
        self.command: Users = FIRST_USERS
        plan = make_plan(attrs.evolve(options(self.command), nodes=1, replicas=0), observation(None))
        self.config, self.record = plan.config, _supervisor(plan.record)
        self._start_node()

    def start(self, command: Users) -> None:
        seen = observation(self.config, last_start=self.record.value, cluster_map=self._cluster.map)
        plan = make_plan(options(command), seen)
        self.command, self.config, self.record = command, plan.config, _supervisor(plan.record)
        self.engine.close()
        self._start_node()

    def _start_node(self) -> None:
        self.engine = Engine(config={"user": self.config.settings["user"]})
        versions = user_versions(self.config.given, self.config.common)
        self._node = ClusterUsers(self.engine, versions, newest_version(self.config.common))
        self.sent: ClusterSettings | None = None

    def update_node(self) -> dict[str, int]:
        """Deliver the bus's update without the supervisor, and return the node's users."""
        cluster_map = self._cluster.map
        if update := ValidatedChanges().user_update(self.sent, cluster_map, "", now_ms=0):
            self._node.handle(update)
        self.sent = cluster_map.settings
        return passwords(lines_of_file(self.engine.users_text()))

    def catch_up(self) -> None:
        self._apply()
        if (change := to_change(self.config, without_facts(self.record.value.pending))).given:
            self._cluster.commit(change)
            self._apply()
        given, obsolete = registrations(
            self.config.given, self.config.common, self._host_id, (), has_hosts=True
        )
        if given:
            self._cluster.commit(
                ChangeSettings(since=self._cluster.map.settings.version, given=given, taken_back=obsolete)
            )

    def _apply(self) -> None:
        after = self.config.with_cluster_wide_settings(self._cluster.map.settings)
        trio.run(self.record.record_change, self.config, after)
        self.config = after

    @property
    def is_behind_horizon(self) -> bool:
        after = self.config.with_cluster_wide_settings(self._cluster.map.settings)
        return has_missed_deletions(self.config.common, after.common)

    @property
    def users(self) -> dict[str, int]:
        return passwords(self.config.settings["user"])


def _supervisor(record: LastStart) -> StartRecord:
    return StartRecord(ClusterDirectory(Path("here")), record, record)


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setattr(deleted_users, "TOMBSTONES_MAX", TOMBSTONES_MAX)
    monkeypatch.setattr(start_record, "has_other_hosts", lambda _directory: True)
    monkeypatch.setattr(start_record, "store_last_start", lambda _directory, _record: None)
    created = Cluster()
    yield created
    for host in created.hosts:
        host.engine.close()


@pytest.mark.parametrize(
    "seed",
    [*range(4), *(pytest.param(each, marks=pytest.mark.extended("more seeds")) for each in range(4, 60))],
)
def test_hosts_have_exactly_the_users_of_the_model(cluster: Cluster, seed: int) -> None:
    rng, model = random.Random(seed), dict(FIRST_USERS)
    # The passwords that each host has seen, or that were set during its current absence.
    known: dict[Host, set[tuple[str, int]]] = {host: {*model.items()} for host in cluster.hosts}
    missed: dict[Host, set[tuple[str, int]]] = {host: set() for host in cluster.hosts}
    for step in range(100, 160):
        host, action = rng.choice(cluster.hosts), rng.choice(["set", "delete", "rotate", "return", "start"])
        if action == "set":
            name = rng.choice([*FIRST_USERS, "ada", "bob", "cy"])
            cluster.set_user(name, rules(step))
            model[name] = step
            for each in missed.values():
                each.add((name, step))
        elif action == "delete" and model:
            cluster.set_user(name := rng.choice(sorted(model)), "")
            del model[name]
        elif action == "rotate":
            cluster.rotate(rng.randrange(1, 5))
        else:
            if action == "start":
                revoked = sorted((known[host] | missed[host]) - model.items())
                new = {} if host.is_behind_horizon else {f"new{step}": step}
                added = rng.choice([{}, new, dict(rng.sample(revoked, min(len(revoked), 1)))])
                host.start({**host.command, **added})
                model |= new if added is new else {}
            elif rng.random() < 0.3:
                host.sent = None
            if not host.record.value.pending:
                assert host.update_node() == model
            host.catch_up()
            assert host.users == model
            # The supervisor also reconciles the node.
            host.start(host.command)
            known[host] |= model.items()
            missed[host].clear()
    cluster.rotate(1)
    assert len(cluster.map.settings.entries) <= len(model) + 2 * TOMBSTONES_MAX + len(cluster.hosts)


def test_deleted_user_leaves_the_config_of_a_host_that_missed_its_tombstone(cluster: Cluster) -> None:
    cluster.set_user("own0", "")
    cluster.rotate(TOMBSTONES_MAX + 1)
    host = cluster.hosts[0]
    host.catch_up()
    assert "own0" not in repr([cluster.map.settings, host.config.given, host.config.common])
    assert host.users.keys() == FIRST_USERS.keys() - {"own0"}


def test_joining_host_does_not_create_a_user_that_may_have_been_deleted(cluster: Cluster) -> None:
    cluster.set_user("own0", "")
    cluster.rotate(TOMBSTONES_MAX + 1)
    with closing((joiner := Host(cluster, "f" * 40)).engine):
        config = joiner.config.with_cluster_wide_settings(cluster.map.settings)
    assert passwords(config.settings["user"]).keys() == FIRST_USERS.keys() - {"own0"}
    [note] = join_user_notes(config, config.settings, joiner.record.value.users)
    assert "user own0 was not created" in note


def test_history_keeps_a_start_commands_revoked_password_through_any_number_of_rotations(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(user_history, "RETIRED_DIGESTS_MAX", 10)
    history = UserHistory(declared={"bob": rules(1)}).after_change({"bob": rules(1)}, {}, set())
    history = attrs.evolve(history, declared={})
    for number in range(100):
        history = history.after_change({f"temporary{number}": rules(number)}, {}, set())
    assert (len(history.retired), "temporary" in repr(attrs.asdict(history))) == (10, False)
    assert history.would_undo_change("bob", rules(1), "")
    assert history.would_undo_change("temporary99", rules(99), "")


def test_history_of_users_that_starts_have_rotated_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(user_history, "FORMER_USERS_MAX", 5)
    history = UserHistory()
    for name in map(str, range(20)):
        history = history.after_change({name: rules(1)}, {}, {name})
    assert [*history.superseded] == [*history.revoked] == [*map(str, range(15, 20))]
