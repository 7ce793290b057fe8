from hypothesis import given
from hypothesis import strategies as st

from pycluster.cdc import commit_queue
from pycluster.cdc.commit_queue import Batch, CommitQueue, Snapshot

ALL_VISIBLE = Snapshot.parse("1000:1000:")


def change(xid, **fields):
    return Batch(xids=[xid], lsn=xid, tags={b"%d" % xid}, changed_tables={"t"}, **fields)


@given(
    epoch=st.integers(1, 9),
    xmax_offset=st.integers(-50, 50),
    age=st.integers(-50, 50),
    is_running=st.booleans(),
)
def test_visibility_is_right_across_xid_wraparound(epoch, xmax_offset, age, is_running):
    xmax = (epoch << 32) + xmax_offset
    xid = xmax - age
    snapshot = Snapshot.parse(f"{xmax - 50}:{xmax}:{xid if is_running and xid < xmax else ''}")
    assert snapshot.shows(xid % 2**32) == (xid < xmax and not is_running)


def test_heartbeat_does_not_overtake_an_invisible_or_unreplayed_commit():
    queue = CommitQueue()
    for batch in (change(10), change(11), Batch(xids=[12], lsn=12, as_of_ms=5)):
        queue.append(batch)
    assert queue.release(Snapshot.parse("10:13:10"), 12) is None
    first, released = queue.release(ALL_VISIBLE, 10), queue.release(ALL_VISIBLE, 12)
    assert first is not None
    assert first.tags == {b"10"}
    assert released is not None
    assert (released.tags, released.as_of_ms, len(queue)) == ({b"11"}, 5, 0)


def test_long_wait_replaces_tags_with_tables_and_still_waits(monkeypatch):
    monkeypatch.setattr(commit_queue, "ITEMS_MAX", 20)
    queue, blocked = CommitQueue(), Snapshot.parse("10:1000:10")
    for xid in range(10, 500):
        queue.append(change(xid))
        assert queue.release(blocked, xid) is None
        assert len(queue) <= 20
    released = queue.release(ALL_VISIBLE, 500)
    assert released is not None
    assert (released.invalid_tables, len(released.xids) <= 20) == ({"t"}, True)
