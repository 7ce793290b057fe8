"""Completes a report with remote nodes that are known only to the bus.

`CLUSTER NODES` omits nodes behind plain ports, and a host without a running node cannot query it at all.
"""

from collections.abc import Sequence

import attrs

from pycluster.cluster.view import Health, NodeRecord, Role
from pycluster.supervisor.report.report import FAILED, SERVING, SILENT, ClusterReport, NodeReport

_STATE_BY_HEALTH = {Health.ONLINE: SERVING, Health.LOADING: SILENT, Health.PFAIL: FAILED, Health.FAIL: FAILED}


def with_remote_nodes(report: ClusterReport, records: Sequence[NodeRecord]) -> ClusterReport:
    """Add the nodes of the bus's view, `records`, that `report` lacks.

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
