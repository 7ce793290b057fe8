"""The version and the error counters that a server reports to other programs."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import redis
from differential.server import start_subject

from pycluster.node._engine import REDIS_VERSION

LIBRARY = """#!lua name=version
local at_load = redis.REDIS_VERSION
redis.register_function('version', function() return {at_load, redis.REDIS_VERSION} end)"""


@pytest.fixture
def client(tmp_path: Path) -> Iterator[Any]:
    with (
        start_subject(tmp_path) as server,
        redis.Redis(port=server.port, decode_responses=True, protocol=3) as connected,
    ):
        yield connected


def test_redis_version_setting_applies_to_info_hello_and_scripts(client: Any) -> None:
    def reported() -> set[str]:
        client.function_load(LIBRARY, replace=True)
        return {
            client.info("server")["redis_version"],
            client.execute_command("HELLO", 3)["version"],
            client.eval("return redis.REDIS_VERSION", 0),
            *client.fcall("version", 0),
        }

    assert reported() == {REDIS_VERSION}
    client.config_set("redis-version", "7.2.4")
    for invalid in ("7.2", "7.2.4.1", "7.256.0", "7.2.4\r\nrole:x", ""):
        with pytest.raises(redis.ResponseError, match="three numbers"):
            client.config_set("redis-version", invalid)
    assert reported() == {"7.2.4"}
    assert client.eval("return redis.REDIS_VERSION_NUM", 0) == 0x070204
    with pytest.raises(redis.ResponseError, match="readonly table"):
        client.eval("redis.REDIS_VERSION = 1", 0)


def test_server_errors_are_counted_even_if_scripts_fill_errorstats(client: Any) -> None:
    client.set("text", "a")
    with client.pipeline(transaction=False) as pipe:
        for number in range(200):
            pipe.eval(f"return redis.error_reply('E{number} failed')", 0)
        pipe.lpush("text", 1).evalsha("0" * 40, 0).config_set("maxmemory-policy", "noeviction")
        pipe.config_set("maxmemory", "32mb").setrange("large", 40_000_000, "x").set("more", 1)
        replies = pipe.execute(raise_on_error=False)
    refused = sum(isinstance(reply, redis.OutOfMemoryError) for reply in replies)
    counted = client.info("errorstats")
    assert counted["errorstat_OOM"] == {"count": refused}
    assert counted["errorstat_WRONGTYPE"] == counted["errorstat_NOSCRIPT"] == {"count": 1}
    assert len(counted) <= 128 + 4
