"""The time dilation of `scripts/tools/bench-scale`, applied to Python and to a real node."""

import json
import subprocess
import sys

FACTOR = 2
PROGRAM = f"""
import json, select, socket, threading, time
from pycluster.bench.scale.time_dilation import dilate_time

dilate_time({FACTOR})
from pycluster.supervisor.testing.local_server import LocalServer

def measure(wait):
    real_s, dilated_s = time.time(), time.monotonic()
    wait()
    return time.monotonic() - dilated_s, time.time() - real_s

with LocalServer() as server, socket.create_connection(server.address) as node:
    waits = dict(
        sleep=lambda: time.sleep(0.05),
        lock=lambda: threading.Event().wait(0.05),
        epoll=lambda: select.epoll().poll(0.05),
        poll=lambda: select.poll().poll(50),
        select=lambda: select.select([], [], [], 0.05),
        engine=lambda: (node.sendall(b"BLPOP missing 0.05\\r\\n"), node.recv(100)),
    )
    print(json.dumps({{name: measure(wait) for name, wait in waits.items()}}))
"""


def test_clocks_and_timeouts_of_python_and_the_engine_are_slowed():
    output = subprocess.run([sys.executable, "-c", PROGRAM], stdout=subprocess.PIPE, check=True).stdout
    for name, (dilated_s, real_s) in json.loads(output).items():
        assert dilated_s >= 0.049, name
        assert real_s >= 0.99 * FACTOR * dilated_s, name
