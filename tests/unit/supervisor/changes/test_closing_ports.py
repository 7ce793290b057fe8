"""The facts that close a port on several hosts, and their effect on each host."""

import pytest
from unit.supervisor.port_options import port_options

from pycluster.supervisor.changes.description.options import changed_facts
from pycluster.supervisor.configuration.facts import as_entries, closed_nodes
from pycluster.supervisor.configuration.port_facts import closed_shards, describe_ports, with_port_facts
from pycluster.supervisor.errors import InputError

CONFIG = port_options("", nodes=1, replicas=0).new_config()
WITH_NODE = CONFIG.with_plain_port(6379, [7100])
RELAYING = WITH_NODE.without_nodes([WITH_NODE.nodes[-1].node_id])
CLUSTER = describe_ports(WITH_NODE)


def test_host_that_does_not_listen_on_a_port_closes_it_only_with_the_right_option() -> None:
    facts = changed_facts(port_options("plain:6379=0"), CONFIG, CONFIG, CLUSTER)
    assert (facts["port 6379"], closed_shards(facts)) == ("", [6379])
    assert not changed_facts(port_options("plain:6379=0"), CONFIG, CONFIG, {**CLUSTER, **facts})
    with pytest.raises(InputError, match="that is a plain port"):
        changed_facts(port_options("cache:6379=0"), CONFIG, CONFIG, CLUSTER)


def test_closed_port_is_dropped_once_it_has_no_local_nodes() -> None:
    facts = {"port 6379": "", "port 6379 closures": "1"}
    assert with_port_facts(RELAYING, facts) == CONFIG
    assert with_port_facts(WITH_NODE, facts) == WITH_NODE


def test_tombstone_does_not_apply_to_the_node_of_a_reopened_port() -> None:
    old = WITH_NODE.nodes[-1]
    entries = as_entries({"closed node HOST 7100": old.node_id})
    assert closed_nodes(WITH_NODE.with_cluster_wide_change(entries)) == [old]
    assert not closed_nodes(CONFIG.with_plain_port(6379, [7100]).with_cluster_wide_change(entries))
