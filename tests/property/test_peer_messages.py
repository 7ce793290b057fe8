"""A host survives any sequence of well-formed peer messages, even an inconsistent one."""

import random

import attrs
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from support.tiers import RUN_ALL
from unit.cluster.cluster_strategies import instances
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages import incarnations as run_messages
from pycluster.cluster.messages import peers as peer_messages
from pycluster.cluster.messages.local import is_message_class
from pycluster.cluster.rules import FailoverRules

PEERS = ("b" * 40, "c" * 40)
KINDS = [
    kind
    for module in (peer_messages, run_messages)
    for kind in vars(module).values()
    if isinstance(kind, type) and is_message_class(kind)
]


@pytest.mark.extended
@settings(max_examples=100 if RUN_ALL else 40)
@given(
    messages=st.lists(
        st.tuples(
            st.sampled_from(PEERS),
            st.sampled_from(KINDS).flatmap(instances),
            st.integers(0, 1_000),
        ),
        max_size=20,
    )
)
def test_host_survives_arbitrary_peer_messages(messages: list[tuple[str, object, int]]) -> None:
    hosts = tuple(HostRecord(host_id=host_id) for host_id in (HOST_ID, *PEERS))
    voters = (HOST_ID, *PEERS)
    cluster_map = attrs.evolve(planned_cluster_map(), hosts=hosts, voters=voters, previous_voters=voters)
    host = Host(
        initial_state(cluster_map, HOST_ID), FailoverRules(node_timeout_ms=2_000), random.Random(1), now_ms=0
    )
    now_ms = 0
    for sender, message, elapsed_ms in messages:
        now_ms += elapsed_ms
        host.handle_message(sender, message, now_ms=now_ms)
        while (step := host.poll_step()) is not None:
            if step.save is not None:
                host.handle_state_saved(now_ms=now_ms)
    assert host.next_deadline_ms() is not None
