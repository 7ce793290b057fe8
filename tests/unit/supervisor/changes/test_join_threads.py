"""`up --detach --join` forks after it has contacted the cluster, so it must not have started a thread."""

import socket
import subprocess
import sys
from pathlib import Path

PROGRAM = """
import os, sys
from pycluster.cli.main import main
try:
    main(sys.argv[1:])
finally:
    print(len(os.listdir("/proc/self/task")))
"""


def test_lookup_of_the_join_address_leaves_no_thread(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("0123456789abcdef" * 2)
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        join = ("--join", f"localhost:{refusing.getsockname()[1]}", "--secret-file", "secret")
        argv = [sys.executable, "-c", PROGRAM, "up", "--dry-run", "--nodes", "1", *join]
        done = subprocess.run(argv, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert "cannot reach a cluster bus" in done.stderr
    assert done.stdout.split() == ["1"]
