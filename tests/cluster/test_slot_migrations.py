"""MIGRATESLOTS and GETSLOTMIGRATIONS on a running cluster, compared with a Valkey cluster."""

from collections.abc import Callable

import redis
from client_servers.valkey import ValkeyCluster, send_command
from support.waiting import wait_until


def latest_migration(port: int) -> dict[str, object]:
    """Return the fields of a node's most recent migration."""
    (job, *_) = send_command(("127.0.0.1", port), "CLUSTER", "GETSLOTMIGRATIONS")
    return {name.decode(): value for name, value in zip(job[::2], job[1::2], strict=True)}


def migrate(source: int, target: int) -> dict[str, object]:
    """Migrate slots 0 and 1 from `source` to `target`, and wait for the migration to finish."""
    target_id = send_command(("127.0.0.1", target), "CLUSTER", "MYID").decode()
    args = ("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", 0, 1, "NODE", target_id)
    assert send_command(("127.0.0.1", source), *args) == b"OK"
    wait_until(lambda: latest_migration(source)["state"] in (b"success", b"failed"), "the slot migration")
    return latest_migration(source)


def test_migrateslots_moves_keys_and_getslotmigrations_matches_valkey(up: Callable[..., int]) -> None:
    port = up("--save", "", nodes=2)
    with redis.RedisCluster(host="127.0.0.1", port=port, decode_responses=True) as client:
        # The key hashes to slot 0.
        client.set("{3560}key", "value")
        version = send_command(("127.0.0.1", port), "SHARDSLOTS")
        ours = migrate(port, port + 1)
        assert client.get("{3560}key") == "value"
    valkey = ValkeyCluster()
    try:
        theirs = migrate(valkey.servers[0].address.port, valkey.servers[1].address.port)
    finally:
        valkey.stop()
    assert list(ours) == list(theirs)
    same = ("operation", "slot_ranges", "state", "message")
    assert {name: ours[name] for name in same} == {name: theirs[name] for name in same}
    assert [type(value) for value in ours.values()] == [type(value) for value in theirs.values()]
    slots = send_command(("127.0.0.1", port + 1), "CLUSTER", "SLOTS")
    assert [tuple(entry[:2]) for entry in slots] == [(0, 1), (2, 8191), (8192, 16383)]
    assert send_command(("127.0.0.1", port), "SHARDSLOTS") not in (None, version)
