"""The state and requests of the redis-py-compatible lock. Mutual exclusion also holds between programs that
use redis-py and programs that use this library.
"""

import re
from types import SimpleNamespace
from typing import Any, Final, Literal, Protocol

from pycluster.client.commands.scripts import AWAIT_REPLICA_LUA, script_request
from pycluster.client.connections.gevent_support import ThreadLocal
from pycluster.client.errors import LockError, LockLostError
from pycluster.client.forks import fork_generation
from pycluster.client.locks.durability import GRANT_LUA, LOCK_DELAY_LUA
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import encode
from pycluster.client.routing.circuit_breaker import RetryBudget
from pycluster.client.slots import key_slot

TOKEN_PREFIX: Final = b"pyc-lock".hex()
"""Marks a token, so that a pycluster node does not evict the lock
(``crates/store/src/evict/coordination.rs``). The token keeps redis-py's format of 32 hex digits.
"""

MARKER_SUFFIX: Final = b":pyc-lock"
"""The suffix of the marker key, which protects a lock with a custom token from eviction. The marker
contains the token, and a node renews it for as long as the lock has that token.
"""
MARKER_PREFIX: Final = TOKEN_PREFIX * 2
"""The start of a marker key's value. The lock's token follows."""
_IMPOSSIBLE_MARKER: Final = b"-"
"""Replaces the name of a marker key that would be in another slot than its lock."""
_OWN_TOKEN: Final = re.compile(TOKEN_PREFIX.encode() + rb"[0-9a-f]{16}")
_HASH_TAG: Final = re.compile(rb"[^{]*\{[^}]+\}")

# The marker is not a declared key, because an ACL or a slot migration that rejects it must not reject a lock
# that needs no protection: other servers ignore markers, and some policies cannot evict the lock.
# `protect` returns nothing if the lock is safe, and otherwise the reply for the script.
_PROTECT_LUA: Final = f"""
local function protect(marker, ttl)
  if marker == '' then return end
  local problem = 'the name needs a hash tag'
  if marker ~= '{_IMPOSSIBLE_MARKER.decode()}' then
    local reply = redis.pcall('SET', marker, '{MARKER_PREFIX}' .. ARGV[1], unpack(ttl))
    if not reply.err then return end
    if reply.err:find('^OOM') then return reply end
    problem = reply.err
  end
  local info = redis.pcall('INFO')
  if type(info) ~= 'string' then return problem end
  local is_safe = not info:find('pycluster_version:') or info:find('%smaxmemory:0%s')
    or info:find('maxmemory_policy:noeviction') or (#ttl == 0 and info:find('maxmemory_policy:volatile'))
  if not is_safe then return problem end
end
"""
# Unlike SET NX, this is safe to retry: if the lock holds the caller's token, the earlier attempt succeeded.
_ACQUIRE_SCRIPT: Final = f"""{_PROTECT_LUA}{LOCK_DELAY_LUA}{GRANT_LUA}
local holder = redis.call('GET', KEYS[1])
if holder and holder ~= ARGV[1] then return 0 end
local delay = holder and 0 or lock_delay()
if delay > 0 then return -delay end
{AWAIT_REPLICA_LUA}
if holder then return grant(KEYS[1], ARGV[2], 1) end
local ttl = ARGV[2] == '0' and {{}} or {{'PX', ARGV[2]}}
local refusal = protect(ARGV[3], ttl)
if refusal then return refusal end
redis.call('SET', KEYS[1], ARGV[1], unpack(ttl))
return grant(KEYS[1], ARGV[2], 1)
"""
_EXTEND_SCRIPT: Final = f"""{_PROTECT_LUA}{GRANT_LUA}
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
local left = redis.call('PTTL', KEYS[1])
if left < 0 then return 0 end
{AWAIT_REPLICA_LUA}
local ttl = tonumber(ARGV[2])
if ARGV[3] == '0' then ttl = ttl + left end
if ttl <= 0 then return 1 end
if #ARGV[4] <= 1 or redis.pcall('PEXPIRE', ARGV[4], ttl) ~= 1 then
  local refusal = protect(ARGV[4], {{'PX', ttl}})
  if refusal then return refusal end
end
redis.call('PEXPIRE', KEYS[1], ttl)
return grant(KEYS[1], ttl, 1)
"""
_RELEASE_SCRIPT: Final = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
if #ARGV[2] > 1 then redis.pcall('DEL', ARGV[2]) end
return redis.call('DEL', KEYS[1])
"""


def marker_key(name: bytes) -> bytes | None:
    """Return the marker key of the lock ``name``, or None if that key would be in another slot."""
    marker = (name if _HASH_TAG.match(name) else b"{%b}" % name) + MARKER_SUFFIX
    return marker if key_slot(marker) == key_slot(name) else None


class RequestRunner(Protocol):
    """The part of a client that a lock uses."""

    @property
    def options(self) -> ClientOptions:
        """The client's options."""

    def run(self, operation: Request[Any], hurry: RetryBudget | None = None) -> Any:
        """Execute a request and return its reply or an awaitable."""


