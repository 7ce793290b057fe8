"""The snapshot thread: cleanup of its temporary files, and its scheduling priority."""

import os
from pathlib import Path

import pytest
import redis
from support.ports import free_port
from support.server_program import running_server


def test_startup_removes_the_temporary_snapshot_of_a_killed_rewrite(tmp_path):
    (tmp_path / "appendonlydir").mkdir()
    # This number is far above any real pid.
    leftover = tmp_path / "appendonlydir" / "temp-4000000000.rdb"
    leftover.write_bytes(b"half")
    with running_server("--port", str(free_port()), "--dir", str(tmp_path), "--appendonly", "yes"):
        assert not leftover.exists()


def test_snapshot_thread_has_lower_priority_than_the_serving_thread(tmp_path):
    port = free_port()
    with (
        running_server("--port", str(port), "--dir", str(tmp_path)) as node,
        redis.Redis(port=port) as client,
    ):
        niceness = max(10, os.getpriority(os.PRIO_PROCESS, node.pid))
        os.setpriority(os.PRIO_PROCESS, node.pid, niceness)
        # Python handles this command, so its reply shows that the main thread has taken over from the startup
        # thread.
        with pytest.raises(redis.ResponseError, match="config file"):
            client.config_rewrite()
        client.save()
        threads = Path(f"/proc/{node.pid}/task").iterdir()
        (snapshot_thread,) = [each for each in threads if (each / "comm").read_text() == "pycluster-image\n"]
        assert os.getpriority(os.PRIO_PROCESS, int(snapshot_thread.name)) == min(niceness + 5, 19)
