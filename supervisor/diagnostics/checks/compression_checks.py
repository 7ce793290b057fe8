"""The checks of `doctor` for `value-compression`: large allowances and the saving."""

import time
from collections.abc import Iterator, Sequence

from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.view import NodeRecord, Role
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.diagnostics.checks.context import CheckContext
from pycluster.supervisor.monitoring.collector import query_nodes
from pycluster.supervisor.monitoring.connections.exchange import Query
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict
from pycluster.supervisor.monitoring.sample import locate_node

SAVING_BYTES_MIN = 16 << 20
SAVING_SHARE_MIN = 0.2
"""A saving is reported only if it reaches both this size and this share of the primaries' memory."""
ALLOWANCE_SHARE_MIN = 1 / 8
"""An allowance is reported if it exceeds this share of `maxmemory`. The node then logs it too."""
POLLS_MAX = 40
POLL_INTERVAL_S = 0.05

_ESTIMATE_COMMAND = ("MEMORY", "COMPRESSION-ESTIMATE")
_ESTIMATE_QUERY = Query([_ESTIMATE_COMMAND], lambda replies: _parse_estimate(replies[_ESTIMATE_COMMAND]))


def check_compression(cluster: CheckContext) -> Iterator[Finding]:
    """Check the nodes that have replied to `doctor`. Blocks while they estimate their saving."""
    remedy = Remedy(
        "switch it on for all nodes",
        cluster.format_cmd(f"config set {COMPRESSION_SETTING} yes"),
        needs_supervisor=True,
    )
    nodes = [node for node in cluster.view.nodes if node.node_id in cluster.replies]
    compressing = {node.node_id for node in nodes if cluster.replies[node.node_id].compresses}
    yield from _check_allowances(cluster, nodes)
    primaries = [node for node in nodes if node.role is Role.PRIMARY and node.node_id not in compressing]
    used_bytes = sum(cluster.replies[node.node_id].number("used_memory") for node in primaries)
    if used_bytes < SAVING_BYTES_MIN:
        return
    saved_bytes = _estimate_saving(cluster, primaries)
    if saved_bytes >= max(SAVING_BYTES_MIN, SAVING_SHARE_MIN * used_bytes):
        problem = (
            f"{COMPRESSION_SETTING} would save about {saved_bytes / 2**20:.0f} MiB of the "
            f"{used_bytes / 2**20:.0f} MiB that the primaries use"
        )
        yield Finding("compression-saving", "memory", problem, remedy, is_note=True)


def _check_allowances(cluster: CheckContext, nodes: Sequence[NodeRecord]) -> Iterator[Finding]:
    for node in nodes:
        reply = cluster.replies[node.node_id]
        limit_bytes = reply.number("maxmemory")
        if node.role is Role.PRIMARY and reply.allowance_bytes > ALLOWANCE_SHARE_MIN * limit_bytes > 0:
            problem = (
                f"the compressed data may exceed maxmemory ({limit_bytes / 2**20:.1f} MiB) by "
                f"{reply.allowance_bytes / 2**20:.1f} MiB, because the node keeps keys that fitted before"
            )
            remedy = Remedy(
                f"lower maxmemory slightly with `{cluster.format_cmd('config set maxmemory SIZE')}`, "
                "which evicts the excess; to keep the keys, first raise it by more than the excess"
            )
            yield Finding("compression-allowance", cluster.node_name(node), problem, remedy)


def _estimate_saving(cluster: CheckContext, primaries: Sequence[NodeRecord]) -> int:
    """Return the bytes that these nodes could save. A node without a timely estimate counts as zero."""
    pending = tuple(locate_node(cluster.config, node, node.plain_port) for node in primaries)
    saved_bytes = 0
    for _poll in range(POLLS_MAX):
        answers = query_nodes(pending, _ESTIMATE_QUERY)
        saved_bytes += sum(each.reply or 0 for each in answers)
        if not (pending := tuple(each for each in answers if each.reply is None and not each.problem)):
            break
        time.sleep(POLL_INTERVAL_S)
    return saved_bytes


def _parse_estimate(reply: object) -> int | None:
    """Return the saving, None while it is being estimated, or 0 for an error reply."""
    return None if reply is None else int(str(reply_to_dict(reply).get("saved-bytes", 0)))
