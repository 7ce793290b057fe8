"""The wakeup primitive of the blocking client."""

import threading

import pytest

from pycluster.client.connections.wakeup import Wakeup


@pytest.mark.parametrize("timeout_s", [-1, 0, 1e-9, 1e-6, 1e-5])
def test_wait_returns_even_if_the_deadline_passes_before_the_thread_blocks(timeout_s):
    assert not any(Wakeup().wait(timeout_s) for _ in range(200))


def test_wakeups_before_a_wait_are_coalesced():
    wakeup = Wakeup()
    wakeup.set()
    wakeup.set()
    assert (wakeup.wait(0), wakeup.wait(0)) == (True, False)


def test_another_thread_wakes_the_waiter():
    wakeup = Wakeup()
    thread = threading.Thread(target=wakeup.set)
    thread.start()
    assert wakeup.wait(60)
    thread.join()
