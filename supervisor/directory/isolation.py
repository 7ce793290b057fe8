"""Detects that a command runs in another container than the running host whose directory it shares.

Such a command would otherwise mistake the host for stopped or hung, or start processes that cannot reach it.
"""

import enum
from typing import Any

import attrs

from pycluster.runtime.lifecycle.namespaces import differing_namespaces
from pycluster.shared_state.lease_page import PAGE_FILE_NAME, is_page_missing
from pycluster.supervisor.directory.adoption import pid_records
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_running, lock_holder, read_record
from pycluster.supervisor.errors import SupervisorError


class Shared(enum.Flag):
    """The resources that a command may need to share with the host's processes."""

    NETWORK = enum.auto()
    PROCESSES = enum.auto()
    """Process IDs, and the clocks that their start times refer to."""
    LEASE = enum.auto()
    PATH = enum.auto()
    """The path of the cluster directory, for a command that passes paths to the supervisor."""
    STATE = NETWORK | PROCESSES | LEASE
    ALL = STATE | PATH


@attrs.frozen
class Isolation:
    """The cause for which this process lacks a resource, and the action that removes the cause."""

    problem: str
    remedy: str

    def __str__(self) -> str:
        return f"this host {self.problem}; {self.remedy}"


def check_shared(directory: ClusterDirectory, needs: Shared) -> None:
    """Raise `SupervisorError` if the host is running, and does not share all of `needs` with this process."""
    if isolation := find_isolation(directory, needs):
        raise SupervisorError(str(isolation))


def find_isolation(directory: ClusterDirectory, needs: Shared) -> Isolation | None:
    """Describe why this process lacks one of `needs`. Return None if it does not, or the host is stopped."""
    for path in pid_records(directory):
        record, holder = read_record(path), lock_holder(path)
        # The second read detects a process that has replaced the recorded process.
        if holder is None and not (is_running(path) and read_record(path) == record):
            continue
        causes = _causes(directory, record, is_visible=holder is not None)
        if not (cause := next((text for lost, text in causes if lost & needs), "")):
            return None
        enter = f" (as root: `nsenter --all --target {holder.pid} COMMAND`)" if holder else ""
        return Isolation(f"runs {cause}", f"run the command in its container{enter}")
    return None


def _causes(
    directory: ClusterDirectory, record: dict[str, Any], *, is_visible: bool
) -> list[tuple[Shared, str]]:
    differing, causes = differing_namespaces(record), []
    has_lease = bool(differing) and not is_page_missing(directory.path)
    if "net" in differing:
        causes.append((Shared.NETWORK, "in another network namespace, so its ports are not reachable here"))
    if "time" in differing:
        lost = Shared.PROCESSES | Shared.LEASE if has_lease else Shared.PROCESSES
        causes.append((lost, "in another time namespace"))
    if not is_visible:
        causes.append((Shared.PROCESSES, "in another PID namespace"))
    if "mnt" in differing and has_lease and not (directory.path / PAGE_FILE_NAME).exists():
        causes.append((Shared.LEASE, "with another /dev/shm, which holds its lease"))
    own_path = str(directory.path.resolve())
    if "mnt" in differing and (path := record.get("directory", own_path)) != own_path:
        causes.append((Shared.PATH, f"in another mount namespace, where its directory is {path}"))
    return causes
