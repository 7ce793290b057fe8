"""Keeps a lock held when a cached value with the same name replaces its owner token.

Without its token, a lock whose value is removed again looks like a lock that was deleted on purpose. A writer
that replaces a token therefore makes the lock's holder key authoritative (see
:mod:`~pycluster.client.patterns.locks.locking`).
"""

import logging
from typing import Any, Final

from pycluster.client.errors import NoPermissionError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, same_slot_key
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, Steps, read_request
from pycluster.client.patterns.values.compare_and_set import CompareAndSet, Swap
from pycluster.client.protocol.command_table import IDEMPOTENT
from pycluster.client.protocol.request import Request

log = logging.getLogger(__name__)

LOCK_TOKEN_PREFIX: Final = LOCK_OWNER_PREFIX.encode()
_PRESERVE_SCRIPT: Final = Script(
    "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('APPEND', KEYS[1], '*') end", repeatable=True
)


def preserve_lock(key: str, replaced: bytes | None) -> Steps[None]:
    """If ``replaced`` is the owner token of a lock named ``key``, make the lock independent of that key."""
    if replaced is not None and replaced.startswith(LOCK_TOKEN_PREFIX):
        yield from _PRESERVE_SCRIPT.call([same_slot_key(key, ":held")], replaced)


def release_deleted_lock(key: str, deleted: object) -> Steps[None]:
    """If ``deleted`` is a lock's token, delete its holder key too, or a new value would revive the lock."""
    if type(deleted) is bytes and deleted.startswith(LOCK_TOKEN_PREFIX):
        try:
            yield from CompareAndSet().swap_many([Swap(same_slot_key(key, ":held"), deleted)])
        except NoPermissionError as exc:
            log.warning(
                "the holder key of the deleted lock %s remains until it expires: %s", describe_key(key), exc
            )


def probe_lock(key: str) -> Request[Any]:
    """Build the command to pipeline after a SET of ``key``. Its reply is 0 unless a lock has that name.

    A read before the SET would miss a lock that is acquired between the two commands. An empty SETRANGE
    changes nothing and returns the length, and unlike STRLEN it does not count as a cache miss. It needs no
    idempotency token, and is routed by ``key``, whose slot is the same and cheaper to compute.
    """
    holder_key = same_slot_key(key, ":held")
    return Request(("SETRANGE", holder_key, b"0", b""), key, IDEMPOTENT, None, True, (), 0, None, False)


def preserve_probed_lock(key: str) -> Steps[None]:
    """Like :func:`preserve_lock`, for a lock that :func:`probe_lock` has found."""
    owner = yield Send(read_request("GET", same_slot_key(key, ":held")))
    if owner is not None and not owner.endswith(b"*"):
        yield from preserve_lock(key, owner)
