"""Rotates the cluster's secrets while it runs, without locking any process out.

Older versions derived the secrets of individually started nodes from their password, so the secrets could be
computed by anyone who knew the password or knew that no password was set. Such a cluster gets new secrets as
soon as all its hosts are running.
"""

import logging
from collections.abc import Callable
from functools import partial

import trio

from pycluster.runtime.backoff import ExponentialBackoff
from pycluster.runtime.member_login import secrets_of
from pycluster.supervisor.changes.secrets import next_rotation_step, set_node_secret
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.runner.process_tree import ProcessTree

log = logging.getLogger(__name__)

INTERVAL_FIRST_S, INTERVAL_MAX_S = 1, 15
"""Backoff for polling the other hosts, which may be down for a long time."""
ATTEMPTS_MAX = 30
"""The number of attempts, one per second, on an unresponsive node. After the last attempt, the node keeps the
old secret until it restarts.
"""


async def switch_secrets(tree: ProcessTree, after: ClusterConfig, prepare: Callable[[], None]) -> None:
    """Switch the bus and the nodes to new secrets. `prepare` writes the config while the bus is stopped.

    The old secrets remain valid until the switch is complete.

    Raises:
        StartError: a node or the bus did not apply the change.
    """
    before = tree.config
    both = "\n".join(dict.fromkeys((*secrets_of(after.secret), *secrets_of(before.secret))))
    await trio.to_thread.run_sync(set_node_secret, tree.directory, before, both)
    tree.apply_config(after)
    if problems := await tree.restart_bus_with_timeout(prepare):
        raise StartError(problems[0])
    for attempts_left in reversed(range(ATTEMPTS_MAX)):
        try:
            await trio.to_thread.run_sync(set_node_secret, tree.directory, after, after.secret)
            return
        except StartError:
            # The node may be starting or busy.
            if not attempts_left:
                raise
        await trio.sleep(1)


async def rotate_weak_secrets(tree: ProcessTree) -> None:
    """Rotate weak secrets together with the other hosts that share those secrets, retrying until done."""
    backoff = ExponentialBackoff(INTERVAL_FIRST_S, INTERVAL_MAX_S)
    while len(secrets_of((before := tree.config).secret)) > 1:
        try:
            after = await trio.to_thread.run_sync(next_rotation_step, tree.directory, before)
            async with tree.change_lock:
                if after is not None and tree.config is before:
                    await switch_secrets(tree, after, partial(tree.directory.write_config, after))
                    log.info("rotated the cluster secret")
                    backoff.reset()
        except SupervisorError as exc:
            log.debug("cannot rotate the cluster secret yet: %s", exc)
        await trio.sleep(backoff.next_delay())
