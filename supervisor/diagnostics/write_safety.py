"""The lines of `status` about replicated mode and about the recovered changes of `WriteBehind`."""

from typing import Any

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.supervisor.duties.follower_reports import key_holders
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query, Replies
from pycluster.supervisor.monitoring.connections.probe import map_concurrently, query_blocking
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.sample import NodeState
from pycluster.supervisor.wording import pluralize

RECOVERED_COUNTS_KEY = "write-behind:recovered-counts"
"""Also defined in `client/patterns/writing/recovery.py`. Any client can write to this hash."""
JOURNALS_MAX = 20


def describe_replicated_mode(cluster_map: ClusterMap) -> list[str]:
    """Return a line for each shard in replicated mode."""
    return [
        f"{shard.display_name}: replicated mode; "
        + (
            "a write is answered once a replica on another host has it"
            if cluster_map.remote_in_sync(shard)
            else "no replica on another host is in sync, so new writes exist on one host only"
        )
        for shard in cluster_map.shards
        if shard.is_replicated
    ]


def describe_recovered_changes(host: HostState, cluster_map: ClusterMap) -> list[str]:
    """Return a line for each journal whose writer has set changes aside. Blocks."""

    def read(node: NodeState[Any]) -> list[str]:
        try:
            exists = query_blocking(node.target, _EXISTS_QUERY)
            counts = query_blocking(node.target, _COUNTS_QUERY) if exists else {}
        except ProbeError:
            return []  # the findings report a node that does not respond
        port = f" at port {node.plan.plain_port}" if node.plan.plain_port else ""
        return [
            f"{journal!r:.200}{port}: {pluralize(count, 'recovered change')} not written to the database; "
            "check WriteBehind.recovered(), then call write_recovered() or discard_recovered()"
            for journal, count in counts.items()
        ]

    holders = key_holders(host.config, cluster_map, RECOVERED_COUNTS_KEY)
    return [line for lines in map_concurrently(read, holders) for line in lines]


def _parse_counts(replies: Replies) -> dict[str, int]:
    [page] = replies.values()
    if not isinstance(page, list):
        raise ProbeError(f"{page!s:.200}")
    pairs = [*zip(page[1][::2], page[1][1::2], strict=True)][:JOURNALS_MAX]
    return {journal: int(count) for journal, count in pairs if count.isdecimal() and len(count) < 20}


# Unlike other reads, MEMORY USAGE does not count as a keyspace miss.
_EXISTS_QUERY = Query([("MEMORY", "USAGE", RECOVERED_COUNTS_KEY)], lambda replies: any(replies.values()))
_COUNTS_QUERY = Query([("HSCAN", RECOVERED_COUNTS_KEY, "0", "COUNT", str(JOURNALS_MAX))], _parse_counts)
