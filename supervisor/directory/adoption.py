"""Finds the living processes of a cluster by the records in its directory.

A process has a lock on its record as long as it lives. In a copy of the directory no process has one, so the
records there name no process; moving the directory does not affect the locks.
"""

from pathlib import Path
from typing import Any

import attrs

from pycluster.bus.spec import rules_of, tls_of
from pycluster.runtime.processes import ProcessIdentity
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import is_locked, read_record
from pycluster.supervisor.directory.records import owner as owner

# The text about a process that has a lock and cannot be seen.
OUT_OF_SIGHT = "a process in another PID namespace (a container?)"


@attrs.frozen
class LivingNode:
    """A node's living process and its run id."""

    identity: ProcessIdentity
    run_id: str


def living_node(directory: ClusterDirectory, plan: NodePlan) -> LivingNode | None:
    """The living process of this node, whoever started it; None if there is none."""
    path = directory.node_file(plan)
    identity, record = owner(path), read_record(path)
    run_id = record.get("run_id")
    if identity is None or record.get("node_id") != plan.node_id or not isinstance(run_id, str):
        return None
    return LivingNode(identity, run_id)


def living_nodes(directory: ClusterDirectory, config: ClusterConfig) -> dict[str, LivingNode]:
    """The living nodes, by node id."""
    found = ((plan.node_id, living_node(directory, plan)) for plan in config.nodes)
    return {node_id: node for node_id, node in found if node is not None}


def living_bus(directory: ClusterDirectory) -> ProcessIdentity | None:
    """The bus's process; None if there is none."""
    return owner(directory.bus_pid_file)


def living_relay(directory: ClusterDirectory) -> ProcessIdentity | None:
    """The relay's process; None if there is none."""
    return owner(directory.relay_pid_file)


def bus_facts(config: ClusterConfig) -> dict[str, Any]:
    """The facts about the cluster that the bus gets at its start beside its state, as in its record."""
    return {
        "rules": rules_of(config.settings),
        "plain_ports": [*config.shared_ports],
        "memcached_ports": [str(each) for each in config.memcached_ports],
        "tls": tls_of(config.settings) if config.bus_port else {},
        "place": f"{config.public_host} {config.bus_port}" if config.bus_port else "",
        "certificate_names": [*config.certificate_names],
    }


def bus_follows(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """Whether the bus was started with the present facts; a bus without them in its record is taken to
    have."""
    record, facts = read_record(directory.bus_pid_file), bus_facts(config)
    unsaid = {"rules": facts["rules"], "tls": {}, "place": ""}
    return all(record.get(name, unsaid.get(name, [])) == fact for name, fact in facts.items())


def living_helpers(directory: ClusterDirectory) -> list[ProcessIdentity]:
    """The living processes beside the bus and the nodes."""
    found = map(owner, (directory.relay_pid_file, directory.metrics_pid_file))
    return [identity for identity in found if identity is not None]


def living_supervisor(directory: ClusterDirectory) -> ProcessIdentity | None:
    """The supervisor's process; None if there is none."""
    return owner(directory.lock_file)


def is_up(directory: ClusterDirectory, config: ClusterConfig) -> bool:
    """Whether any process of the cluster lives."""
    return (
        living_supervisor(directory) is not None
        or living_bus(directory) is not None
        or bool(living_nodes(directory, config))
    )


def out_of_sight(directory: ClusterDirectory, config: ClusterConfig) -> list[str]:
    """Names of bus and nodes that live, but whose processes cannot be seen here: they are in another PID
    namespace."""
    records = {
        "bus": directory.bus_pid_file,
        "relay": directory.relay_pid_file,
        "metrics": directory.metrics_pid_file,
    }
    records |= {plan.name: directory.node_file(plan) for plan in config.nodes}
    return [name for name, path in records.items() if owner(path) is None and is_locked(path)]


def deleted(directory: ClusterDirectory) -> dict[str, ProcessIdentity]:
    """Living processes whose files were deleted here, by the names of their records."""
    prefix, suffix = f"{directory.path.resolve()}/", " (deleted)"
    helpers = (directory.relay_pid_file, directory.metrics_pid_file)
    records = (*(path.name for path in (directory.lock_file, directory.bus_pid_file, *helpers)), "/node.json")
    found: dict[str, ProcessIdentity] = {}
    for process in Path("/proc").glob("[0-9]*"):
        for file in _open_files(process):
            name = file.removeprefix(prefix).removesuffix(suffix)
            if name.endswith(records) and file == f"{prefix}{name}{suffix}":
                identity = ProcessIdentity.of(int(process.name))
                found |= {name: identity} if identity else {}
    return found


def _open_files(process: Path) -> list[str]:
    try:
        return [str(descriptor.readlink()) for descriptor in (process / "fd").iterdir()]
    except OSError:
        # The process has ended, or another one has its pid.
        return []
