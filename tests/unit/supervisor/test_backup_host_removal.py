"""`remove-host` does not silently end the scheduled backups."""

from pathlib import Path

import pytest
from unit.cluster.test_recovery import LOST, two_host_cluster_map

from pycluster.cluster.messages.host_requests import BackupScheduleReply
from pycluster.shared_state.backup_schedule import SCHEDULE_FILE_NAME, scheduled_backup_folder
from pycluster.supervisor.backups.host_removal import check_backups_continue
from pycluster.supervisor.backups.schedule import Schedule
from pycluster.supervisor.connections.placement_requests import PlacementClient
from pycluster.supervisor.errors import InputError

NONE, SCHEDULED = BackupScheduleReply(), BackupScheduleReply(folder="/backups")
UNKNOWN = BackupScheduleReply(problem="the request timed out")


def check(leaving: object, remaining: object) -> list[str]:
    client = PlacementClient(
        lambda request: leaving if getattr(request, "host_id", "") == LOST else remaining
    )
    return check_backups_continue(client, two_host_cluster_map(), [LOST])


@pytest.mark.parametrize("remaining", [NONE, UNKNOWN])
def test_host_with_the_only_known_schedule_is_refused(remaining: BackupScheduleReply) -> None:
    with pytest.raises(InputError, match="copy /backups off it"):
        check(SCHEDULED, remaining)


def test_removal_is_silent_if_it_ends_no_backups() -> None:
    assert check(NONE, NONE) == check(SCHEDULED, SCHEDULED) == check(UNKNOWN, SCHEDULED) == []


@pytest.mark.parametrize("reply", [UNKNOWN, None])
def test_unknown_schedule_causes_a_warning(reply: object) -> None:
    [warning] = check(reply, NONE)
    assert "cannot check" in warning


def test_bus_reads_the_folder_that_the_supervisor_stored(tmp_path: Path) -> None:
    assert not scheduled_backup_folder(tmp_path)
    Schedule(folder="/backups").store(tmp_path)
    assert scheduled_backup_folder(tmp_path) == "/backups"
    (tmp_path / SCHEDULE_FILE_NAME).write_text("[]")
    with pytest.raises(ValueError, match="no folder"):
        scheduled_backup_folder(tmp_path)
