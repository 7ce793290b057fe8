"""Builds the cluster report from a host's processes, its nodes' replies and files, and its bus's view."""

from collections.abc import Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.cluster.view import Health, NodeRecord, Role
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.port_records import memcached_records, proxy_records
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.supervisor.monitoring.data_files import describe_disk_problem
from pycluster.supervisor.monitoring.meters import CommandRateMeter
from pycluster.supervisor.monitoring.node_info import ClusterNodesEntry, NodeInfo
from pycluster.supervisor.monitoring.report.crash_loss import describe_crash_loss
from pycluster.supervisor.monitoring.report.report import (
    FAILED,
    SERVING,
    SILENT,
    ClusterReport,
    NodeReport,
    ProcessReport,
)

_STATE_BY_HEALTH = {Health.ONLINE: SERVING, Health.LOADING: SILENT, Health.PFAIL: FAILED, Health.FAIL: FAILED}


def build_report(
    directory: Path,
    config: ClusterConfig,
    *,
    supervisor_pid: int | None,
    bus: ProcessReport,
    processes: Mapping[str, ProcessReport],
    node_replies: Mapping[str, NodeInfo],
    loads: CommandRateMeter | None = None,
) -> ClusterReport:
    """Build the report of a host. Nodes that are being removed are omitted.

    `processes` and `node_replies` are indexed by node id. A node's own reply takes precedence over what other
    nodes report about it. `loads` holds the database counters of the previous sample.
    """
    entries = {
        node_id: each for reply in reversed([*node_replies.values()]) for node_id, each in reply.roles.items()
    }
    entries |= {node_id: reply.roles[node_id] for node_id, reply in node_replies.items()}
    names = {node_id: entry.address for node_id, entry in entries.items()}
    names |= {plan.node_id: plan.name for plan in config.nodes}
    ids_by_port = {plan.port: plan.node_id for plan in config.nodes}
    settings = {
        port: shard_settings(config, port).values for port in {plan.plain_port for plan in config.nodes}
    }

    def local_report(plan: NodePlan) -> NodeReport:
        process, entry = processes[plan.node_id], entries.get(plan.node_id)
        primary_id = (entry.primary_id or ids_by_port.get(entry.primary_port, "")) if entry else ""
        if primary_id == plan.node_id:
            # The primary is on another host, where it has the same port number.
            primary_id = ""
        node = NodeReport(
            name=plan.name,
            node_id=plan.node_id,
            host=config.host,
            port=plan.port,
            role=entry.role if entry else None,
            primary=names.get(primary_id) or primary_id or None,
            slots=entry.slots if entry else (),
            pid=process.pid,
            state=process.state,
            restarts=process.restarts,
            trouble=process.trouble,
            settings_problem=process.settings_problem,
            plain_port=plan.plain_port,
            **(attrs.asdict(process.usage) if process.usage else {}),
        )
        if (reply := node_replies.get(plan.node_id)) is None:
            return node
        node = attrs.evolve(
            node,
            disk_problem=describe_disk_problem(directory, config, plan, reply),
            crash_loss=describe_crash_loss(
                settings[plan.plain_port], has_aof=bool(reply.number("aof_enabled"))
            ),
        )
        return _with_reply(node, reply, node_replies.get(primary_id), loads or CommandRateMeter())

    local_ids = {plan.node_id for plan in config.active_nodes}
    remote = [_remote_report(entry, names) for entry in entries.values() if entry.node_id not in local_ids]
    return ClusterReport(
        cluster_id=config.cluster_id,
        directory=str(directory),
        host=config.host,
        port=config.port,
        supervisor_pid=supervisor_pid,
        bus=bus,
        nodes=tuple(map(local_report, config.active_nodes)),
        elsewhere=tuple(sorted(remote, key=lambda node: (node.host, node.port))),
        memcached_ports=memcached_records(config.open_ports),
        proxy_ports=proxy_records(config.proxy_ports),
    )


def _with_reply(
    node: NodeReport, reply: NodeInfo, primary: NodeInfo | None, loads: CommandRateMeter
) -> NodeReport:
    """Add what a local node reports about itself. `primary` is the reply of its primary, if that is local."""
    if node.plain_port and node.role == "primary" and reply.databases:
        databases = loads.read(
            f"{node.pid} {node.node_id}", reply.databases, reply.number("uptime_in_seconds")
        )
        node = attrs.evolve(node, databases=databases)
    return attrs.evolve(
        node,
        trouble=node.trouble or reply.problems.commands,
        link=reply.link,
        offset=reply.offset,
        lag_bytes=reply.lag_behind(primary) if primary and reply.link == "up" else None,
        memory_problem=reply.problems.memory,
        memory_warning=reply.problems.memory_warning,
        memory_advice=reply.problems.advice,
        link_problem=reply.problems.link,
        maxclients=reply.number("maxclients"),
        used_bytes=reply.counted_bytes + reply.allowance_bytes,
        maxmemory_bytes=reply.number("maxmemory"),
        smallest_node=reply.smallest_node,
        maxmemory_policy=reply.info.get("maxmemory_policy", ""),
        compressed_raw_bytes=reply.number("value_compression_raw_bytes"),
        compressed_stored_bytes=reply.number("value_compression_stored_bytes"),
    )


def _remote_report(entry: ClusterNodesEntry, names: Mapping[str, str]) -> NodeReport:
    host, _, port = entry.address.rpartition(":")
    return NodeReport(
        name=entry.address,
        node_id=entry.node_id,
        host=host,
        port=int(port or 0),
        role=entry.role,
        primary=names.get(entry.primary_id or "", entry.primary_id),
        slots=entry.slots,
        state=FAILED if entry.flags & {"fail", "fail?"} else SERVING if entry.is_connected else SILENT,
    )


def with_remote_nodes(report: ClusterReport, records: Sequence[NodeRecord]) -> ClusterReport:
    """Add the nodes of the bus's view, `records`, that `report` lacks.

    `CLUSTER NODES` omits nodes behind plain ports, and a host without a running node cannot query it at all.
    Also corrects the primary of each replica behind a plain port, which knows only its primary's port.
    """
    known = {node.node_id: node.name for node in report.all_nodes}
    names = {each.node_id: known.get(each.node_id, f"{each.host}:{each.port}") for each in records}
    primaries = {each.shard_id: names[each.node_id] for each in records if each.role is Role.PRIMARY}
    primary_of = {each.node_id: primaries.get(each.shard_id) for each in records if each.role is Role.REPLICA}
    added = (
        NodeReport(
            name=names[each.node_id],
            node_id=each.node_id,
            host=each.host,
            port=each.port,
            role=each.role.value,
            primary=primary_of.get(each.node_id),
            slots=tuple((slots.start, slots.end) for slots in each.slots),
            state=_STATE_BY_HEALTH[each.health],
            plain_port=each.plain_port,
        )
        for each in records
        if each.node_id not in known
    )
    return attrs.evolve(
        report,
        nodes=tuple(
            attrs.evolve(node, primary=primary_of.get(node.node_id, node.primary))
            if node.plain_port
            else node
            for node in report.nodes
        ),
        elsewhere=tuple(sorted((*report.elsewhere, *added), key=lambda node: (node.host, node.port))),
    )
