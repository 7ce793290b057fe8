"""Which hosts a partial partition makes unready."""

import socket
from itertools import combinations, product

import attrs
import trio
from trio.testing import wait_all_tasks_blocked
from unit.cluster.plans import planned_cluster_map

from pycluster.bus.requests.reachability import find_unreachable
from pycluster.cluster.messages.host_requests import ReachabilityReply
from pycluster.supervisor.metrics.reachability import missed_primaries


def unready(*reached: str) -> list[bool]:
    """Return whether each host is unready, given a letter for each primary that it reaches."""
    replies = [ReachabilityReply(node_ids=tuple(each)) for each in reached]
    return [bool(missed_primaries(set(each), replies)) for each in reached]


def test_both_ends_of_a_cut_link_are_unready_only_if_a_third_host_reaches_more() -> None:
    assert unready("ac", "bc", "abc") == [True, True, False]
    assert unready("a", "b") == [False, False]


def test_no_combination_of_faults_makes_all_hosts_unready() -> None:
    subsets = ["".join(each) for count in range(4) for each in combinations("abc", count)]
    assert not any(all(unready(*reached)) for reached in product(subsets, repeat=3))


async def test_node_is_unreachable_only_if_it_refuses_connections_for_the_entire_timeout() -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        [member] = planned_cluster_map(1, 0).members
        member = attrs.evolve(member, host="127.0.0.1", port=listener.getsockname()[1])
        assert await find_unreachable([member], "another host", 0.01) == {member.node_id}
        assert not await find_unreachable([member], member.host_id, 0.01)

        async def listen_after_the_first_attempt() -> None:
            await wait_all_tasks_blocked()
            listener.listen()

        async with trio.open_nursery() as tasks:
            tasks.start_soon(listen_after_the_first_attempt)
            assert not await find_unreachable([member], "another host", 2)
