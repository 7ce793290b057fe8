"""The blocking client under gevent (gunicorn, Celery): a waiting greenlet must not block other greenlets."""

import subprocess
import sys

import pytest
from support.type_checkers import CHECKOUT

from pycluster.supervisor.testing.local_cluster import LocalCluster

PROGRAM = """
from gevent import monkey; monkey.patch_all()
import os, sys
import gevent
from gevent.pool import Pool
from pycluster.client import Cluster, DeadlineExceededError
from pycluster.client.patterns import Lock, NearCache
from support.forks import c_fork

cluster = Cluster(sys.argv[1], int(sys.argv[2]), timeout_s=30, connect_timeout_s=30)
cluster.delete("green:jobs", "green:count")

# The RPUSH below would never run if BLPOP blocked the other greenlets.
waiting = [gevent.spawn(cluster.blpop, "green:jobs", 60) for _ in range(5)]
gevent.sleep(0)
cluster.rpush("green:jobs", *range(5))
assert sorted(int(one.get()[1]) for one in waiting) == [0, 1, 2, 3, 4]

# More greenlets than connections, and pipelines larger than the sockets' buffers.
def work(number):
    with cluster.pipeline() as pipe:
        for key in range(50):
            pipe.set(f"green:{key}", "x" * 20_000)
            pipe.get(f"green:{key}")
        assert pipe.execute()[1::2] == [b"x" * 20_000] * 50
    return cluster.incr("green:count")
assert max(Pool(50).map(work, range(50))) == 50

# The timeout must work although gevent sockets ignore kernel-level timeouts.
try:
    cluster.execute("BLPOP", "green:jobs", 0, timeout_s=0.1)
except DeadlineExceededError:
    pass
else:
    raise AssertionError("BLPOP on an empty list did not time out")

# A connection closed by the server is detected before a non-idempotent write uses it.
cluster.execute_all("CLIENT", "KILL", "TYPE", "normal")
gevent.sleep(0.1)
assert cluster.incr("green:count") == 51

subscriber = cluster.pubsub(ignore_subscribe_messages=True)
subscriber.subscribe("green")
received = gevent.spawn(subscriber.get_message, timeout=60)
gevent.sleep(0)
cluster.publish("green", "hello")
assert received.get()["data"] == b"hello"
with Lock(cluster, "green:lock") as held:
    held.check()

# A forked child stops the inherited listener, whether it is unstarted, idle or waiting for a heartbeat.
gevent.get_hub().handle_error = lambda *_: os._exit(1)
for bound in (0.004, 60):
    with NearCache(cluster, hot_reads=0, bound=bound) as near:
        for fork in [os.fork, c_fork] * 3:
            if not (child := fork()):
                gevent.reinit()
                gevent.sleep(0.01)
                os._exit(near.get("green:count") != b"51")
            assert os.waitpid(child, 0)[1] == 0
            assert near.get("green:count") == b"51"
print("done")
"""


@pytest.mark.gate_cases("pycluster")
def test_waiting_greenlet_does_not_block_other_greenlets(address: tuple[str, int]) -> None:
    pytest.importorskip("gevent")
    command = [sys.executable, "-c", PROGRAM, address[0], str(address[1])]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120, cwd=CHECKOUT / "tests")
    assert (result.returncode, result.stdout) == (0, "done\n"), result.stderr


BLOCKED_HOLDER = """
import os, sys
from time import monotonic, sleep as native_sleep
{early_patch}
from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Lock
from pycluster.client.patterns.cache.loading import load_locks
from pycluster.client.patterns.drivers import renewer

cluster = Cluster(sys.argv[1], int(sys.argv[2]), timeout_s=30, connect_timeout_s=30, pool_size_max=1)
name = f"blocked:{{os.getpid()}}"
with Lock(cluster, name):
    from gevent import monkey; monkey.patch_all()
renewer.IDLE_TIMEOUT_MS, load_locks.RENEWAL_INTERVAL_MS = 1, 10

def block_until(is_done):
    end_s = monotonic() + 60
    while not is_done():
        assert monotonic() < end_s
        native_sleep(0.005)

def hold():
    with Lock(cluster, name, ttl=60) as held:
        first_ms = held.until_ms
        (job,) = renewer.RENEWER._jobs.values()
        job.due_ms = 0
        block_until(lambda: held.until_ms > first_ms)

def load():
    def replace(*args):
        renewals.append((yield from original(*args)))
    renewals, original = [], load_locks.CompareAndSet.replace
    load_locks.CompareAndSet.replace = replace
    block_until(lambda: renewals)
    load_locks.CompareAndSet.replace = original
    return renewals[0]

def count_descriptors():
    block_until(lambda: not renewer.RENEWER._alive)
    return len(os.listdir("/proc/self/fd"))

hold()
descriptors = count_descriptors()
hold()
assert count_descriptors() == descriptors
assert Cache(cluster).get_or_load(name + ":value", load, 60) is True

# A child renews its own locks, and the process exits while its thread has an event loop.
renewer.IDLE_TIMEOUT_MS = 600_000
hold()
if not (child := os.fork()):
    hold()
    sys.exit()
assert os.waitpid(child, 0)[1] == 0
print("done")
"""


@pytest.mark.gate_cases("early")
@pytest.mark.parametrize(
    "patch", ["from gevent import monkey; monkey.patch_all()", ""], ids=["early", "late"]
)
def test_leases_are_renewed_while_their_holder_waits_in_c(
    pycluster_cluster: LocalCluster, patch: str
) -> None:
    pytest.importorskip("gevent")
    program = BLOCKED_HOLDER.format(early_patch=patch)
    command = [sys.executable, "-W", "ignore", "-c", program, *map(str, pycluster_cluster.address)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert (result.returncode, result.stdout, result.stderr) == (0, "done\n", "")
