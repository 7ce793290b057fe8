"""A start applies the passwords and users that have changed since the previous start."""

from pathlib import Path

import attrs
import pytest
import trio
from unit.supervisor.planning import TWO_HOSTS, observation

from pycluster.cluster.map.fact_names import START_MARK_PREFIX
from pycluster.supervisor.changes.options.start_users import join_user_notes
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.plan import Plan
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, ClusterWideValue
from pycluster.supervisor.configuration.user_history import (
    SUPERSEDED_RULES_MAX,
    UserHistory,
    effective_users,
)
from pycluster.supervisor.configuration.user_rules import apply_user_rules
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.start_file import load_last_start, store_last_start
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.runner import start_record
from pycluster.supervisor.runner.start_record import StartRecord

BOB, CY = "bob on >b ~* +@all", "cy on >c ~* +@all"


class Host:
    """The config and the history of a host, without processes."""

    def __init__(self, path: Path, *, has_hosts: bool) -> None:
        self.directory, self.has_hosts = ClusterDirectory(path), has_hosts

    def create(self, **options: str) -> None:
        self._launch(make_plan(UpOptions(nodes=1, replicas=0, settings=options), observation(None)))

    @property
    def history(self) -> UserHistory:
        return load_last_start(self.directory, self.config).users

    def start(self, *, has_quorum: bool = True, **options: str) -> str:
        record, cluster_map = (
            load_last_start(self.directory, self.config),
            TWO_HOSTS if self.has_hosts else None,
        )
        plan = make_plan(
            UpOptions(settings=options), observation(self.config, last_start=record, cluster_map=cluster_map)
        )
        self._launch(plan)
        for name in plan.record.pending_users if has_quorum else ():
            self.commit(name, plan.record.pending[f"user {name}"].value or "")
        return "\n".join(plan.notes)

    def _launch(self, plan: Plan) -> None:
        store_last_start(self.directory, plan.record)
        self.config: ClusterConfig = plan.config
        self.supervisor = StartRecord(self.directory, plan.record, plan.record)

    def acl_set(self, name: str, rules: str) -> None:
        self.commit(name, apply_user_rules(self.config.settings, name, rules.split()).partition(" ")[2])

    def commit(self, name: str, rules: str) -> None:
        entry = ClusterWideValue(
            value=rules, version=1 + max((each.version for each in self.config.common.values()), default=0)
        )
        self.change(attrs.evolve(self.config, common={**self.config.common, f"user {name}": entry}))

    def change(self, after: ClusterConfig) -> None:
        trio.run(self.supervisor.record_change, self.config, after)
        self.config = after

    def assert_users(self, *, is_refused: bool = False, **settings: str) -> None:
        assert effective_users(self.config.settings) == effective_users(settings)
        assert not self.supervisor.value.pending
        assert bool(self.supervisor.users_problem("")) is is_refused


