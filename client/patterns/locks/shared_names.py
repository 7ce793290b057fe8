"""Keeps a lock held when a cached value with the same name replaces its owner token.

Without its token, a lock whose value is removed again looks like a lock that was deleted on purpose. A writer
that replaces a token therefore makes the lock's holder key authoritative (see
:mod:`~pycluster.client.patterns.locks.locking`).
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.errors import WrongTypeError
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, same_slot_key
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps
from pycluster.client.protocol.request import Request

LOCK_TOKEN_PREFIX: Final = LOCK_OWNER_PREFIX.encode()
_PRESERVE_SCRIPT: Final = Script(
    "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('APPEND', KEYS[1], '*') end", repeatable=True
)


def preserve_lock(key: str, replaced: bytes | None) -> Steps[None]:
    """If ``replaced`` is the owner token of a lock named ``key``, make the lock independent of that key."""
    if replaced is not None and replaced.startswith(LOCK_TOKEN_PREFIX):
        yield from _PRESERVE_SCRIPT.call([same_slot_key(key, ":held")], replaced)


def overwrite(request: Request[Any]) -> Steps[bool]:
    """Send a SET without NX or GET, preserve a lock that it replaces, and return whether it set the key."""
    try:
        replaced = yield Send(request.replace(args=(*request.args, "GET")))
    except WrongTypeError as exc:
        replaced = exc
    return (yield from finish_overwrite(request, replaced))


def overwrite_all(requests: Sequence[Request[Any]]) -> Steps[None]:
    """Like :func:`overwrite`, for several keys in one batch."""
    replies = (yield SendAll([one.replace(args=(*one.args, "GET")) for one in requests])) if requests else []
    for request, replaced in zip(requests, replies, strict=True):
        yield from finish_overwrite(request, replaced)


def finish_overwrite(request: Request[Any], replaced: bytes | Exception | None) -> Steps[bool]:
    """Complete :func:`overwrite`, given the reply to ``request`` with the GET option."""
    if isinstance(replaced, WrongTypeError):  # only a SET without GET replaces another data type
        return bool((yield Send(request)))
    if isinstance(replaced, Exception):
        raise replaced
    yield from preserve_lock(str(request.key), replaced)
    return replaced is not None or "XX" not in request.args[3:]
