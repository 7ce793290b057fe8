"""A forked child inherits no held lock. `test_client_portability.py` checks the client's lazy imports."""

import contextlib
import re
import subprocess
import sys
import threading

import pytest
from support.forks import FORKS, c_fork, run_in_child
from support.type_checkers import CHECKOUT

from pycluster.client import Cluster, forks
from pycluster.client.patterns.steps.jitter import random_fraction

RESET_LOCKS = {
    "connections/wakeup.py",  # belongs to one waiting thread
    "connections/gevent_support.py",  # likewise
    "forks.py",
    "patterns/database/installation.py",
    "patterns/cache/counts.py",
    "patterns/cache/keys/naming.py",  # only names the types
    "patterns/django/clients.py",
    "patterns/freshness/commits.py",
    "patterns/near/state.py",
    "patterns/near/store.py",
    "patterns/near/tracking.py",
    "patterns/drivers/blocking_driver.py",
    "patterns/drivers/deletion_queue.py",
    "patterns/drivers/dropped.py",
    "pubsub/subscriptions.py",
}
"""The files whose locks a forked child replaces or never uses."""

PROGRAM = """
import mmap, os, signal, threading
from os import fork
from support.forks import c_fork
{setup}
entered, forking = threading.Event(), threading.Event()
os.register_at_fork(before=forking.set)

def hold():
    with {lock}:
        entered.set()
        {while_held}

threading.Thread(target=hold, daemon=True).start()
entered.wait()
if {fork}() == 0:
    signal.alarm(120)
    {in_child}
    os._exit(0)
print(os.wait()[1])
"""
FOREVER = "threading.Event().wait()"
CASES = {
    "import": {
        "setup": "import sys; from pycluster.client.forks import defer_forks",
        "lock": "defer_forks()",
        "while_held": "forking.wait(); import pycluster.client.address",
        "in_child": "assert hasattr(sys.modules['pycluster.client.address'], 'Address')",
    },
    "Django's clients": {
        "setup": "from pycluster.client.patterns.django.clients import CLIENTS, ClientConfig",
        "lock": "CLIENTS._lock",
        "while_held": FOREVER,
        "in_child": "CLIENTS.blocking_driver(ClientConfig(['redis://127.0.0.1:1'], {}))",
    },
    "commits": {
        "setup": "from pycluster.client.patterns.freshness import commits",
        "lock": "commits.lock()",
        "while_held": FOREVER,
        "in_child": "commits.record_table_commit(['orders'])",
    },
    "database hooks": {
        "setup": "from pycluster.client.patterns.database import installation",
        "lock": "installation._lock",
        "while_held": FOREVER,
        "in_child": "assert installation.require('threading', 'thread_hooks.install')",
    },
    "renewals without MADV_WIPEONFORK": {
        "setup": "mmap.MAP_PRIVATE = mmap.MAP_SHARED  # the kernel then rejects the advice\n"
        "from pycluster.client.patterns.drivers.renewer import RENEWER\n"
        "renewed = threading.Event(); RENEWER.start(renewed, threading.Event.set, 60_000, 1); renewed.wait()",
        "lock": "threading.Lock()",
        "while_held": FOREVER,
        "in_child": "done = threading.Event(); RENEWER.start(done, threading.Event.set, 1); done.wait()",
    },
    "background refresh": {
        "setup": "from pycluster.client import Cluster; from pycluster.client.patterns import Cache\n"
        "from pycluster.client.patterns.steps.steps import RunInBackground\n"
        "cache = Cache(Cluster()).__enter__()",
        "lock": "cache._driver._capacity._cond",
        "while_held": FOREVER,
        "in_child": "assert cache._driver._submit(RunInBackground(lambda: iter(())), None, None)",
    },
}


@pytest.mark.parametrize(
    ("case", "fork"),
    [*((case, "fork") for case in CASES), *((case, "c_fork") for case in CASES if case != "import")],
)
def test_child_proceeds_although_another_thread_held_a_lock_before_the_fork(case, fork):
    command = [sys.executable, "-W", "ignore", "-c", PROGRAM.format(fork=fork, **CASES[case])]
    done = subprocess.run(command, capture_output=True, text=True, check=False, cwd=CHECKOUT / "tests")
    assert (done.stdout, done.stderr) == ("0\n", "")


