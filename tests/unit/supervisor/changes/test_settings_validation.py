"""Cluster-wide settings: errors when a change fails, and detection of nodes with different values."""

import errno
import os
import resource
from pathlib import Path

import attrs
import pytest

from pycluster.cluster.consensus.persistent_state import initial_cluster_map
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.messages.settings import SettingsReply
from pycluster.runtime import clock
from pycluster.supervisor.changes.checks.open_files import max_clients_for_fd_limit
from pycluster.supervisor.changes.checks.settings_validation import (
    check_change,
    cluster_wide_restriction,
)
from pycluster.supervisor.changes.cluster_wide_change import validation_error
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.diagnostics.checks.setting_checks import check_database_counts, check_setting_drift
from pycluster.supervisor.diagnostics.cluster_settings import ObservedSetting
from pycluster.supervisor.directory.bus_state import to_planned_nodes
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, SupervisorError

UNREACHABLE = SettingsReply(problem="Connection refused", is_unreachable=True)
ACCEPTED = SettingsReply()
REJECTED = SettingsReply(problem="no.")


def _cluster_map(count: int) -> ClusterMap:
    """Return a cluster map with `count` hosts, all of them voters."""
    ids = [f"{number:040x}" for number in range(count)]
    hosts = [HostRecord(host_id=each, bus_host=f"h{each[-1]}", bus_port=17000) for each in ids]
    config = UpOptions(nodes=1, replicas=0).new_config()
    first = initial_cluster_map(
        config.cluster_id, to_planned_nodes(config, config.nodes), ids[0], new_id=clock.new_node_id
    )
    return attrs.evolve(first, hosts=tuple(hosts), voters=tuple(ids))


@pytest.mark.parametrize(
    ("replies", "is_input_error", "text"),
    [
        ([ACCEPTED, ACCEPTED, UNREACHABLE], False, "h2:17000. Nothing has changed; retry"),
        ([ACCEPTED, UNREACHABLE, UNREACHABLE], False, "no quorum of voting hosts: no response from host "),
        ([REJECTED, REJECTED, UNREACHABLE], True, "h1:17000: no. Nothing"),
        (
            [SettingsReply(problem="full", is_failure=True), ACCEPTED, ACCEPTED],
            False,
            "h0:17000: full. Nothing",
        ),
    ],
)
def test_only_an_invalid_change_is_an_input_error(
    replies: list[SettingsReply], is_input_error: bool, text: str
) -> None:
    cluster_map = _cluster_map(3)
    error = validation_error(cluster_map, dict(zip(cluster_map.voters, replies, strict=True)))
    assert text in str(error)
    assert isinstance(error, InputError) is is_input_error
    assert validation_error(cluster_map, dict.fromkeys(cluster_map.voters, ACCEPTED)) is None


def test_max_clients_is_capped_by_fd_limit_without_changing_it() -> None:
    limits = resource.getrlimit(resource.RLIMIT_NOFILE)
    assert max_clients_for_fd_limit(os.getpid(), 10) == 10
    assert max_clients_for_fd_limit(os.getpid(), 1 << 40) < 1 << 40
    assert resource.getrlimit(resource.RLIMIT_NOFILE) == limits


def test_node_that_drifted_from_cluster_wide_value_is_reported() -> None:
    own = {"7001": "10", "7002": "20"}
    observed = [
        ObservedSetting(name="hz", value="30", is_common=True, others=own),
        ObservedSetting(name="timeout", value="0", is_common=False, others=own),
    ]
    [finding] = check_setting_drift(observed, ["7002"], ["7001"], str)
    assert str(finding) == (
        "7001: hz is 10, but the cluster-wide value is 30; remedy: apply the cluster-wide value "
        "again: `config set hz 30`"
    )
    # The value may have been overridden on purpose, so this is only a note.
    [note] = check_setting_drift(observed, ["7002"], [], str)
    assert note.is_note
    assert note.command == "config set hz 30"


def test_doctor_reports_hosts_that_disagree_on_the_database_count() -> None:
    uniform = ObservedSetting(name="cluster-databases", value="1", is_common=False)
    assert not list(check_database_counts([uniform]))
    mixed = ObservedSetting(name="cluster-databases", value="1", is_common=False, others={"7001": "16"})
    [finding] = check_database_counts([mixed])
    assert "cluster-databases is 16 on 7001, but 1 on the remaining nodes" in str(finding)
    assert "--cluster-databases 16` on every host" in str(finding)


def test_dry_run_detects_full_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def failing_fsync(_descriptor: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    directory, config = ClusterDirectory(tmp_path), UpOptions(nodes=1, replicas=0).new_config()
    check_change(directory, config, {"hz": "20"}, [])
    monkeypatch.setattr(os, "fsync", failing_fsync)
    with pytest.raises(SupervisorError, match="No space left"):
        check_change(directory, config, {"hz": "20"}, [])
    assert not [*tmp_path.iterdir()]


def test_rejected_password_setting_suggests_the_matching_up_command() -> None:
    assert cluster_wide_restriction("requirepass").endswith(
        "`up --requirepass` to change users and passwords on all hosts"
    )
    assert cluster_wide_restriction("primaryauth").endswith("run `up --primaryauth VALUE` on each host")
