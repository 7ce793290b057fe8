"""The patterns' threads end with their owners, and work if gevent patches after they were created."""

import gc
import subprocess
import sys
import threading

import pytest
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.patterns import Cache, NearCache, WriteBehind
from pycluster.supervisor.testing.local_cluster import LocalCluster

LATE_PATCH = """
import faulthandler, sys, time
from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Lock, NearCache

faulthandler.dump_traceback_later(100, exit=True)
cluster = Cluster(sys.argv[1], int(sys.argv[2]), timeout_s=60, connect_timeout_s=60, pool_size_max=2)
near = NearCache(cluster, hot_reads=0).__enter__()
cache = Cache(cluster, prefix="late:").__enter__()
lock, plain = Lock(cluster, "late:lock", wait=60), cluster.lock("late:plain", sleep=0.001)
with lock, plain:
    from gevent import monkey; monkey.patch_all()
import gevent

loads, inside = [], []
def load():
    loads.append(gevent.sleep(0.01))
    return len(loads)

def work(number):
    with lock:
        inside.append(number)
        gevent.sleep(0.001)
        assert inside.pop() == number
    with plain:
        assert not gevent.spawn(plain.owned).get()
    near.get(f"late:{number}")
    while cache.get_or_load(f"stale:{number}", load, 0.01, stale=60, background=True) <= 20:
        gevent.sleep(0.01)

gevent.joinall([gevent.spawn(work, number) for number in range(10)], raise_error=True)
with Lock(cluster, "late:renewed", ttl=3) as held:
    first_ms = held.until_ms
    while held.until_ms == first_ms:
        gevent.sleep(0.01)
print("done")
"""


def test_patterns_work_if_gevent_patches_after_their_creation(pycluster_cluster: LocalCluster) -> None:
    pytest.importorskip("gevent")
    command = [sys.executable, "-W", "ignore", "-c", LATE_PATCH, *map(str, pycluster_cluster.address)]
    result = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert (result.returncode, result.stdout) == (0, "done\n"), result.stderr


def test_threads_end_with_owners_that_are_never_closed(pycluster_cluster: LocalCluster) -> None:
    before, written = set(threading.enumerate()), list[object]()
    with Cluster(*pycluster_cluster.address) as cluster:
        near = NearCache(cluster, hot_reads=0, bound=600).__enter__()
        near.get("unclosed")
        behind = WriteBehind(Cache(cluster), "unclosed", written.extend, ttl=60).__enter__()
        behind.set("unclosed", 1)
        threads = [one for one in set(threading.enumerate()) - before if one.name.startswith("pycluster")]
        assert len(threads) == 2
        del near, behind
        gc.collect()
        wait_until(lambda: not any(one.is_alive() for one in threads), "the threads to exit")
    assert len(written) == 1
