"""Keeps a crash or a failover from granting a lock twice.

A shard that may have lost writes grants no lock for `LOCK_DELAY_MS`, within which every lost *short* lock
expires (Redlock's delayed restart). A *long* lock has a higher TTL or none. It is granted or extended only
once it is fsynced and on the in-sync replicas, so it is not lost. The client polls ``server.checkpoint`` for
that, because a deferred reply would make all users of a shared connection wait for the disk.
"""

from collections.abc import Iterator
from typing import Any, Final

from pycluster.client.commands.scripts import script_request
from pycluster.client.errors import NoAckError
from pycluster.client.key_names import describe_key
from pycluster.client.protocol.command_table import IDEMPOTENT
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument
from pycluster.runtime import clock
from pycluster.runtime.backoff import ExponentialBackoff

LOCK_DELAY_MS: Final = 10_000
POLL_PAUSE_MS_MAX: Final = 20
_PENDING: Final = 2

LOCK_DELAY_LUA: Final = f"""
local function lock_delay()
    local lost = redis.last_loss and redis.last_loss()[1] or 0
    if lost == 0 then return 0 end
    local time = redis.call('TIME')
    return lost + {LOCK_DELAY_MS} - time[1] * 1000 - math.floor(time[2] / 1000)
end
"""
"""Defines ``lock_delay()``: the milliseconds for which a free lock must not be granted, if positive."""

GRANT_LUA: Final = f"""
local function grant(key, ttl, reply)
    ttl = tonumber(ttl)
    if (ttl > 0 and ttl <= {LOCK_DELAY_MS}) or not redis.checkpoint then return reply end
    return {{{_PENDING}, redis.call('PEXPIRETIME', key), reply}}
end
"""
"""Defines ``grant(key, ttl, reply)``, which returns ``reply``, wrapped as pending for a long lock."""

# The expiry time shows whether a failover has undone an extension. An asterisk may follow a `Lock`'s owner.
_POLL_SCRIPT: Final = """
local holder = redis.call('GET', KEYS[1])
if holder ~= ARGV[1] and holder ~= ARGV[1] .. '*' then return 0 end
if redis.call('PEXPIRETIME', KEYS[1]) < tonumber(ARGV[2]) then return 0 end
return redis.checkpoint(ARGV[3]) or 1
"""


def is_pending(reply: Any) -> bool:
    """Return whether a script's reply is ``[_PENDING, expiry, result]``, and so needs `poll_request`."""
    return type(reply) is list and reply[0] == _PENDING


def poll_request(key: str, owner: Argument, expiry_ms: int, checkpoint: bytes) -> Request[Any]:
    """Build a request whose reply is 1 if a grant is durable, 0 if it is lost, or the next ``checkpoint``.

    An empty ``checkpoint`` starts the fsync.
    """
    request = script_request(_POLL_SCRIPT, [key], [owner, expiry_ms, checkpoint])
    request.access, request.binary = IDEMPOTENT, True
    return request


def poll_pauses_ms(name: str, timeout_ms: int) -> Iterator[int]:
    """Yield the pauses between the polls for the lock ``name``. Raises NoAckError after ``timeout_ms``."""
    end_ms, backoff = clock.monotonic_ms() + timeout_ms, ExponentialBackoff(1, POLL_PAUSE_MS_MAX)
    while clock.monotonic_ms() < end_ms:
        yield backoff.next_delay()
    raise NoAckError(
        f"NOACK lock {describe_key(name)} is not fsynced and on the in-sync replicas after "
        f"{timeout_ms / 1_000:g} s, which a TTL above {LOCK_DELAY_MS // 1_000} s requires; "
        "see `pycluster status`"
    )
