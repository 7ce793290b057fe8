"""Stopping a node just after the AOF was enabled loses no data."""

import pytest
import redis
from replication.servers import StartPeer
from support.waiting import wait_until

# Enough keys that writing the base takes more than one event-loop iteration.
KEYS = 200_000
SAVES = {"without save points": "", "with save points": "3600 1"}


@pytest.mark.extended
@pytest.mark.parametrize("save", SAVES.values(), ids=SAVES)
@pytest.mark.parametrize("args", [(b"SHUTDOWN",), (b"SHUTDOWN", b"NOSAVE")], ids=["save", "nosave"])
def test_shutdown_right_after_enabling_aof_keeps_all_data(
    start: StartPeer, save: str, args: tuple[bytes, ...]
) -> None:
    peer = start(appendonly="yes", save=save)
    peer.client.set("old", "gone")
    peer.client.config_set("appendonly", "no")
    peer.client.delete("old")
    peer.command("DEBUG", "POPULATE", KEYS)
    peer.command(
        "FUNCTION", "LOAD", "#!lua name=lib\nserver.register_function('f', function() return 42 end)"
    )
    with peer.process.connect() as wire:
        wire.exchange([(b"CONFIG", b"SET", b"appendonly", b"yes"), args])
    peer.process.process.wait(30)
    peer.restart()
    assert (peer.client.dbsize(), peer.client.exists("old")) == (KEYS, 0)
    assert peer.command("FCALL", "f", 0) == 42


def test_shutdown_is_refused_when_the_initial_aof_cannot_be_written(start: StartPeer) -> None:
    peer = start(save="")
    peer.client.set("key", "value")
    # A directory at this path makes the write fail.
    obstacle = peer.folder / "appendonlydir" / "temp-appendonly.aof.base"
    obstacle.mkdir(parents=True)
    peer.client.config_set("appendonly", "yes")
    with pytest.raises(redis.ResponseError, match="Errors trying to SHUTDOWN"):
        peer.command("SHUTDOWN")
    assert peer.client.incr("number") == 1
    obstacle.rmdir()
    wait_until(lambda: peer.client.info("persistence")["aof_last_bgrewrite_status"] == "ok", "a rewrite")
    peer.options["appendonly"] = "yes"
    peer.restart()
    assert peer.client.mget("key", "number") == ["value", "1"]
