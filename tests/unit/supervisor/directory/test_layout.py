"""The cluster directory and its files."""

import json
from hashlib import sha256
from pathlib import Path

import pytest

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock, read_record
from pycluster.supervisor.errors import InputError, SupervisorError


def _config(**changes: object) -> ClusterConfig:
    up_options = {
        "host": "127.0.0.1",
        "port": 7000,
        "nodes": 4,
        "replicas": 1,
        "settings": {},
        "log_format": "text",
    }
    return ClusterConfig.new(**{**up_options, **changes})  # type: ignore[arg-type]


def test_config_round_trips_through_directory(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path / "data")
    config = _config(settings={"maxmemory": "1mb"})
    directory.make_directory()
    directory.create_cluster_files(config)
    assert directory.load_config() == config
    assert all(directory.node_directory(plan).is_dir() for plan in config.nodes)


def test_user_passwords_are_hashed_on_write_and_on_load(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path / "data")
    directory.make_directory()
    directory.create_cluster_files(
        _config(settings={"user": 'ada on ">a b" ~* (~x +get)\nbob off <b\neve on nopass'})
    )
    text = directory.config_file.read_text()
    (hashed_ada, hashed_bob) = (sha256(password).hexdigest() for password in (b"a b", b"b"))
    users = f"ada on #{hashed_ada} ~* (~x +get)\nbob off !{hashed_bob}\neve on nopass"
    assert json.loads(text)["settings"]["user"] == users
    directory.config_file.write_text(text.replace(f"#{hashed_ada}", "'>a b'"))
    loaded = directory.load_config()
    assert loaded is not None
    assert loaded.settings["user"] == users


def test_plain_port_adds_nodes_and_is_saved_only_when_used(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path / "data")
    directory.make_directory()
    directory.create_cluster_files(_config())
    assert "plain_port" not in directory.config_file.read_text()
    config = _config().with_plain_port(6379, [7010, 7012])
    directory.write_config(config)
    assert directory.load_config() == config
    assert [plan.port for plan in config.sharded_nodes] == [7000, 7001, 7002, 7003]
    primary, replica = config.nodes[4:]
    assert (primary.plain_port, replica.replica_of, config.plain_ports) == (6379, primary.node_id, (6379,))
    assert directory.node_directory(replica).is_dir()


def test_host_relays_plain_port_without_local_replica(tmp_path: Path) -> None:
    config = _config().with_plain_port(6379, [7010], primary_id="f" * 40)
    assert [plan.replica_of for plan in config.nodes[4:]] == ["f" * 40]
    left = config.without_nodes([config.nodes[4].node_id])
    assert (left.plain_ports, left.relayed_ports) == ((6379,), (6379,))
    directory = ClusterDirectory(tmp_path / "data")
    directory.make_directory()
    directory.create_cluster_files(left)
    assert directory.load_config() == left


def test_new_cluster_saves_by_default_but_tolerates_failed_saves() -> None:
    config = _config(settings={"hz": "20"})
    assert config.settings["save"] == "3600 1 300 100 60 10000"
    assert config.settings["stop-writes-on-bgsave-error"] == "no"
    assert config.has_persistence


@pytest.mark.parametrize("chosen", ["", "900 1"])
def test_explicit_save_points_restore_redis_default_for_bgsave_errors(chosen: str) -> None:
    assert _config(settings={"save": chosen}).settings == {"save": chosen}
    later = _config().with_settings({"hz": "20"}).with_settings({"save": chosen})
    assert later.settings == {"save": chosen, "stop-writes-on-bgsave-error": "yes", "hz": "20"}
    explicit = _config(settings={"stop-writes-on-bgsave-error": "no"}).with_settings({"save": chosen})
    assert explicit.settings == {"save": chosen, "stop-writes-on-bgsave-error": "no"}


def test_legacy_config_does_not_gain_default_save_points(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path / "data")
    directory.make_directory()
    directory.create_cluster_files(_config())
    fields = json.loads(directory.config_file.read_text())
    del fields["defaulted"]
    directory.config_file.write_text(json.dumps({**fields, "settings": {}}))
    config = directory.load_config()
    assert config is not None
    assert config.settings == {}
    assert config.is_persistence_implicitly_off
    assert not config.with_settings({"save": ""}).is_persistence_implicitly_off


