"""The metrics of followed PostgreSQL databases."""

from collections.abc import Iterable

import trio

from pycluster.supervisor.duties.follower_lag import UNKNOWN, FollowedDatabase, followed_databases
from pycluster.supervisor.duties.follower_reports import EXISTS_QUERY, report_holders
from pycluster.supervisor.metrics.exposition import Series
from pycluster.supervisor.monitoring.collector import Collector
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.sample import Sample


async def collect_databases(
    host: HostState, collector: Collector[NodeInfo], sample: Sample[NodeInfo]
) -> list[FollowedDatabase]:
    """Return the followed databases if this host supervises a follower or has the followers' reports.

    Without followers, this costs one command for each keyspace, over a connection that is open anyway.
    """
    holders = report_holders(host.config, host.saved.committed_map) if host.saved else []
    local = [each for each in holders if each.plan.node_id in sample.replies]
    if host.directory.follower_settings_file.exists() or any(
        each.reply for each in await collector.query_also(local, EXISTS_QUERY)
    ):
        return await trio.to_thread.run_sync(followed_databases, host)
    return []


def add_follower_metrics(cluster: Series, databases: Iterable[FollowedDatabase]) -> None:
    """Add the number of followers, the lag and the failing tables of each database."""
    for each in databases:
        if each.state == UNKNOWN:
            continue
        database = cluster.with_labels(database=each.name, port=str(each.port or ""))
        help_text = "Number of followers that are applying the database's changes"
        database.gauge("pycluster_followers", help_text, each.following_count)
        if each.lag_s is not None:
            help_text = "Age of the database's latest heartbeat that has been applied to the cache"
            database.gauge("pycluster_follower_lag_seconds", help_text, each.lag_s)
        help_text = "1 for each table whose updates fail because of the publication, with the SQL to run"
        for table, sql in each.repairs.items():
            database.with_labels(table=table, repair=sql).gauge(
                "pycluster_follower_failing_table", help_text, 1
            )
