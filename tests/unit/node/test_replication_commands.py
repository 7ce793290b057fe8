"""REPLICAOF on a standalone node and in a cluster."""

import random

import pytest
from unit.node.test_replication import FakeReplicaEngine

from pycluster.node.commands.handling import CommandCall
from pycluster.node.commands.replication import ReplicationCommands
from pycluster.node.replication.primary_link import PrimaryLink
from pycluster.node.replies import OK, CommandError, SimpleString


def call(*args: bytes) -> CommandCall:
    return CommandCall(arguments=args)


def test_standalone_node_starts_and_stops_replicating() -> None:
    engine = FakeReplicaEngine()
    replicaof = ReplicationCommands(PrimaryLink(engine, 1, random.Random(1))).table()["SLAVEOF"]
    assert replicaof(call(b"no", b"ONE")) == OK
    assert replicaof(call(b"there", b"7000")) == OK
    assert replicaof(call(b"there", b"7000")) == SimpleString("OK Already connected to specified master")
    assert replicaof(call(b"NO", b"one")) == OK
    assert engine.calls == [("set_primary", "there", 7000), ("become_primary",)]


@pytest.mark.parametrize("port", [b"x", b"", b"65536", b"-1", b"07", b" 7"])
def test_invalid_port_is_rejected(port: bytes) -> None:
    commands = ReplicationCommands(PrimaryLink(FakeReplicaEngine(), 1, random.Random(1)))
    with pytest.raises(CommandError, match=r"^ERR Invalid master port$"):
        commands.replicaof(call(b"there", port))


def test_replicaof_is_rejected_in_cluster_mode() -> None:
    with pytest.raises(CommandError, match=r"^ERR REPLICAOF not allowed in cluster mode\.$"):
        ReplicationCommands(None).replicaof(call(b"there", b"7000"))
