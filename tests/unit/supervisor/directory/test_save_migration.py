"""Shards whose AOF an earlier release turned off because of `save` get `appendonly no`."""

from pathlib import Path

import attrs
import pytest
from unit.supervisor.port_options import port_options

from pycluster.node.settings.override_file import read_overrides, save
from pycluster.supervisor.changes.checks import settings_validation
from pycluster.supervisor.changes.observation import Observation
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.changes.planner import make_plan
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.last_start import LastStart
from pycluster.supervisor.configuration.persistence_defaults import SAVE_RULE_MARK, inherited_marks
from pycluster.supervisor.configuration.supplies import Supplies
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.migrations.save_without_aof import migrate_host, store_migrated_host
from pycluster.supervisor.directory.node_settings import shard_settings, with_recorded_stores
from pycluster.supervisor.errors import InputError

PORTS = (0, 6379)


def _new(given: dict[str, str]) -> ClusterConfig:
    return attrs.evolve(port_options("redis:6379"), nodes=2, settings=given).new_config()


def _stored_by_0_10(given: dict[str, str], entries: dict[str, str]) -> ClusterConfig:
    config = _new(given).with_cluster_wide_change(entries)
    return attrs.evolve(config, defaulted=tuple(each for each in config.defaulted if each != SAVE_RULE_MARK))


def _migrated(config: ClusterConfig) -> ClusterConfig:
    return with_recorded_stores(migrate_host(config, LastStart())[0])


def _aofs(config: ClusterConfig) -> list[str]:
    return [shard_settings(config, port).values["appendonly"] for port in PORTS]


@pytest.mark.parametrize("value", ["", "900 1"])
@pytest.mark.parametrize(
    ("option", "entry", "others", "expected"),
    [
        (False, "", {}, ["yes", "yes"]),
        (True, "", {}, ["no", "no"]),
        (False, "save", {}, ["no", "no"]),
        (False, "port 0 save", {}, ["no", "yes"]),
        (False, "port 6379 save", {}, ["yes", "no"]),
        (True, "", {"appendonly": "yes"}, ["yes", "yes"]),
        (False, "save", {"port 6379 appendonly": "yes"}, ["no", "yes"]),
        (False, "port 6379 save", {"port 6379 appendonly": "yes"}, ["yes", "yes"]),
    ],
)
def test_each_shard_keeps_the_aof_that_it_had(
    value: str, option: bool, entry: str, others: dict[str, str], expected: list[str]
) -> None:
    stored = _stored_by_0_10(
        {"save": value} if option else {}, {**others, **({entry: value} if entry else {})}
    )
    config = _migrated(stored)
    assert _aofs(config) == expected
    assert _aofs(attrs.evolve(config, defaulted=inherited_marks(config.defaulted))) == expected


@pytest.mark.parametrize("entry", ["save", "port 0 save", "port 6379 save"])
def test_save_that_is_set_after_the_upgrade_is_never_migrated(entry: str) -> None:
    for config in (_new({}), _migrated(_stored_by_0_10({}, {}))):
        assert _aofs(_migrated(config.with_cluster_wide_change({entry: ""}))) == ["yes", "yes"]


def test_port_returns_to_its_default_after_appendonly_is_set_and_unset() -> None:
    config = _migrated(_stored_by_0_10({}, {"port 6379 save": ""}))
    config = with_recorded_stores(config.with_cluster_wide_change({"appendonly": "yes"}))
    assert _aofs(config.with_cluster_wide_change({}, ["appendonly"])) == ["yes", "yes"]


def test_next_start_can_turn_the_aof_on() -> None:
    given = {"save": "900 1"}
    config, record = migrate_host(_stored_by_0_10(given, {}), LastStart(own_stated=given, own_seen=given))
    seen = Observation(path=Path(), supplies=Supplies(), config=config, last_start=record)
    plan = make_plan(UpOptions(settings={**given, "appendonly": "yes"}), seen)
    assert _aofs(plan.config) == ["yes", "yes"]


def test_node_that_saved_only_save_points_stays_without_an_aof(tmp_path: Path) -> None:
    directory, config = ClusterDirectory(tmp_path), _migrated(_stored_by_0_10({}, {}))
    directory.create_cluster_files(config)
    folders = [*map(directory.node_directory, config.nodes[:3])]
    before = [{"save": "900 1"}, {"save": "", "appendonly": "yes"}, {}]
    for folder, overrides in zip(folders, before, strict=True):
        save(folder, overrides)
    store_migrated_host(directory, config, LastStart())
    assert [*map(read_overrides, folders)] == [{"save": "900 1", "appendonly": "no"}, *before[1:]]


def test_save_alone_is_refused_while_a_host_follows_the_old_rule(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory, config, versions = ClusterDirectory(tmp_path), _new({}), {"host b": "0.10.0"}
    directory.create_cluster_files(config)
    monkeypatch.setattr(settings_validation, "known_versions", lambda _host: versions)
    for entry in ("save", "port 6379 save"):
        with pytest.raises(InputError, match="on host b, save still decides"):
            settings_validation.check_change(directory, config, {entry: ""}, ())
        with pytest.raises(InputError, match="on host b, save still decides"):
            settings_validation.check_change(directory, config, {}, [entry])
    assert settings_validation.check_change(directory, config, {"save": "", "appendonly": "yes"}, ()) == []
    versions["host b"] = "0.11.0"
    assert settings_validation.check_change(directory, config, {"save": ""}, ()) == []
