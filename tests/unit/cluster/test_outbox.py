"""Messages that wait for a save."""

from pycluster.cluster.consensus.outbox import Envelope, Outbox


def test_resends_during_a_stalled_save_do_not_pile_up_or_need_another_save():
    outbox = Outbox()
    outbox.must_save = True
    outbox.start_save()
    for number in range(100):
        outbox.send_after_save("b", number)
    assert (outbox.take_ready(), outbox.must_save) == ([], False)
    outbox.finish_save()
    assert outbox.take_ready() == [Envelope(to="b", message=99)]


def test_reply_to_a_change_during_a_save_waits_for_the_next_save():
    outbox = Outbox()
    outbox.start_save()
    outbox.must_save = True
    outbox.send_after_save("b", "accepted")
    outbox.finish_save()
    assert outbox.take_ready() == []
    assert outbox.start_save() == [Envelope(to="b", message="accepted")]
