"""A backlog of messages from other hosts is handled as one batch, without its obsolete messages."""

from collections.abc import Sequence

import trio
import trio.testing
from unit.cluster.plans import HOST_ID

from pycluster.bus.peers.inbox import Inbox, drop_superseded
from pycluster.cluster.messages.local import encode
from pycluster.cluster.messages.peers import GossipUpdate, LeaseRequest


def test_backlog_keeps_the_newest_lease_request_and_every_incremental_update():
    requests = [encode(LeaseRequest(round=number, version=1)) for number in (1, 2)]
    updates = [encode(GossipUpdate(host_id=HOST_ID, since_seq=0, seq=seq, nodes=())) for seq in (1, 2)]
    backlog = [requests[0], updates[0], requests[1], updates[1]]
    assert drop_superseded(backlog) == backlog[1:]


def test_backlog_keeps_the_newest_lease_request_that_shows_two_way_contact():
    backlog = [encode(LeaseRequest(round=each, version=1, got_recent_reply=each < 2)) for each in range(4)]
    assert drop_superseded(backlog) == backlog[1::2]


def test_malformed_frames_are_left_for_the_decoder_to_report():
    frames: list[dict[str, object]] = [{}, {"t": []}, {"t": "Unknown"}, {"t": "Unknown"}]
    assert drop_superseded(frames) == frames


async def test_messages_of_one_event_loop_pass_form_one_batch(nursery):
    batches: list[Sequence[tuple[str, object]]] = []
    inbox = Inbox(batches.append)
    nursery.start_soon(inbox.run)
    for senders in ("abc", "d"):
        for sender in senders:
            inbox.put(sender, None)
        await trio.testing.wait_all_tasks_blocked()
    assert ["".join(sender for sender, _ in batch) for batch in batches] == ["abc", "d"]
