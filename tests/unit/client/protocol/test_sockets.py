"""The blocking receive returns data, reports errors and ends at a signal."""

import signal
import socket
import threading

import pytest
from support.accelerator import both_implementations

from pycluster.client.protocol import accelerator

pytestmark = both_implementations


def test_data_end_of_stream_and_errors_are_reported_as_by_the_socket() -> None:
    recv = accelerator.load_blocking_recv()
    assert recv is not None
    near, far = socket.socketpair()
    with near, far:
        for data in (b"a\0longer", b"b"):
            far.sendall(data)
            assert recv(near) == data
        near.sendall(b"unread")
        far.close()
        with pytest.raises(ConnectionResetError, match=r"Connection reset by peer$"):
            recv(near)
        assert recv(near) == b""


def test_signal_ends_a_receive_that_has_no_timeout() -> None:
    recv, has_returned, receiver = accelerator.load_blocking_recv(), threading.Event(), threading.get_ident()
    assert recv is not None

    def interrupt() -> None:
        while not has_returned.wait(0.01):
            signal.pthread_kill(receiver, signal.SIGUSR1)

    interrupter = threading.Thread(target=interrupt)
    handler = signal.signal(signal.SIGUSR1, lambda *_: None)
    near, far = socket.socketpair()
    interrupter.start()
    try:
        with near, far, pytest.raises(BlockingIOError):
            recv(near)
    finally:
        has_returned.set()
        interrupter.join()
        signal.signal(signal.SIGUSR1, handler)
