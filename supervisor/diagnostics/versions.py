"""Determines which pycluster versions run on a host, and whether this version can replace them."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pycluster.node.data_files.scan import scan
from pycluster.runtime.lifecycle.release import PREVIOUS_RELEASE, VERSION, is_outdated
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import has_other_hosts, state_file_problem
from pycluster.supervisor.directory.formats import FORMAT_VERSION_BY_FILE
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked, read_record
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import down_warning, format_command
from pycluster.supervisor.wording import join_truncated

if TYPE_CHECKING:
    from pycluster.supervisor.monitoring.host import HostState

SUPERVISOR, BUS = "supervisor", "bus"


def running_versions(directory: ClusterDirectory, config: ClusterConfig) -> dict[str, str]:
    """Return the versions of the running supervisor, bus, nodes and proxy, by name.

    The version is empty for a release that does not record it.
    """
    return {
        name: str(record.get("version", "")) for name, record in _running_process_records(directory, config)
    }


def known_versions(host: HostState) -> dict[str, str]:
    """Return the versions of this host's processes and of the other hosts known to the bus."""
    versions = running_versions(host.directory, host.config)
    if BUS in versions and host.versions is not None:
        names = {each.host_id: f"host {each.display_name}" for each in host.hosts}
        versions |= {names[key]: version for key, version in host.versions.hosts.items() if key in names}
    return versions


def mixed_version_notes(versions: Mapping[str, str]) -> list[str]:
    """Return one line per version if several versions are running, and nothing otherwise."""
    by_version: dict[str, list[str]] = {}
    for name, version in versions.items():
        by_version.setdefault(version, []).append(name)
    if len(by_version) < 2:
        return []
    return [
        f"{f'pycluster {version}' if version else 'an earlier pycluster'}: {join_truncated(names)}"
        for version, names in by_version.items()
    ]


def outdated_processes(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return the running processes whose release is too old for an online upgrade."""
    return [
        name
        for name, record in _running_process_records(directory, config)
        # A starting process has an empty record. A node of release 0.1.0 records no version.
        if record.keys() & {"version", "run_id"} and is_outdated(str(record.get("version", "")))
    ]


def check_process_versions(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Raise `InputError` if a running process of this host is too old for an online upgrade."""
    if outdated := outdated_processes(directory, config):
        down, up = (format_command(command, directory.path) for command in ("down", "up"))
        raise InputError(
            f"{join_truncated(outdated)}: running an old version that cannot be upgraded online. Run "
            f"`{down}` to stop the nodes{down_warning(config)}, then `{up}` to start this version. "
            f"To avoid the downtime from release 0.2.0 or later, upgrade one release at a time to "
            f"{PREVIOUS_RELEASE} first"
        )


def check_safe_to_stop(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Raise `InputError` if a stop would make the damaged replicas or AOFs of an old release permanent.

    Before 0.8.0, a node expired the keys that it had loaded, unknown to its primary and to its AOF. A local
    replica needs no repair, because it requests a full sync at its next start.
    """
    versions = running_versions(directory, config)
    affected = [
        plan
        for plan in config.active_nodes
        if (version := versions.get(plan.name))
        and is_outdated(version, "0.8.0")
        and (has_other_hosts(directory) or scan(directory.node_directory(plan), config.settings).aof_parts)
    ]
    if affected:
        raise InputError(
            f"{join_truncated([plan.name for plan in affected])}: running a release before 0.8.0, whose "
            "replicas can lack keys and whose AOFs can lack expiries. Install release 0.9.0 and run its "
            "`down`, which repairs both. To stop without the repair, send SIGTERM to the supervisor"
        )


def check_host_versions(versions: Mapping[str, str]) -> None:
    """Raise `InputError` if `known_versions` includes a host that is too old to work with this version."""
    if outdated := [
        name for name, version in versions.items() if name.startswith("host ") and is_outdated(version)
    ]:
        raise InputError(
            f"{join_truncated(outdated)}: running an old version that cannot be upgraded online to "
            f"{VERSION}. Upgrade all hosts to {PREVIOUS_RELEASE} first"
        )


def check_upgrade(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Check that this version can replace the running processes and read their files.

    Raises:
        InputError: the versions are incompatible; the message gives the reason.
    """
    check_running_processes(directory, config)
    if problem := state_file_problem(directory, config):
        raise InputError(f"pycluster {VERSION} cannot take over this cluster: its bus.state {problem}")


def check_running_processes(directory: ClusterDirectory, config: ClusterConfig) -> None:
    """Raise `InputError` if this version cannot replace the running processes."""
    check_process_versions(directory, config)
    for _name, record in _running_process_records(directory, config):
        if problem := file_format_problem(record):
            raise InputError(f"pycluster {VERSION} cannot take over this cluster: {problem}")


def file_format_problem(record: Mapping[str, Any]) -> str:
    """Describe a file that the recorded process writes in a format that is too new for this version. Return
    an empty string if there is no such file.
    """
    written = record.get("formats", {})
    for file, known in FORMAT_VERSION_BY_FILE.items():
        if (version := written.get(file, 0)) > known:
            return (
                f"version {record.get('version')} writes {file} in format {version}, but this version "
                f"reads only up to format {known}"
            )
    return ""


def _running_process_records(
    directory: ClusterDirectory, config: ClusterConfig
) -> Iterator[tuple[str, dict[str, Any]]]:
    paths: dict[str, Path] = {SUPERVISOR: directory.supervisor_lock_path, BUS: directory.bus_pid_file}
    paths |= {plan.name: directory.node_record_file(plan) for plan in config.active_nodes}
    paths["proxy"] = directory.proxy_pid_file
    return ((name, read_record(path)) for name, path in paths.items() if is_locked(path))
