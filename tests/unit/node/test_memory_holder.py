"""A node's memory holder process keeps no other resources open, ignores signals, and exits after the node."""

import os
import select
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.waiting import WAIT_TIMEOUT_S

from pycluster.runtime.lifecycle.pidfds import open_pidfd

NODE = """
import signal
from pycluster.node._engine import start_memory_holder
signal.signal(signal.SIGTERM, lambda *_: print("a signal reached the wrong process", flush=True))
print(start_memory_holder(), flush=True)
signal.pause()
"""


@pytest.mark.skipif(sys.platform != "linux", reason="a node needs Linux")
def test_memory_holder_process_exits_after_the_node_is_killed() -> None:
    with subprocess.Popen([sys.executable, "-c", NODE], stdout=subprocess.PIPE, text=True) as node:
        assert node.stdout is not None
        holder_pid = int(node.stdout.readline())
        exit_poll = select.poll()
        exit_poll.register(descriptor := open_pidfd(holder_pid), select.POLLIN)
        try:
            while len(descriptors := list(Path(f"/proc/{holder_pid}/fd").iterdir())) > 1:
                pass
            assert str(descriptors[0].readlink()) == "anon_inode:[pidfd]"
            os.kill(holder_pid, signal.SIGTERM)
            assert exit_poll.poll(0) == []
            node.kill()
            # The memory holder does not keep the pipe open, so this read reaches EOF.
            assert node.stdout.read() == ""
            assert exit_poll.poll(1_000 * WAIT_TIMEOUT_S)
        finally:
            os.close(descriptor)
            # The memory holder is a child of the node's parent, which is this process.
            os.waitpid(holder_pid, 0)
