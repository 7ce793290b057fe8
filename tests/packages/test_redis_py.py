"""redis-py's locks and scripts."""

import pytest
from redis.exceptions import LockError, LockNotOwnedError, NoScriptError


def test_lock_is_exclusive_and_can_be_extended(client):
    with client.lock("report", timeout=10) as lock:
        assert not client.lock("report", timeout=10).acquire(blocking=False)
        assert lock.owned()
        assert lock.extend(10)
        assert 10_000 < client.pttl("report") <= 20_000
        lock.reacquire()
        assert client.pttl("report") <= 10_000
    assert not client.exists("report")


def test_release_fails_if_another_client_took_over_the_lock(client):
    lock = client.lock("report", timeout=10)
    lock.acquire()
    client.set("report", "somebody else's token")
    with pytest.raises(LockNotOwnedError):
        lock.release()
    with pytest.raises(LockError):
        lock.release()
    assert client.get("report") == "somebody else's token"


def test_registered_script_is_reloaded_after_script_flush(client):
    add = client.register_script("return redis.call('INCRBY', KEYS[1], ARGV[1])")
    assert add(keys=["count"], args=[2]) == 2
    client.script_flush()
    with pytest.raises(NoScriptError):
        client.evalsha(add.sha, 1, "count", 1)
    assert add(keys=["count"], args=[3]) == 5


def test_a_script_runs_in_a_pipeline(client):
    add = client.register_script("return redis.call('INCRBY', KEYS[1], ARGV[1])")
    with client.pipeline() as pipeline:
        pipeline.set("count", 1)
        add(keys=["count"], args=[2], client=pipeline)
        assert pipeline.execute() == [True, 3]
