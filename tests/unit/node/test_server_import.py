"""The primary of a plain port may replicate from an external server, but the cluster map takes precedence."""

import pytest

from pycluster.node.commands.handling import CommandCall
from pycluster.node.commands.server_import import ImportCapableLink
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.node.replies import OK, CommandError

SOURCE, OTHER = PrimaryAddress("old", 6379), PrimaryAddress("127.0.0.1", 7007)


class FakeLink:
    """A fake link that records its calls."""

    def __init__(self):
        self.calls = []

    def replicate_from(self, primary):
        self.calls.append(primary)

    def become_primary(self):
        self.calls.append("primary")

    def stand_by(self):
        self.calls.append("stand by")


def call(*args):
    return CommandCall(arguments=tuple(arg.encode() for arg in args), local_address="")


def test_primary_replicates_from_an_external_server_until_replicaof_no_one():
    link = FakeLink()
    import_link = ImportCapableLink(link)
    import_link.become_primary()
    assert import_link.replicaof(call("old", "6379")) is OK
    # A new version of the shard's entry does not interrupt the import.
    import_link.become_primary()
    assert import_link.replicaof(call("no", "one")) is OK
    assert link.calls == ["primary", SOURCE, "primary"]


def test_failover_ends_the_import():
    link = FakeLink()
    import_link = ImportCapableLink(link)
    import_link.become_primary()
    import_link.replicaof(call("old", "6379"))
    import_link.replicate_from(OTHER)
    import_link.become_primary()
    assert link.calls == ["primary", SOURCE, OTHER, "primary"]


def test_replicaof_is_rejected_on_a_replica():
    import_link = ImportCapableLink(FakeLink())
    import_link.replicate_from(OTHER)
    with pytest.raises(CommandError, match="not allowed in cluster mode"):
        import_link.replicaof(call("old", "6379"))
