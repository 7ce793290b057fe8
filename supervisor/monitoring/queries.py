"""The queries that fetch a node's state, and the parser that they share. No I/O."""

import attrs

from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.parsing.text import split_lines
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.connections.probe import reply_to_dict
from pycluster.supervisor.monitoring.node_info import ClusterNodesEntry, Histogram, LatencySpike, NodeInfo

CLUSTER_INFO, CLUSTER_NODES = ("CLUSTER", "INFO"), ("CLUSTER", "NODES")
_MY_ID = ("CLUSTER", "MYID")
FULL_INFO = ("INFO", "all")
STATUS_INFO = (
    *("INFO", "server", "clients", "memory", "replication", "persistence"),
    *("keyspace", "stats", "errorstats", "advice", "databases"),
)
_HISTOGRAMS, _SPIKES, _LAST_SLOW = ("LATENCY", "HISTOGRAM"), ("LATENCY", "LATEST"), ("SLOWLOG", "GET", "1")
_LIMITS = (
    *("CONFIG", "GET", "maxclients", "maxmemory", "repl-backlog-size", "io-threads"),
    *("client-output-buffer-limit", "commandlog-*"),
)
_LOG_LENGTHS = [("COMMANDLOG", "LEN", kind) for kind in ("slow", "large-request", "large-reply")]


def _parse_stats(replies: Replies) -> NodeInfo:
    """Parse whichever replies there are. Raise `ProbeError` if INFO failed, as it can early in startup."""
    info = replies.get(FULL_INFO, replies.get(STATUS_INFO))
    if not isinstance(info, str):
        raise ProbeError(str(info))
    spikes, slow = replies.get(_SPIKES), replies.get(_LAST_SLOW)
    return NodeInfo(
        info=parse_info_fields(info),
        cluster=parse_info_fields(str(replies.get(CLUSTER_INFO, ""))),
        histograms=_parse_histograms(replies.get(_HISTOGRAMS)),
        spikes=[LatencySpike(*each[:3]) for each in spikes] if isinstance(spikes, list) else (),
        limits={name: str(value) for name, value in reply_to_dict(replies.get(_LIMITS)).items()},
        log_lengths={each[-1]: size for each in _LOG_LENGTHS if isinstance(size := replies.get(each), int)},
        last_slow=(slow[0][0], slow[0][2]) if isinstance(slow, list) and slow else (0, 0),
    )


def _parse_status(replies: Replies) -> NodeInfo:
    """Parse the replies strictly, so that no property of the result raises an exception later."""
    for reply in replies.values():
        if not isinstance(reply, str):
            raise ProbeError(
                str(reply) if isinstance(reply, Exception) else f"unexpected reply {reply!r:.200}"
            )
    node = _parse_stats(replies)
    if CLUSTER_NODES in replies:
        roles = [*map(_parse_cluster_nodes_line, split_lines(str(replies[CLUSTER_NODES])))]
    else:
        # A node behind a plain port knows only itself and its primary's port.
        node_id, port = str(replies.get(_MY_ID) or node.info["node_id"]), node.number("master_port")
        roles = [
            ClusterNodesEntry(node_id=node_id, role=node.role, flags=frozenset({"myself"}), primary_port=port)
        ]
    node = attrs.evolve(node, roles={role.node_id: role for role in roles})
    if not node.myself:
        raise ProbeError("the node does not list itself")
    _validated = int(node.info["master_repl_offset"]), node.problems, node.databases
    return node


STATUS_QUERY = Query((CLUSTER_INFO, CLUSTER_NODES, STATUS_INFO), _parse_status)
"""A node's health and its view of the cluster, for the supervisor, `status` and `doctor`."""
HEALTH_QUERY = Query((_MY_ID, STATUS_INFO), _parse_status)
"""Like `STATUS_QUERY`, but without the view, whose size grows with the cluster."""
ACTIVITY_QUERY = Query((FULL_INFO, _HISTOGRAMS, CLUSTER_INFO), _parse_stats)
"""A node's counters, for `top` and the console."""
METRICS_QUERY = Query(
    (FULL_INFO, _HISTOGRAMS, _SPIKES, _LIMITS, _LAST_SLOW, *_LOG_LENGTHS, CLUSTER_INFO), _parse_stats
)
"""A node's counters, latency spikes, limits and command logs, for `/metrics`."""


def _parse_histograms(reply: object) -> dict[str, Histogram]:
    found: dict[str, Histogram] = {}
    for command, entry in reply_to_dict(reply).items():
        fields = reply_to_dict(entry)
        calls, pairs = fields.get("calls"), fields.get("histogram_usec")
        if isinstance(calls, int) and isinstance(pairs, list):
            found[command] = Histogram(calls, tuple(zip(pairs[::2], pairs[1::2], strict=True)))
    return found


def _parse_cluster_nodes_line(line: str) -> ClusterNodesEntry:
    node_id, address, flags, primary_id, _ping, _pong, _epoch, link, *slots = line.split(" ")
    # A bracketed slot is being migrated. The owner also includes the slot in its regular slot list.
    ranges = (text.partition("-") for text in slots if text and not text.startswith("["))
    return ClusterNodesEntry(
        node_id=node_id,
        role="primary" if "master" in flags.split(",") else "replica",
        primary_id=None if primary_id == "-" else primary_id,
        slots=tuple((int(start), int(end or start)) for start, _, end in ranges),
        flags=frozenset(flags.split(",")),
        address=address.partition("@")[0],
        is_connected=link == "connected",
    )
