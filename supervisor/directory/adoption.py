"""Finds a cluster's running processes from the pid records in its directory.

Each process holds a lock on its record for as long as it runs. Records in a copied directory are unlocked and
therefore ignored. Moving the directory does not affect the locks.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import attrs

from pycluster.bus.spec import spec_fields_from_settings, tls_settings_of
from pycluster.node.file_names import NODE_RECORD_FILE_NAME
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.zones import zone_of
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked, is_running, read_record
from pycluster.supervisor.directory.records import lock_holder as lock_holder

# Describes a process that holds a lock but is not visible from here.
OTHER_NAMESPACE_LABEL = "a process in another PID namespace (a container?)"


@attrs.frozen
class RunningNode:
    """A running node process and its `run_id`."""

    identity: ProcessIdentity
    run_id: str


def running_node(directory: ClusterDirectory, plan: NodePlan) -> RunningNode | None:
    """Return the node's running process, regardless of which supervisor started it, or None."""
    path = directory.node_record_file(plan)
    identity, record = lock_holder(path), read_record(path)
    run_id = record.get("run_id")
    if identity is None or record.get("node_id") != plan.node_id or not isinstance(run_id, str):
        return None
    return RunningNode(identity, run_id)


def running_nodes(directory: ClusterDirectory, config: ClusterConfig) -> dict[str, RunningNode]:
    """Return the running nodes by node id."""
    found = ((plan.node_id, running_node(directory, plan)) for plan in config.nodes)
    return {node_id: node for node_id, node in found if node is not None}


def running_bus(directory: ClusterDirectory) -> ProcessIdentity | None:
    """Return the running bus process, or None."""
    return lock_holder(directory.bus_pid_file)


def bus_startup_settings(config: ClusterConfig) -> dict[str, Any]:
    """Return the settings that the bus receives at startup, in the form in which its pid record stores
    them.
    """
    return {
        "rules": spec_fields_from_settings(config.settings),
        "plain_ports": [*config.shared_ports],
        "memcached_ports": [
            str(each) for each in config.ports.values() if each.kind == "memcached" and each.plain_port
        ],
        "tls": tls_settings_of(config.settings) if config.bus_port else {},
        "place": f"{config.public_host} {config.bus_port}" if config.bus_port else "",
        "certificate_names": [*config.certificate_names],
        "zone": zone_of(config.settings),
    }


def bus_has_current_settings(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """True if the bus was started with the current settings."""
    return bus_startup_settings(config).items() <= read_record(directory.bus_pid_file).items()


def running_helpers(directory: ClusterDirectory) -> list[ProcessIdentity]:
    """Return the running relay, metrics, proxy and follower processes."""
    found = map(lock_holder, helper_records(directory).values())
    return [identity for identity in found if identity is not None]


def helper_records(directory: ClusterDirectory) -> dict[str, Path]:
    """Return the paths of the helper processes' pid records, by process name."""
    return {
        "relay": directory.relay_pid_file,
        "metrics": directory.metrics_pid_file,
        "proxy": directory.proxy_pid_file,
        "follower": directory.follower_pid_file,
        "old follower": directory.old_follower_pid_file,
    }


def running_supervisor(directory: ClusterDirectory) -> ProcessIdentity | None:
    """Return the running supervisor process, or None."""
    return lock_holder(directory.supervisor_lock_path)


def is_supervised(directory: ClusterDirectory) -> bool:
    """True if a supervisor is running and not suspended, so that processes that exit are restarted."""
    if (supervisor := running_supervisor(directory)) is None:
        # The lock holder is invisible if it runs in another PID namespace.
        return is_locked(directory.supervisor_lock_path)
    return not supervisor.is_suspended()


def is_up(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """True if the supervisor, the bus or any node is running, in any namespace."""
    records = (directory.supervisor_lock_path, directory.bus_pid_file)
    return any(map(is_running, records)) or has_running_node(directory, config)


def has_running_node(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """True if any node is running, in any namespace."""
    return any(is_node_running(directory, plan) for plan in config.nodes)


def is_node_running(directory: ClusterDirectory, plan: NodePlan) -> bool:
    """True if the node is running, in any namespace."""
    path = directory.node_record_file(plan)
    return is_running(path) and read_record(path).get("node_id") == plan.node_id


def pid_records(directory: ClusterDirectory) -> Iterator[Path]:
    """Yield the paths of the pid records of the supervisor, the bus and the nodes, which need not exist."""
    yield from (directory.supervisor_lock_path, directory.bus_pid_file)
    yield from directory.path.glob(f"nodes/*/{NODE_RECORD_FILE_NAME}")


def processes_in_other_namespace(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Return the names of running processes that are invisible here because they are in another PID
    namespace.
    """
    records = {"bus": directory.bus_pid_file, **helper_records(directory)}
    records |= {plan.name: directory.node_record_file(plan) for plan in config.nodes}
    return [name for name, path in records.items() if lock_holder(path) is None and is_locked(path)]


def processes_with_deleted_records(directory: ClusterDirectory) -> dict[str, ProcessIdentity]:
    """Return the running processes whose records were deleted from this directory, by record name."""
    prefix, suffix = f"{directory.path.resolve()}/", " (deleted)"
    helpers = helper_records(directory).values()
    records = (
        *(path.name for path in (directory.supervisor_lock_path, directory.bus_pid_file, *helpers)),
        "/node.json",
    )
    found: dict[str, ProcessIdentity] = {}
    for process in Path("/proc").glob("[0-9]*"):
        for file in _open_files(process):
            name = file.removeprefix(prefix).removesuffix(suffix)
            if name.endswith(records) and file == f"{prefix}{name}{suffix}":
                identity = ProcessIdentity.from_pid(int(process.name))
                found |= {name: identity} if identity else {}
    return found


def _open_files(process: Path) -> list[str]:
    try:
        return [str(descriptor.readlink()) for descriptor in (process / "fd").iterdir()]
    except OSError:
        # The process has exited, or its pid was reused.
        return []
