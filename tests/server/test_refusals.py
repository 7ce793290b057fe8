"""A server's INFO shows its refusals, from which `status` derives the health."""

from collections.abc import Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pytest
import redis
from differential.server import start_subject
from support.retries import NO_RETRY
from support.waiting import wait_until

from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.supervisor.monitoring.node_problems import FULL_REFUSAL_S, find_problems, parse_pairs


@pytest.fixture
def client(tmp_path: Path) -> Iterator[Any]:
    with start_subject(tmp_path) as server, redis.Redis(port=server.port, retry=NO_RETRY) as connected:
        connected.set_response_callback("INFO", lambda reply: parse_info_fields(reply.decode()))
        connected.config_set("maxmemory", "32mb", "maxmemory-policy", "noeviction")
        yield connected


def test_server_that_refuses_large_values_is_full_until_one_is_deleted(client: Any) -> None:
    def problem_later() -> str:
        info = client.info("all")
        error = info["last_oom_error"].partition(",")[2]
        return find_problems(info | {"last_oom_error": f"age={FULL_REFUSAL_S - 1},{error}"}).memory

    assert "last_oom_error" not in client.info()
    with pytest.raises(redis.OutOfMemoryError):
        any(not client.set(number, b"x" * 5_000_000) for number in count())
    assert find_problems(client.info("all")).memory.startswith("is full and refuses writes with OOM")
    wait_until(lambda: parse_pairs(client.info()["last_oom_error"])["dataset"] != "0", "the next tick")
    assert problem_later().startswith("is full")
    client.delete(0)
    wait_until(lambda: problem_later() == "", "the release of the value")


def test_refused_connections_and_missing_replicas_are_reported(client: Any) -> None:
    assert not find_problems(client.info()).has_rejected_clients
    client.config_set("maxclients", 1, "min-replicas-to-write", 1)
    port = client.get_connection_kwargs()["port"]
    with redis.Redis(port=port, retry=NO_RETRY) as other, pytest.raises(redis.ConnectionError):
        other.ping()
    problems = find_problems(client.info())
    assert (problems.has_rejected_clients, "NOREPLICAS" in problems.min_replicas) == (True, True)


def test_only_reads_count_as_readonly_commands(client: Any) -> None:
    client.set("key", 1)
    client.mget("key", "other")
    assert client.info()["total_readonly_commands"] == "1"
