"""A planned switchover does not promote a replica that is known to differ from its primary."""

from typing import Any

import pytest
import redis
from support.cluster_state import wait_in_sync
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range


@pytest.mark.extended
def test_replica_that_lacks_keys_is_promoted_only_after_a_full_sync(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    command_line.succeed(*f"up --detach --nodes 2 --replicas 1 --port {port} --replica-read-only no".split())
    primary: Any = redis.Redis(port=port)
    replica: Any = redis.Redis(port=port + 1)
    primary.set("session", "value")

    def lose_key() -> None:
        wait_until(replica.dbsize, "the key on the replica")
        wait_in_sync(command_line.path)
        replica.flushdb()

    lose_key()
    with pytest.raises(redis.ResponseError, match="differs from the primary's"):
        replica.execute_command("CLUSTER", "FAILOVER")
    assert primary.get("session") == b"value"
    assert "is a primary" in command_line.run("restart", str(port), "--resync").stderr

    lose_key()
    primary.append("session", " renewed")  # makes the key counts equal again
    wait_until(lambda: "its data differs" in command_line.run("doctor").stdout, "the difference in doctor")
    command_line.succeed("restart", str(port))
    assert (replica.role()[0], replica.get("session")) == (b"master", b"value renewed")
