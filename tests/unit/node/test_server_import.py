"""The primary of a plain port may replicate from an external server, but the cluster map takes precedence."""

import pytest

from pycluster.node.commands.handling import CommandCall
from pycluster.node.commands.server_import import ImportCapableLink
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.node.replies import OK, CommandError

SOURCE, OTHER = PrimaryAddress("old", 6379), PrimaryAddress("127.0.0.1", 7007)


class Link:
    """A fake link that records its calls."""

    def __init__(self):
        self.told = []

    def replicate_from(self, primary):
        self.told.append(primary)

    def become_primary(self):
        self.told.append("primary")

    def stand_by(self):
        self.told.append("stand by")


def call(*args):
    return CommandCall(arguments=tuple(arg.encode() for arg in args), local_address="")


def test_primary_replicates_from_an_external_server_until_replicaof_no_one():
    link = Link()
    owner = ImportCapableLink(link)
    owner.become_primary()
    assert owner.replicaof(call("old", "6379")) is OK
    # A new version of the shard's entry does not interrupt the import.
    owner.become_primary()
    assert owner.replicaof(call("no", "one")) is OK
    assert link.told == ["primary", SOURCE, "primary"]


def test_failover_ends_the_import():
    link = Link()
    owner = ImportCapableLink(link)
    owner.become_primary()
    owner.replicaof(call("old", "6379"))
    owner.replicate_from(OTHER)
    owner.become_primary()
    assert link.told == ["primary", SOURCE, OTHER, "primary"]


def test_replicaof_is_rejected_on_a_replica():
    owner = ImportCapableLink(Link())
    owner.replicate_from(OTHER)
    with pytest.raises(CommandError, match="not allowed in cluster mode"):
        owner.replicaof(call("old", "6379"))
