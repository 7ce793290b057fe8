"""Builds the fork server requests that specify the processes to start."""

import os
from pathlib import Path
from typing import Any

from pycluster.bus.spec import spec_fields_from_settings, tls_settings_of
from pycluster.runtime.zones import zone_of
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.local_users import user_versions
from pycluster.supervisor.configuration.port_records import memcached_records
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.processes.cpu_affinity import candidate_cores, core_claims_are_shared


def fork_request(
    kind: str, log: Path, record: Path, fields: dict[str, Any], spec: dict[str, Any], *, name: str = ""
) -> dict[str, Any]:
    """Build the request for a process that stores `fields` in its pid `record` and runs with `spec`."""
    paths = {"log": str(log), "record": str(record)}
    return {"kind": kind, "name": name or kind, "cores": (), **paths, "fields": fields, "spec": spec}


def node_request(
    directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan, run_id: str
) -> dict[str, Any]:
    """Build the request to start a node incarnation."""
    fields = {"node_id": plan.node_id, "port": plan.port, "run_id": run_id}
    spec = {
        **fields,
        "name": plan.name,
        "host": config.public_host,
        "bind": config.bind,
        "directory": str(directory.node_directory(plan)),
        "bus_socket": str(directory.bus_socket),
        "settings": effective_settings(config, plan),
        "settings_version": config.common_version
        or max((each.version for each in config.common.values()), default=0),
        "user_versions": user_versions(config.given, config.common),
        "secret": config.secret,
        "log_format": config.log_format,
        "plain_port": plan.plain_port,
        "memcached_ports": [*config.memcached_databases(plan.plain_port).items()],
    }
    request = fork_request(
        "node",
        directory.node_log(plan),
        directory.node_record_file(plan),
        fields,
        spec,
        name=f"node:{plan.name}",
    )
    if core_claims_are_shared():
        request["cores"] = candidate_cores(len(config.active_nodes), sorted(os.sched_getaffinity(0)))
    return request


def bus_request(directory: ClusterDirectory, config: ClusterConfig) -> dict[str, Any]:
    """Build the request to start the host's bus."""
    fields = adoption.bus_startup_settings(config)
    spec = {
        "cluster_id": config.cluster_id,
        "directory": str(directory.path),
        "log_format": config.log_format,
        "bus_port": config.bus_port,
        "bus_bind": config.bind,
        "bus_host": config.public_host,
        "secret": config.bus_secret,
        "node_secret": config.secret,
        "tls": tls_settings_of(config.settings),
        "certificate_names": config.certificate_names,
        "memcached_ports": [
            (each.port, (each.plain_port, each.database)) for each in memcached_records(config.ports.values())
        ],
        **spec_fields_from_settings(config.settings),
        "zone": zone_of(config.settings),
    }
    return fork_request("bus", directory.bus_log, directory.bus_pid_file, fields, spec, name="pycluster-bus")