@pytest.fixture(params=[False, True], ids=["one host", "several hosts"])
def host(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    monkeypatch.setattr(start_record, "has_other_hosts", lambda _directory: request.param)
    return Host(tmp_path, has_hosts=request.param)


def test_unchanged_options_change_nothing(host: Host) -> None:
    host.create(requirepass="a", user=f"{BOB}\n{CY}")
    before = host.config, host.history
    assert host.start(requirepass="a", user=f"{BOB}\n{CY}") == ""
    assert (host.config, host.history) == before


def test_changed_added_and_removed_users_are_applied_and_can_be_rolled_back(host: Host) -> None:
    old = {"requirepass": "a", "user": f"{BOB}\n{CY}"}
    new = {"requirepass": "b", "user": "bob on >other ~b* +get (+set ~x)\nzoë on nopass"}
    host.create(**old)
    for options in (new, old, new):
        host.start(has_quorum=True, **options)
        host.assert_users(is_refused=False, **options)
    assert len(host.config.common) == (4 if host.has_hosts else 0)


def test_unchanged_options_restore_neither_a_password_nor_a_deleted_user(host: Host) -> None:
    host.create(requirepass="a", user=f"{BOB}\n{CY}")
    host.change(host.config.with_settings({"requirepass": "b", "user": CY}))
    host.commit("cy", "")
    host.start()
    for _ in range(2):
        host.start(requirepass="a", user=f"{BOB}\n{CY}")
        host.assert_users(requirepass="b")


def test_skipping_all_listed_users_does_not_reset_the_default_user(host: Host) -> None:
    host.create(user=BOB)
    host.change(host.config.with_settings({"user": "default off"}))
    host.start(user=BOB)
    host.assert_users(user="default off")


def test_restart_keeps_both_passwords_until_the_file_changes(host: Host) -> None:
    host.create(requirepass="a")
    host.acl_set("default", ">b -flushall")
    host.start(requirepass="a")
    host.assert_users(user="default on >a >b ~* &* +@all -flushall")
    host.start(requirepass="b")
    host.assert_users(user="default on >b ~* &* +@all -flushall")


def test_file_from_an_earlier_rotation_is_refused_until_it_is_corrected(host: Host) -> None:
    host.create(requirepass="a")
    host.acl_set("default", ">b")
    host.acl_set("default", "resetpass >c")
    for _ in range(2):
        host.start(requirepass="b")
        host.assert_users(requirepass="c", is_refused=True)
    host.start(requirepass="c")
    host.assert_users(requirepass="c")


def test_password_that_a_command_revoked_is_refused_until_a_command_restores_it(host: Host) -> None:
    host.create(requirepass="a")
    host.acl_set("default", "resetpass >b")
    for current in "bcb":
        host.start(requirepass=current)
        host.start(requirepass="a")
        host.assert_users(requirepass=current, is_refused=True)
    host.acl_set("default", "resetpass >a")
    for current in "da":
        host.start(requirepass=current)
        host.assert_users(requirepass=current)


def test_password_from_the_start_of_another_host_can_be_rolled_back(host: Host) -> None:
    host.create(requirepass="a")
    entry = ClusterWideValue(value=effective_users({"requirepass": "b"})["default"], version=1)
    common = {
        "user default": entry,
        f"{START_MARK_PREFIX}user default": ClusterWideValue(value="0", version=1),
    }
    host.change(attrs.evolve(host.config, common=common))
    for current in "ba":
        host.start(requirepass=current)
        host.assert_users(requirepass=current)


def test_revoked_permissions_are_refused_while_other_changes_apply(host: Host) -> None:
    host.create(user="bob on >b")
    host.acl_set("bob", "~* +@all")
    host.acl_set("bob", "off")
    host.start(user=f"{BOB}\n{CY}")
    host.assert_users(user=f"{BOB} off\n{CY}", is_refused=True)


@pytest.mark.parametrize(("missed", "is_refused"), [("new", False), ("other", True)])
def test_pending_change_yields_to_a_missed_change(host: Host, missed: str, is_refused: bool) -> None:
    host.create()
    host.acl_set("default", ">a")
    for _ in range(2):
        host.start(requirepass="new", has_quorum=False)
        assert "on all hosts yet" in host.supervisor.users_problem("")
    host.acl_set("default", f"resetpass >{missed}")
    host.assert_users(requirepass=missed, is_refused=is_refused)


def test_start_keeps_cluster_wide_users_that_no_start_has_defined(host: Host) -> None:
    host.create(user=BOB)
    host.change(host.config.with_settings({"user": f"{BOB}\n{CY}"}))
    host.acl_set("cy", "on")
    assert "cy stays until you run `pycluster acl delete cy --dir here`" in host.start(user=BOB)
    host.assert_users(user=f"{BOB}\n{CY}")


def test_directory_of_an_earlier_release_changes_only_users_without_an_unknown_past(host: Host) -> None:
    host.create(requirepass="a", user=BOB)
    host.acl_set("default", "resetpass >c")
    host.directory.start_file.unlink()
    host.start(requirepass="b", user="bob on >new")
    host.assert_users(requirepass="c", user="bob on >new", is_refused=True)


def test_corrupt_history_is_an_error(host: Host) -> None:
    host.create()
    host.directory.start_file.write_text("[]")
    with pytest.raises(InputError, match="is corrupt"):
        host.start()


def test_history_is_bounded() -> None:
    history = UserHistory()
    for number in range(2 * SUPERSEDED_RULES_MAX):
        history = history.after_change({"bob": f"on ~{number}"}, {}, set(), ["bob"])
    assert len(history.superseded["bob"]) == SUPERSEDED_RULES_MAX


def test_joining_with_another_password_causes_a_warning(host: Host) -> None:
    host.create(requirepass="a")
    assert not join_user_notes(host.config, {"requirepass": "a"}, host.history)
    assert join_user_notes(host.config, {"requirepass": "b"}, host.history)
