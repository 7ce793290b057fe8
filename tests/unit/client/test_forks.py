"""A forked child inherits no held lock. `test_client_portability.py` checks the client's lazy imports."""

import contextlib
import re
import subprocess
import sys
import threading

import pytest
from support.type_checkers import CHECKOUT

from pycluster.client import forks

RESET_LOCKS = {
    "connections/wakeup.py",  # belongs to one waiting thread
    "patterns/database/installation.py",  # held only while forks are deferred
    "patterns/django/clients.py",
    "patterns/django/near.py",
    "patterns/freshness/commits.py",
    "patterns/near/near_cache.py",
    "patterns/near/store.py",
    "patterns/steps/blocking_driver.py",
    "patterns/steps/renewer.py",
}
"""The files whose locks a forked child replaces or never uses."""

PROGRAM = """
import os, signal, threading
{setup}
entered, forking = threading.Event(), threading.Event()
os.register_at_fork(before=forking.set)

def hold():
    with {lock}:
        entered.set()
        {while_held}

threading.Thread(target=hold, daemon=True).start()
entered.wait()
if os.fork() == 0:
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
        "setup": "from pycluster.client.patterns.django.clients import CLIENTS",
        "lock": "CLIENTS._lock",
        "while_held": FOREVER,
        "in_child": "CLIENTS.close_stale_clients()",
    },
    "commits": {
        "setup": "from pycluster.client.patterns.freshness import commits",
        "lock": "commits.lock",
        "while_held": FOREVER,
        "in_child": "commits.record_table_commit(['orders'])",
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


@pytest.mark.parametrize("case", CASES)
def test_child_proceeds_although_another_thread_held_a_lock_before_the_fork(case):
    command = [sys.executable, "-W", "ignore", "-c", PROGRAM.format(**CASES[case])]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.stdout, done.stderr) == ("0\n", "")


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
    # In Python 3.11, `cached_property` has a lock. In a class with slots, attrs replaces it.
    with_properties = {name for name, text in sources.items() if "@functools.cached_property" in text}
    assert with_properties == {"protocol/request.py", "patterns/freshness/subscription.py"}
    assert not any("slots=False" in sources[name] for name in with_properties)
