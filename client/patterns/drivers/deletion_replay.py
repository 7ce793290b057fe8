"""The background thread that replays the queued deletions of one cluster.

It has a blocking client of its own, because the application's client may be closed, have no free connection,
or belong to an event loop that has finished. It waits by sleeping, so a fork never finds it parked on a lock.
"""

import itertools
import logging
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from pycluster.client.errors import ClusterError
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.drivers.deletion_queue import (
    DELETIONS,
    QUEUED,
    Delete,
    QueuedDeletion,
    Target,
    queued_by_shard,
    target_of,
)
from pycluster.client.patterns.drivers.own_client import own_client
from pycluster.client.patterns.steps.jitter import random_fraction
from pycluster.client.patterns.steps.outages import AnyCluster
from pycluster.client.patterns.steps.steps import SendAll, Steps, read_request
from pycluster.client.routing.outages import assess_failure
from pycluster.runtime import clock

log = logging.getLogger(__name__)

INTERVAL_MS: Final = 200
"""The pause between two passes over the queue."""
IDLE_PASSES_MAX: Final = 10
"""The thread exits after this many passes without work."""
BATCH_SIZE: Final = 1_000


def queue_deletions(
    client: AnyCluster,
    keys: Iterable[str],
    delete: Delete,
    *,
    is_write: bool = False,
    called_us: int | None = None,
) -> int:
    """Queue the deletion of keys, and return the number of keys that could not be queued."""
    deletion = QueuedDeletion(delete, is_write, clock.monotonic_us() if called_us is None else called_us)
    return DELETIONS.add(client, keys, deletion, replay_in_background)


def replay_in_background(source: AnyCluster, should_exit: Callable[[bool], bool]) -> None:
    """Replay the deletions of the target of ``source``.

    Args:
        source: The client whose settings to use.
        should_exit: Takes whether the thread is idle, and returns whether it must exit.
    """
    target, client, idle_passes = target_of(source), own_client(source), 0
    driver = BlockingDriver(client, replays_first=False)
    try:
        while not should_exit(idle_passes >= IDLE_PASSES_MAX):
            has_work = any(one == target for one, _ in QUEUED.copy())
            idle_passes = 0 if has_work else idle_passes + 1
            try:
                if has_work:
                    client._ensure_loaded()
                    driver.run(_replay(target, queued_by_shard(source).values()), hurry=client.breaker.budget)
            except ClusterError as exc:
                log.debug("failed to replay the queued deletions, will retry: %s", exc)
            except Exception:  # from `address_remap`, for example; no other thread would replay them
                log.exception("failed to replay the queued deletions, will retry")
            time.sleep(INTERVAL_MS / 1_000)
    finally:
        client.close()


def _replay(target: Target, shards: Iterable[list[str]]) -> Steps[None]:
    """Replay the deletions of each shard that responds to a probe.

    Callers wait for the replay of their keys, so none starts on a silent shard.
    """
    probes = {pending[int(random_fraction() * len(pending))]: pending for pending in shards}
    for probe in (yield from _find_available(list(probes))):
        for batch in itertools.batched(probes[probe], BATCH_SIZE, strict=False):
            available = yield from _find_available(batch)  # a proxy's address stands for several shards
            if len((yield from DELETIONS.replay(target, available, 0))) == len(available):
                break


def _find_available(keys: Sequence[str]) -> Steps[list[str]]:
    replies = yield SendAll([read_request("EXISTS", key) for key in keys])
    return [
        key
        for key, reply in zip(keys, replies, strict=True)
        if not (isinstance(reply, ClusterError) and assess_failure(reply).falls_back)
    ]
