"""The checks of `up` that read a host's files."""

from pathlib import Path
from unittest.mock import Mock

import attrs
import pytest
from unit.supervisor.port_options import port_options

from pycluster.runtime.redis_conf import KEPT_NAME
from pycluster.supervisor.changes import procedure
from pycluster.supervisor.changes.checks.plan_impact import check_all_hosts
from pycluster.supervisor.changes.live_settings import drop_node_overrides
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.procedure import plan_options
from pycluster.supervisor.confirmation import Impact, confirm_impact
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError

CONFIG = port_options("memcached:11211", nodes=1, replicas=0).new_config()


@pytest.fixture
def directory(tmp_path: Path) -> ClusterDirectory:
    directory = ClusterDirectory(tmp_path)
    directory.create_cluster_files(CONFIG)
    directory.node_directory(CONFIG.nodes[-1]).mkdir(parents=True, exist_ok=True)
    return directory


def test_running_host_plans_no_change_without_its_cluster_map(directory: ClusterDirectory) -> None:
    directory.write_config(attrs.evolve(CONFIG, bus_port=17000))
    assert not plan_options(directory, UpOptions(), is_running=True).swaps
    with pytest.raises(SupervisorError, match=r"bus\.state"):
        plan_options(directory, UpOptions(settings={"hz": "20"}), is_running=True)


@pytest.mark.parametrize("name", ["requirepass", "aclfile"])
def test_dry_run_finds_the_saved_users_that_up_replaces(directory: ClusterDirectory, name: str) -> None:
    (directory.node_directory(CONFIG.nodes[-1]) / KEPT_NAME).write_text("user default on >old\n")
    settings_for = UpOptions(settings={name: "new"}).settings_for
    found = drop_node_overrides(directory, CONFIG, settings_for, dry_run=True)
    assert found == drop_node_overrides(directory, CONFIG, settings_for) != {}


def test_start_warns_before_it_deletes_a_memcached_snapshot(directory: ClusterDirectory) -> None:
    (directory.node_directory(CONFIG.nodes[-1]) / "dump.rdb").write_bytes(b"REDIS")
    plan = plan_options(directory, port_options("memcached:11211=0"), is_running=False)
    impact = check_all_hosts(directory, plan)[1]
    confirm_impact(impact, assume_yes=False)
    assert any("deletes any data" in line for line in impact.lines)


def test_running_host_changes_nothing_without_a_confirmation_of_its_losses(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(procedure, "has_supervisor", lambda _: True)
    monkeypatch.setattr(procedure, "check_plan", lambda _, plan: (plan, Impact(losses=["deletes 1 key"])))
    monkeypatch.setattr(procedure, "commit", commit := Mock())
    with pytest.raises(InputError, match="--yes"):
        procedure.apply_options(directory, UpOptions(), allow_running=True, assume_yes=False)
    commit.assert_not_called()
    procedure.apply_options(directory, UpOptions(), allow_running=True, assume_yes=True)
    commit.assert_called_once()


def test_interrupted_change_reports_that_it_may_continue(
    directory: ClusterDirectory, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(procedure, "has_supervisor", lambda _: True)
    monkeypatch.setattr(procedure, "check_plan", lambda _, plan: (plan, Impact()))
    monkeypatch.setattr(procedure, "commit", Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        procedure.apply_options(directory, UpOptions(), allow_running=True)
    assert "may still apply" in capsys.readouterr().err
