"""Records when an ``add`` succeeded, so that the replay of an earlier deletion releases nobody's lock.

Programs use ``add`` and ``delete`` as a lock. If an ``add`` has succeeded since a deletion was called, the
key was missing then, so the replay has nothing to delete, whether the key is a lock or a cached value.

The marker is a string in the key's slot that expires with the key. It holds the server's time, an ID of the
writing process, and that process's monotonic time. No clock is compared with that of another machine.
"""

import logging
import os
from collections.abc import Iterable, Mapping
from typing import Any, Final

import attrs

from pycluster.client.errors import NoPermissionError, raise_first_error
from pycluster.client.patterns.drivers.dropped import record_dropped
from pycluster.client.patterns.steps.keys import same_slot_key
from pycluster.client.patterns.steps.scripts import Script, is_refused
from pycluster.client.patterns.steps.steps import SendAll, Steps
from pycluster.client.protocol.command_table import IDEMPOTENT
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument
from pycluster.runtime import clock

log = logging.getLogger(__name__)

SUFFIX: Final = ":pyc-added"
TTL_MS_MAX: Final = 86_400_000
"""A marker is needed only for as long as an earlier deletion stays queued."""
VALUE_BYTES_MAX: Final = 64 * 1_024
"""A larger value is no lock, and could exceed the memory limit of scripts."""
_TTL_MARGIN_MS: Final = 1_000
"""A marker's TTL is renewed before that of its key, and must not end first."""
_CLOCK_RESOLUTION_US: Final = 1_000
_PROGRAM_ID: Final = clock.new_token()

# A marker is not a declared key, because an ACL or a slot migration that rejects it must not reject its key.
# With NX, eviction treats the marker like a lock.
_ADD_SCRIPT: Final = Script(
    """
local reply = redis.pcall('SET', KEYS[1], unpack(ARGV, 4))
if not reply or reply.err then return reply end
local now = redis.pcall('TIME')
if now.err then return now.err end
redis.pcall('UNLINK', ARGV[1])
local marker = string.format('%s%06d %s', now[1], now[2], ARGV[3])
reply = redis.pcall('SET', ARGV[1], marker, 'PX', ARGV[2], 'NX')
return reply and reply.err or 1
"""
)
"""Takes the marker's key, TTL and writer, and the arguments of SET. Returns 1, or why it wrote no marker."""
_READ_SCRIPT: Final = Script(
    """
local marker, now = redis.pcall('GET', ARGV[1]), redis.pcall('TIME')
if type(marker) ~= 'string' then return false end
return {marker, now.err and 0 or now[1] * 1000000 + now[2]}
""",
    repeatable=True,
)
"""Returns the marker and the server's time in microseconds, which is 0 if the user may not read it."""


def marker_key(key: str) -> str:
    """Return the key of a key's marker."""
    return same_slot_key(key, SUFFIX)


def is_marker_key(key: str) -> bool:
    """Return whether a key may be a result of :func:`marker_key`."""
    return key.endswith(SUFFIX) and "}" in key


@attrs.define(eq=False)
class AddMarkers:
    """Builds the requests that maintain markers, and remembers which of them the servers refuse.

    Attributes:
        is_enabled: Whether the cache can queue deletions.
        may_run_scripts: False once a server has refused the script of ``add``.
    """

    is_enabled: bool = False
    may_run_scripts: bool = True
    _may_expire: bool = True
    _has_warned: bool = False

    def add_request(
        self, key: str, raw: bytes, ttl_ms: int | None, options: Iterable[Argument]
    ) -> Request[Any] | None:
        """Return a request like a SET with these options that also writes the marker, if it needs one."""
        if not (self.is_enabled and self.may_run_scripts) or len(raw) > VALUE_BYTES_MAX:
            return None
        writer = b"%s %d" % (_process_id(), clock.monotonic_us())
        return _ADD_SCRIPT.request([key], marker_key(key), _marker_ttl_ms(ttl_ms), writer, raw, *options)

    def warn_unmarked(self, cause: object) -> None:
        """Log the first ``add`` that has succeeded without its marker."""
        if not self._has_warned:
            self._has_warned = True
            log.warning(
                "a queued deletion may release a lock that `add` has acquired; allow this user TIME, scripts "
                "and the cache's helper keys: %s",
                cause,
            )

    def expiry_requests(self, keys: Iterable[str], ttl_ms: int | None) -> list[Request[Any]]:
        """Return the requests to pipeline before a change of the keys' TTL, which is 0 for a deletion."""
        if not (self.is_enabled and self._may_expire):
            return []
        ttl_ms = 0 if ttl_ms == 0 else _marker_ttl_ms(ttl_ms)
        return [Request(("PEXPIRE", marker_key(key), ttl_ms), key, IDEMPOTENT, None, True) for key in keys]

    def record_expiries(self, replies: Iterable[object]) -> None:
        """Take the replies to :meth:`expiry_requests`. An outage also fails the command that follows them."""
        if NoPermissionError in map(type, replies):
            self._may_expire = False


def find_not_added(called_us: Mapping[str, int]) -> Steps[dict[str, bytes] | None]:
    """Return the keys on which no ``add`` has succeeded since their monotonic time in ``called_us``.

    Each key maps to its marker, which is empty if it has none. Returns None if the script is refused.
    """
    sent_us = clock.monotonic_us()
    replies = yield SendAll([_READ_SCRIPT.request([key], marker_key(key)) for key in called_us])
    received_us = clock.monotonic_us()
    if all(map(is_refused, replies)):
        return None
    markers = {}
    for (key, call_us), reply in zip(called_us.items(), raise_first_error(replies), strict=True):
        if reply is None:
            markers[key] = b""
            continue
        marker, now_us = reply
        added_us, process_id, started_us = marker.split()
        age_us = now_us - int(added_us)
        # The server has measured the age at an unknown moment of the round trip. This process knows the order
        # of its own calls, and a close call of another process keeps its key.
        if now_us and sent_us - age_us - _CLOCK_RESOLUTION_US > call_us:
            continue
        if process_id == _process_id():
            if int(started_us) <= call_us:
                markers[key] = marker
        elif received_us - age_us + _CLOCK_RESOLUTION_US < call_us:
            markers[key] = marker
        else:
            record_dropped(1, "it coincided with an `add`, and may release another caller's lock")
    return markers


def _marker_ttl_ms(ttl_ms: int | None) -> int:
    return TTL_MS_MAX if ttl_ms is None else min(ttl_ms + _TTL_MARGIN_MS, TTL_MS_MAX)


def _process_id() -> bytes:
    return f"{_PROGRAM_ID}-{os.getpid()}".encode()