def test_renewer_leaves_no_waiter_in_the_interpreter_of_a_child():
    """Unlike `c_fork`, uWSGI keeps the table of waiters, which points into the stacks of other threads."""
    program = """
import _thread, ctypes, json, os, signal, threading, types
from support import forks
from pycluster.client.patterns.drivers import renewer
forks.ctypes = types.SimpleNamespace(
    PyDLL=ctypes.PyDLL, pythonapi=types.SimpleNamespace(_PyParkingLot_AfterFork=int)
)
renewer.RENEWER.start(owner := threading.Event(), threading.Event.set, 600_000)
if forks.c_fork() == 0:
    signal.alarm(120)
    locks, done = [threading.Lock() for _ in range(1_000)], threading.Event()
    assert all(lock.acquire() and not lock.acquire(timeout=1e-4) for lock in locks)
    _thread.start_new_thread(lambda: (json.loads("[" * 200 + "]" * 200), done.set()), ())  # reuses the stack
    done.wait()
    for lock in locks:
        lock.release()  # searches the table
    os._exit(0)
print(os.wait()[1])
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, cwd=CHECKOUT / "tests"
    )
    assert (done.stdout, done.stderr) == ("0\n", "")


def test_renewer_leaves_no_thread_for_a_fork_by_uwsgi():
    program = """
import sys, threading, time, types
sys.modules["uwsgi"] = types.SimpleNamespace(worker_id=lambda: 0)
from pycluster.client.patterns.drivers import renewer
renewer.JOIN_TIMEOUT_MS = renewer.IDLE_TIMEOUT_MS = 600_000
for first_ms in (1, None):
    renewed = threading.Event()
    renewer.RENEWER.start(renewed, threading.Event.set, 60_000, first_ms)
    assert first_ms is None or renewed.wait()
    assert renewer.RENEWER.stop(renewed)
    assert not renewer.RENEWER._alive
"""
    subprocess.run([sys.executable, "-c", program], check=True, timeout=120)


@pytest.mark.parametrize("fork", FORKS)
def test_child_has_its_own_random_numbers(fork, tmp_path):
    def draw():
        return f"{random_fraction()} {client._executor.router.rng.random()}"

    client, path = Cluster(), tmp_path / "numbers"
    run_in_child(fork, lambda: path.write_text(draw()))
    assert set(draw().split()).isdisjoint(path.read_text().split())


def test_interrupted_reset_runs_again_and_spares_the_childs_own_objects():
    class Owner:
        resets = 0

        def reset_after_fork(self):
            forks.check_fork()
            self.resets += 1
            if self.resets == 1:
                raise KeyboardInterrupt

    def work():
        with pytest.raises(KeyboardInterrupt):
            forks.check_fork()
        forks.track_forks(own := Owner())
        forks.check_fork()
        assert (inherited.resets, own.resets) == (2, 0)

    forks.track_forks(inherited := Owner())
    run_in_child(c_fork, work)


def test_block_proceeds_after_another_thread_was_interrupted_at_any_line():
    def interrupt_at(count):
        def trace(frame, event, _arg):
            nonlocal count
            count -= event == "line" and frame.f_globals is vars(forks)
            if count < 0:
                raise KeyboardInterrupt
            return trace

        return trace

    def enter_block():
        with forks.defer_forks():
            pass

    previous = sys.gettrace()
    for count in range(10):
        with contextlib.suppress(KeyboardInterrupt):
            sys.settrace(interrupt_at(count))
            enter_block()
        sys.settrace(previous)
        other = threading.Thread(target=enter_block, daemon=True)
        other.start()
        other.join(60)
        forks._blocks.clear()
        assert not other.is_alive()


def test_every_lock_of_the_client_is_known_to_be_reset_after_a_fork():
    creates_lock = re.compile(r"(threading|_thread)\.(R?Lock|Condition|(Bounded)?Semaphore)\b").search
    folder = CHECKOUT / "client"
    sources = {str(path.relative_to(folder)): path.read_text() for path in folder.rglob("*.py")}
    assert {name for name, text in sources.items() if creates_lock(text)} == RESET_LOCKS
