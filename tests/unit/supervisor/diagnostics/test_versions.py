"""Detection of running versions, and whether they can be upgraded online."""

import re
from pathlib import Path

import pytest

from pycluster.runtime.lifecycle.release import PREVIOUS_RELEASE, VERSION, is_outdated
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.versions import (
    check_host_versions,
    check_safe_to_stop,
    check_upgrade,
    mixed_version_notes,
    running_versions,
)
from pycluster.supervisor.directory.bus_state import write_initial_state
from pycluster.supervisor.directory.formats import FORMAT_VERSION_BY_FILE, RDB_VERSION, pid_record
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import FileLock
from pycluster.supervisor.errors import InputError


@pytest.fixture
def config() -> ClusterConfig:
    return ClusterConfig.new(host="127.0.0.1", port=7000, nodes=1, replicas=0, settings={}, log_format="text")


@pytest.fixture
def directory(tmp_path: Path, config: ClusterConfig) -> ClusterDirectory:
    directory = ClusterDirectory(tmp_path)
    directory.write_config(config)
    write_initial_state(directory, config)
    return directory


def test_process_without_version_record_blocks_online_upgrade(
    directory: ClusterDirectory, config: ClusterConfig
) -> None:
    bus, node = FileLock(directory.bus_pid_file), FileLock(directory.node_record_file(config.nodes[0]))
    assert bus.acquire()
    bus.write(pid_record())
    assert node.acquire()
    node.write({"run_id": "of a version before"})
    try:
        assert running_versions(directory, config) == {"bus": VERSION, "7000": ""}
        with pytest.raises(InputError, match="7000: running an old version that cannot be upgraded online"):
            check_upgrade(directory, config)
        node.write(pid_record())
        check_upgrade(directory, config)
    finally:
        bus.release()
        node.release()


@pytest.mark.parametrize("version", ["0.1.0", "0.4.9", "0.8.0"])
def test_process_older_than_the_previous_release_is_refused_with_the_steps_to_take(
    directory: ClusterDirectory, config: ClusterConfig, version: str
) -> None:
    supervisor = FileLock(directory.supervisor_lock_path)
    assert supervisor.acquire()
    try:
        # The record of a starting supervisor is empty.
        check_upgrade(directory, config)
        for accepted in (PREVIOUS_RELEASE, VERSION, "1.0.0rc1", "unknown"):
            supervisor.write(pid_record() | {"version": accepted})
            check_upgrade(directory, config)
        supervisor.write(pid_record() | {"version": version})
        with pytest.raises(
            InputError, match=f"supervisor: running an old .* down.* up.* to {PREVIOUS_RELEASE} first"
        ):
            check_upgrade(directory, config)
    finally:
        supervisor.release()


@pytest.mark.parametrize("risk", ["aof", "other hosts"])
def test_stop_is_refused_while_a_release_before_0_8_may_have_damaged_data(
    directory: ClusterDirectory, config: ClusterConfig, monkeypatch: pytest.MonkeyPatch, risk: str
) -> None:
    node = FileLock(directory.node_record_file(config.nodes[0]))
    assert node.acquire()
    try:
        node.write(pid_record() | {"version": "0.7.0"})
        check_safe_to_stop(directory, config)
        if risk == "aof":
            folder = directory.node_directory(config.nodes[0]) / "appendonlydir"
            folder.mkdir(parents=True)
            (folder / "appendonly.aof.1.incr.aof").touch()
        else:
            monkeypatch.setattr("pycluster.supervisor.diagnostics.versions.has_other_hosts", lambda _: True)
        with pytest.raises(InputError, match=r"^7000: running a release before 0\.8\.0.* Install release"):
            check_safe_to_stop(directory, config)
        for repaired in ("0.8.0", "0.10.0"):
            node.write(pid_record() | {"version": repaired})
            check_safe_to_stop(directory, config)
    finally:
        node.release()


def test_versions_are_compared_as_numbers() -> None:
    assert is_outdated("0.9.0", "0.10.0")
    assert not is_outdated("0.10.0", "0.9.0")


def test_other_host_older_than_the_previous_release_is_refused() -> None:
    check_host_versions({"supervisor": "", "bus": VERSION, "host a at b:1": PREVIOUS_RELEASE})
    with pytest.raises(
        InputError, match=f"^host a at b:1, host c at d:1: .* all hosts to {PREVIOUS_RELEASE} first"
    ):
        check_host_versions({"bus": VERSION, "host a at b:1": "0.8.0", "host c at d:1": ""})


def test_version_that_cannot_read_stored_format_is_rejected(
    directory: ClusterDirectory, config: ClusterConfig
) -> None:
    bus = FileLock(directory.bus_pid_file)
    assert bus.acquire()
    later = FORMAT_VERSION_BY_FILE["bus.state"] + 1
    bus.write(
        {"version": "99.0", "formats": {**FORMAT_VERSION_BY_FILE, "bus.state": later, "another.file": 5}}
    )
    try:
        with pytest.raises(
            InputError, match=f"99.0 writes bus.state in format {later}, but this version reads"
        ):
            check_upgrade(directory, config)
    finally:
        bus.release()


def test_versions_are_listed_only_when_mixed() -> None:
    assert mixed_version_notes({"bus": "1.0", "7000": "1.0"}) == []
    mixed = {"supervisor": "2.0", "bus": "2.0", "7000": "1.0", "7001": "", "host a at b:1": "1.0"}
    assert mixed_version_notes(mixed) == [
        "pycluster 2.0: supervisor, bus",
        "pycluster 1.0: 7000, host a at b:1",
        "an earlier pycluster: 7001",
    ]


def test_dump_version_matches_engine() -> None:
    source = Path(__file__).parents[4] / "crates/store/src/rdb/opcode.rs"
    versions = re.findall(r"VERSION: u16 = (\d+);", source.read_text())
    assert max(map(int, versions)) == RDB_VERSION
