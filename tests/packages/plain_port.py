"""A cluster with a plain port whose primary can be killed repeatedly."""

from urllib.parse import urlsplit

import redis
from support.processes import kill_process
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

REPLICAS = 2


class PlainPort:
    """Three nodes with slots, plus three that serve a plain port and acknowledge a write once two have it.

    Attributes:
        port: the plain port.
        kills: the number of primaries killed so far.
    """

    def __init__(self):
        # After a failover, writes may wait for a second map version. The libraries do not handle NOACK.
        settings = {"consistency": "acknowledged", "ack-timeout": "60000"}
        self._cluster = LocalCluster(nodes=3, replicas=REPLICAS, plain_port=0, settings=settings)
        self._last_killed_port = 0
        self.port = 0
        self.kills = 0

    def __enter__(self):
        self._cluster.start()
        self.port = urlsplit(self._cluster.plain_url).port or 0
        return self

    def __exit__(self, *exc_info):
        self._cluster.stop()

    def kill_primary(self):
        """Kill the primary that serves the port, and wait until its connections are closed.

        Failover and restart back off when nodes crash repeatedly. To reset the backoff, first
        restart the previously killed node and the current primary gracefully.
        """
        with redis.Redis(port=self.port) as client:
            if self._last_killed_port:
                self._wait_for_replicas(client)
                self._cluster.restart(self._last_killed_port)
                self._cluster.restart(client.info("server")["tcp_port"])
            self._wait_for_replicas(client)
            primary = client.info("server")
            kill_process(primary["process_id"])
        self._last_killed_port = primary["tcp_port"]
        self.kills += 1

    def _wait_for_replicas(self, client):
        wait_until(lambda: client.info("replication")["connected_slaves"] == REPLICAS, "both replicas")
