"""The follower's options on a host of a cluster in which another host already follows the database."""

from pathlib import Path

import pytest
from unit.cluster.test_recovery import LOST
from unit.supervisor.changes.test_description import follower, map_with

from pycluster.cli.options.follow import FollowOptions
from pycluster.supervisor.changes.description import saved_duties
from pycluster.supervisor.changes.description.duties import describe_duties, describe_scope
from pycluster.supervisor.changes.description.last_start import LastStart, StartFacts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.duties.backup_schedule import Schedule
from pycluster.supervisor.duties.follower_settings import FollowerSettings
from pycluster.supervisor.errors import InputError

DSN = "postgresql://db/shop"


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ClusterDirectory:
    cluster_map = map_with(describe_duties(LOST, Schedule(), follower("shop")))
    monkeypatch.setattr(saved_duties, "load_cluster_map", lambda _directory: cluster_map)
    monkeypatch.setattr(saved_duties, "has_other_hosts", lambda _directory: True)
    monkeypatch.setattr(saved_duties, "own_host_id", lambda _directory: "f" * 40)
    return ClusterDirectory(tmp_path)


def test_second_follower_needs_only_the_connection_string(directory: ClusterDirectory) -> None:
    change = FollowOptions(DSN).applied_to(directory)
    assert change.settings is not None
    assert (change.settings.tables, change.facts) == (("orders",), {})
    with pytest.raises(InputError, match="at least one --follow-table"):
        FollowOptions("postgresql://db/blog").applied_to(directory)


def test_host_without_a_follower_changes_the_tables_of_the_others(directory: ClusterDirectory) -> None:
    change = FollowOptions(schemas=("public",)).applied_to(directory)
    assert (change.is_local, change.facts) == (False, describe_scope("shop", schemas=["public"]))
    with pytest.raises(InputError, match="no database is followed"):
        FollowOptions(name="blog", tables=("posts",)).applied_to(directory)


@pytest.mark.parametrize("is_joining", [False, True])
def test_outdated_start_keeps_the_tables_of_the_cluster(
    directory: ClusterDirectory, is_joining: bool, capsys: pytest.CaptureFixture[str]
) -> None:
    start = StartFacts(last=LastStart(stated=describe_scope("shop", tables=["old"])), is_joining=is_joining)
    start = FollowOptions(DSN, tables=("old",)).applied_to(directory).store_for_start(directory, start)
    stored = FollowerSettings.load(directory)
    assert stored is not None
    assert (stored.tables, start.changed) == (("orders",), {})
    assert "ignoring the followed tables" in capsys.readouterr().err