class PlainLocking:
    """The logic shared by the blocking and async locks.

    Args:
        cluster: The client that sends the commands.
        name: The lock's key.
        timeout: The lock's TTL in seconds, or None for no expiry.
        sleep: Seconds between attempts to acquire the lock.
        blocking: Whether to wait for the lock.
        blocking_timeout: The maximum wait in seconds, or None to wait indefinitely.
        thread_local: If True, only the thread that acquired the lock can release it.
        raise_on_release_error: Whether leaving a ``with`` block raises if the lock was lost.
    """

    _cleanup_budget: RetryBudget | None = None
    """Limits the release after a cancellation or a failed acquisition."""

    def __init__(
        self,
        cluster: RequestRunner,
        name: str,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        thread_local: bool = True,
        raise_on_release_error: bool = True,
    ) -> None:
        self._client = cluster
        self.name, self.timeout, self.sleep = name, timeout, sleep
        self.blocking, self.blocking_timeout = blocking, blocking_timeout
        self.raise_on_release_error = raise_on_release_error
        self.local: Any = ThreadLocal() if thread_local else SimpleNamespace()

    @property
    def _token(self) -> bytes | None:
        return getattr(self.local, "token", None)

    def _is_inherited(self) -> bool:
        """Return whether a parent process acquired the lock, before it forked this process."""
        return getattr(self.local, "generation", None) not in (None, fork_generation())

    def _acquire_request(self, token: bytes) -> Request[Any]:
        ttl_ms = (round(self.timeout * 1_000) or 1) if self.timeout else 0  # 0 means no expiry
        request = script_request(_ACQUIRE_SCRIPT, [self.name], [token, ttl_ms, self._marker_for(token)])
        request.access = Access.IDEMPOTENT
        return request

    def _marker_for(self, token: bytes) -> bytes:
        """Return the name of the lock's marker key, or an empty name if no marker is needed."""
        if _OWN_TOKEN.fullmatch(encode(token)):
            return b""
        return marker_key(encode(self.name)) or _IMPOSSIBLE_MARKER

    def _check_protected(self, reply: int | bytes | str) -> int:
        """Return a script's integer reply. Raises LockError if the script could not protect the lock."""
        if isinstance(reply, int):
            return reply
        problem, marker = encode(reply).decode("utf-8", "replace"), self._marker_for(b"")
        remedy = f"allow the key {{NAME}}{MARKER_SUFFIX.decode()}, without the braces if NAME has a hash tag"
        if marker == _IMPOSSIBLE_MARKER:
            remedy = "start the name with a hash tag, such as {jobs}"
        raise LockError(
            self.name,
            f"has a custom token and cannot be protected from eviction ({problem}); omit the token, "
            f"or {remedy}",
        )

    def _release_request(self, token: bytes) -> Request[Any]:
        return script_request(_RELEASE_SCRIPT, [self.name], [token, self._marker_for(token)])

    def _extend_request(self, token: bytes, by_s: float | None, replace: bool) -> Request[Any]:
        if self.timeout is None:
            raise LockError(self.name, "cannot be extended because it has no timeout")
        by_ms = round(1_000 * (self.timeout if by_s is None else by_s))
        return script_request(
            _EXTEND_SCRIPT, [self.name], [token, by_ms, int(replace), self._marker_for(token)]
        )

    def _holder_request(self) -> Request[Any]:
        # Not a READ, which a stale replica could serve.
        return Request(("GET", self.name), self.name, Access.IDEMPOTENT, binary=True)

    def _require_token(self, action: str) -> bytes:
        if self._token is None:
            raise LockError(self.name, f"is not held by this caller and cannot be {action}")
        return self._token

    def _check_was_held(self, reply: int | bytes | str) -> Literal[True]:
        if not self._check_protected(reply):
            raise LockLostError(
                self.name,
                "is no longer held: it expired or was deleted, and another caller may have acquired it",
            )
        return True
