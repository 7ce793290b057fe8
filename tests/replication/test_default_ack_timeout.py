"""The default `ack-timeout` relative to the default timeouts of the cluster and the Python client."""

import re

import pytest
import redis

from pycluster.client.options import ClientOptions
from pycluster.client.routing.redirects import attempt_deadline_ms
from pycluster.supervisor.testing.local_server import LocalServer


def test_noack_outlasts_the_node_timeout_and_precedes_the_retry_of_the_client() -> None:
    with LocalServer() as server, redis.Redis.from_url(server.url) as client:
        client.config_set("cluster-node-timeout", 2_000, "consistency", "acknowledged")
        with pytest.raises(redis.ResponseError, match="NOACK") as failure:
            client.set("key", "value")
    [timeout_ms] = re.findall(r"within (\d+) ms", str(failure.value))
    retry_ms = attempt_deadline_ms(0, ClientOptions().timeout_ms, block_ms=0, payload_bytes=0)
    assert 2_000 < int(timeout_ms) < retry_ms
