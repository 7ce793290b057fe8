"""Degraded cluster states in which a planned step can start.

Each state is a context manager. On exit it removes the fault, and the cluster recovers by itself.
"""

import signal
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from threading import Thread, Timer

import attrs
from planned.trial import Node, NoSuchNodeError, Trial
from support.waiting import wait_until

SYNC_DELAY_S = 3
"""Long enough for any step to start before the sync does."""
LAG_S = 0.6
SPARED_AFTER_S = 45
"""Longer than the node timeout, after which a hung replica is killed unless it may have the only copy."""
LARGE_BYTES = 12_000_000
SMALL_BUFFER = "replica 2mb 2mb 1"
BALLAST_BYTES = 65_536
KEY_DELAY_US_MAX, SLOW_SAVE_US = 1_000, 3_000_000
MANY_KEYS = 500_000
FILL_SCRIPT = "for i = 1, ARGV[1] do server.call('SET', KEYS[1] .. i, i) end"
BUSY_SCRIPT = "local x = 0 for i = 1, 2e8 do x = x + i end return server.call('SET', KEYS[1], x)"


@contextmanager
def healthy(trial: Trial) -> Iterator[None]:
    """The cluster is healthy."""
    yield


@contextmanager
def syncing(trial: Trial) -> Iterator[None]:
    """The replica was killed and is waiting for a full sync, which is delayed by a few seconds."""
    primary, replica = trial.primary, trial.replica
    with _setting(trial, [primary], "repl-diskless-sync-delay", SYNC_DELAY_S):
        trial.send_signal(replica, signal.SIGKILL)
        wait_until(lambda: "slave0" in trial.info(primary), "the replica's sync request")
        yield


@contextmanager
def lagging(trial: Trial) -> Iterator[None]:
    """The replica is paused and lags, but too briefly for failure detection."""
    replica = trial.replica
    trial.make_replica_lag(replica)
    resume_thread = Timer(LAG_S, _resume, (trial, replica))
    resume_thread.start()
    try:
        yield
    finally:
        resume_thread.join()


@contextmanager
def stopped(trial: Trial) -> Iterator[None]:
    """The replica is paused until it is killed as a hung node. If its primary exits first, the shard waits
    for the replica instead, which is then resumed as `status` advises.
    """
    replica = trial.replica
    trial.send_signal(replica, signal.SIGSTOP)
    timer = Timer(SPARED_AFTER_S, _resume, (trial, replica))
    timer.start()
    try:
        yield
    finally:
        timer.cancel()


@contextmanager
def output_buffer_overrun(trial: Trial) -> Iterator[None]:
    """The replica was just sent a value that exceeds its output buffer limit on the primary."""
    for node in trial.nodes():
        trial.redis(node, "CONFIG", "SET", "client-output-buffer-limit", SMALL_BUFFER)
    primary = trial.primary
    assert trial.redis(primary, "SET", trial.key_for(primary), bytes(LARGE_BYTES)) is True
    yield


@contextmanager
def saving(trial: Trial) -> Iterator[None]:
    """All nodes are running a BGSAVE that takes a few seconds, even if an earlier state added many keys."""
    key_count = max(trial.redis(node, "DBSIZE") for node in trial.nodes())
    delay_us = min(KEY_DELAY_US_MAX, SLOW_SAVE_US // max(key_count, 1))
    with _setting(trial, trial.nodes(), "rdb-key-save-delay", delay_us):
        for node in trial.nodes():
            trial.redis(node, "BGSAVE")
        yield


@contextmanager
def loading(trial: Trial) -> Iterator[None]:
    """The replica was killed after a save and is loading a large RDB file."""
    primary, replica = trial.primary, trial.replica
    trial.redis(primary, "EVAL", FILL_SCRIPT, 1, f"{{{trial.key_for(primary)}}}", MANY_KEYS)
    trial.redis(primary, "WAIT", 1, 0)
    trial.redis(replica, "SAVE")
    trial.send_signal(replica, signal.SIGKILL)
    # Loading may already have finished by the time INFO responds.
    wait_until(lambda: "loading" in trial.info(replica), "the replica's restart")
    yield


@contextmanager
def disk_full(trial: Trial) -> Iterator[None]:
    """The disk is full."""
    ballast = trial.cli.path / "ballast"
    with ballast.open("wb", buffering=0) as file, suppress(OSError):
        while file.write(bytes(BALLAST_BYTES)):
            pass
    try:
        yield
    finally:
        ballast.unlink()
        # `status` reports the failed save until a save succeeds.
        for node in trial.nodes():
            trial.redis(node, "BGSAVE")


@contextmanager
def busy_script(trial: Trial) -> Iterator[None]:
    """The primary is running a script that takes seconds."""
    primary = trial.primary
    key = trial.key_for(primary)
    busy = Thread(target=trial.redis, args=(primary, "EVAL", BUSY_SCRIPT, 1, key))
    busy.start()
    try:
        yield
    finally:
        busy.join()


@attrs.frozen
class State:
    """A state, the number of replicas it needs, whether it needs root, and whether it allows writes."""

    enter: Callable[[Trial], AbstractContextManager[None]]
    replicas: int = 0
    needs_root: bool = False
    is_writable: bool = True


STATES: Mapping[str, State] = {
    "whole": State(healthy),
    "syncing": State(syncing, replicas=1),
    "behind": State(lagging, replicas=1),
    "stopped": State(stopped, replicas=1),
    "cut": State(output_buffer_overrun, replicas=1),
    "loading": State(loading, replicas=1),
    "saving": State(saving),
    "full": State(disk_full, needs_root=True, is_writable=False),
    "script": State(busy_script),
}


@contextmanager
def _setting(trial: Trial, nodes: list[Node], name: str, value: object) -> Iterator[None]:
    """Temporarily change a setting on `nodes`. It is restored on all current nodes, since they may have
    changed.
    """
    before = trial.setting(nodes[0], name)
    for node in nodes:
        trial.redis(node, "CONFIG", "SET", name, value)
    try:
        yield
    finally:
        for node in trial.nodes():
            trial.redis(node, "CONFIG", "SET", name, before)


def _resume(trial: Trial, replica: Node) -> None:
    with suppress(NoSuchNodeError):
        trial.send_signal(replica, signal.SIGCONT)