def test_primaries_come_first_and_replicas_are_spread_over_them() -> None:
    first, second, third, fourth = _config().nodes
    assert (first.replica_of, second.replica_of) == (None, None)
    assert {third.replica_of, fourth.replica_of} == {first.node_id, second.node_id}


def test_secret_is_owner_only_and_absent_from_repr(tmp_path: Path) -> None:
    directory, config = ClusterDirectory(tmp_path / "data"), _config()
    directory.make_directory()
    directory.create_cluster_files(config)
    assert directory.config_file.stat().st_mode & 0o077 == 0
    assert directory.path.stat().st_mode & 0o077 == 0
    assert config.secret not in repr(config)


def test_loose_permissions_from_older_version_are_tightened(tmp_path: Path) -> None:
    for name in ("lease", "supervisor.lock", "bus.pid", "bus.state", "of somebody else"):
        (tmp_path / name).touch()
        (tmp_path / name).chmod(0o664)
    ClusterDirectory(tmp_path).make_directory()
    assert [file.name for file in tmp_path.iterdir() if file.stat().st_mode & 0o077] == ["of somebody else"]


def test_directory_with_unrelated_files_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "thesis.txt").touch()
    with pytest.raises(InputError, match=r"thesis\.txt"):
        ClusterDirectory(tmp_path).create_cluster_files(_config())
    assert not (tmp_path / "cluster.json").exists()


@pytest.mark.parametrize(
    "text", ["", "[]", "{}", '{"format": 2}', json.dumps({"format": 1, "nodes": []}), "\x00"]
)
def test_invalid_cluster_json_is_rejected(tmp_path: Path, text: str) -> None:
    (tmp_path / "cluster.json").write_text(text)
    with pytest.raises(InputError, match=r"cluster\.json"):
        ClusterDirectory(tmp_path).load_config()


def test_config_with_field_from_newer_version_is_rejected(tmp_path: Path) -> None:
    directory = ClusterDirectory(tmp_path)
    directory.write_config(_config())
    fields = json.loads(directory.config_file.read_text())
    directory.config_file.write_text(json.dumps({**fields, "moon_phase": "full"}))
    with pytest.raises(InputError, match="moon_phase, which requires a newer version"):
        directory.load_config()


def test_load_returns_none_without_cluster_json(tmp_path: Path) -> None:
    assert ClusterDirectory(tmp_path).load_config() is None
    assert ClusterDirectory(tmp_path / "missing").load_config() is None


def test_a_path_too_long_for_a_socket_is_refused(tmp_path: Path) -> None:
    with pytest.raises(InputError, match="too long"):
        ClusterDirectory(tmp_path / ("x" * 100)).check_socket_paths()


def test_node_is_found_by_port_id_or_id_prefix() -> None:
    config = _config()
    plan = config.nodes[2]
    assert config.find_node("7002") is plan
    assert config.find_node(plan.node_id) is plan
    assert config.find_node(plan.node_id[:8]) is plan
    for unknown in ("7009", plan.node_id[:4], ""):
        with pytest.raises(InputError, match="7000, 7001, 7002, 7003"):
            config.find_node(unknown)


def test_lock_is_exclusive_and_release_clears_its_record(tmp_path: Path) -> None:
    path = tmp_path / "place.lock"
    first, second = FileLock(path), FileLock(path)
    assert first.acquire()
    first.write({"pid": 1})
    first.write({"pid": 22})
    assert not second.acquire()
    assert read_record(path) == {"pid": 22}
    first.release()
    assert read_record(path) == {}
    assert second.acquire()
    second.release()


def test_failed_atomic_write_leaves_no_temp_file(tmp_path: Path) -> None:
    (tmp_path / "cluster.json").mkdir()
    with pytest.raises(SupervisorError, match="cannot write to"):
        ClusterDirectory(tmp_path).write_config(_config())
    assert sorted(entry.name for entry in tmp_path.iterdir()) == ["cluster.json", "nodes"]


def test_gitignore_is_written_only_in_newly_created_directory(tmp_path: Path) -> None:
    ClusterDirectory(tmp_path / "new").make_directory()
    assert (tmp_path / "new" / ".gitignore").read_text() == "*\n"
    ClusterDirectory(tmp_path).make_directory()
    assert not (tmp_path / ".gitignore").exists()
