"""`cluster.lock()` has the API of redis-py's lock and interoperates with it."""

from typing import Any

import pytest
import redis
from client_servers import shells

from pycluster.client import Cluster
from pycluster.client.patterns import Lock, LockError, LockLostError, LockTimeoutError


def test_lock_is_exclusive_and_can_be_extended_by_its_holder(shell: str, address: tuple[str, int]) -> None:
    async def scenario(client: Any) -> None:
        await client.delete("plain")
        lock, other = client.lock("plain", timeout=100), client.lock("plain", blocking_timeout=0)
        assert await lock.acquire(token="mine") is True
        assert (await lock.owned(), await other.owned(), await other.locked()) == (True, False, True)
        assert await other.acquire(blocking=False) is False
        with pytest.raises(LockTimeoutError):
            async with other:
                pass
        assert await lock.extend(100) is True
        assert 190 < await client.ttl("plain") <= 200
        assert await lock.extend(300, replace_ttl=True) is True
        assert 290 < await client.ttl("plain") <= 300
        assert await lock.reacquire() is True
        assert 90 < await client.ttl("plain") <= 100
        await lock.release()
        with pytest.raises(LockError, match="is not held by this caller"):
            await lock.release()
        async with other:
            assert await client.ttl("plain") == -1
            with pytest.raises(LockError, match="no timeout"):
                await other.extend(1)
        assert await lock.locked() is False

    shells.run(shell, scenario, address)


def test_lost_lock_raises_on_exit_unless_the_block_already_raised(
    shell: str, address: tuple[str, int]
) -> None:
    async def fail(client: Any) -> None:
        async with client.lock("gone"):
            await client.delete("gone")
            raise KeyError

    async def scenario(client: Any) -> None:
        with pytest.raises(LockLostError):
            async with client.lock("gone"):
                await client.delete("gone")
        async with client.lock("gone", raise_on_release_error=False):
            await client.delete("gone")
        with pytest.raises(KeyError):
            await fail(client)

    shells.run(shell, scenario, address)


def test_lock_is_mutually_exclusive_with_redis_py_locks(address: tuple[str, int]) -> None:
    theirs = redis.RedisCluster(*address)
    with Cluster(*address) as ours:
        with theirs.lock("shared", timeout=60):
            assert ours.lock("shared").acquire(blocking=False) is False
            with pytest.raises(LockTimeoutError):
                Lock(ours, "shared", wait=0).acquire()
        with ours.lock("shared", timeout=60):
            assert theirs.lock("shared").acquire(blocking=False) is False
        assert isinstance(ours.lock("shared", lock_class=redis.lock.Lock), redis.lock.Lock)
    theirs.close()
