"""Snapshots that a node writes while serving do not stay in the page cache."""

import random

import pytest
import redis
from support.page_cache import is_first_page_cached, skip_unless_pages_are_evictable
from support.ports import free_port
from support.server_program import running_server
from support.waiting import wait_until


@pytest.mark.extended
@pytest.mark.parametrize(
    ("command", "pattern"), [("BGSAVE", "dump.rdb"), ("BGREWRITEAOF", "appendonlydir/*.base.rdb")]
)
def test_saved_snapshot_is_dropped_from_the_page_cache(tmp_path, command, pattern):
    skip_unless_pages_are_evictable(tmp_path)
    port, rng = free_port(), random.Random(0)
    options = ("--port", str(port), "--dir", str(tmp_path), "--save", "")
    values = {f"key:{number}": rng.randbytes(1 << 20) for number in range(40)}
    with running_server(*options), redis.Redis(port=port) as client:
        client.mset(values)
        client.execute_command(command)
        wait_until(
            lambda: any(tmp_path.glob(pattern)) and not client.info()["aof_rewrite_in_progress"],
            "the snapshot",
        )
        assert not is_first_page_cached(next(tmp_path.glob(pattern)))
    appends = "yes" if command == "BGREWRITEAOF" else "no"
    with running_server(*options, "--appendonly", appends), redis.Redis(port=port) as client:
        wait_until(lambda: not client.info()["loading"], "loading to finish")
        assert client.mget(values) == list(values.values())
