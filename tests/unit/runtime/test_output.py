"""Output is dropped, without blocking or raising, when it has no reader."""

import os
import pty

from pycluster.runtime.reporting.output import DroppingFile

TEXT = b"x" * 1_000_000


def test_writes_to_full_pipe_are_dropped() -> None:
    read, write = os.pipe()
    output = DroppingFile(write, "w")
    assert output.write(TEXT) == len(TEXT)
    assert output.write(b"more") == 4
    received = os.read(read, len(TEXT))
    assert received == TEXT[: len(received)]
    assert output.write(b"again") == 5
    assert os.read(read, 100).endswith(b"again")
    os.close(read)
    output.close()


def test_writes_to_broken_pipe_or_closed_terminal_succeed() -> None:
    for reader, writer in (os.pipe(), pty.openpty()):
        os.close(reader)
        with DroppingFile(writer, "w") as output:
            assert output.write(TEXT) == len(TEXT)
