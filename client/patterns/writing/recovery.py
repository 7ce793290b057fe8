"""Recovered changes: journal entries that come from a backup, or from an outdated copy of their shard.

The database may have received such an entry long ago, and newer changes of its row since. ``pycluster
restore`` and a node that loads a snapshot after a crash mark the last of these entries with a consumer group.
The time of the shard's last rollback, such as a forced promotion, marks all entries up to that time. The
writer moves the marked entries to a second stream, where they stay until the application decides.
"""

import logging
from collections.abc import Sequence
from typing import Any, Final

from pycluster.client.commands.scripts import AWAIT_REPLICA_LUA
from pycluster.client.errors import ClusterError
from pycluster.client.patterns.steps.keys import same_slot_key
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, Steps, read_request, write_request

log = logging.getLogger(__name__)

RECOVERY_GROUP: Final = "pycluster-recovered"
"""Also defined in ``crates/store/src/keyspace/outdated_journals.rs``."""
COUNTS_KEY: Final = "write-behind:recovered-counts"
"""A hash with the number of recovered entries of each journal, which ``pycluster status`` reports."""
PAGE_ENTRIES_MAX: Final = 100

_ROLLBACK_LUA: Final = "local rollback = redis.last_loss and redis.last_loss()[2] or 0"

APPEND_LUA: Final = f"""
{_ROLLBACK_LUA}
local function append(fields)
    if rollback > 0 then
        local time = redis.call('TIME')
        if time[1] * 1000 + math.floor(time[2] / 1000) <= rollback then
            local id = redis.pcall('XADD', KEYS[1], string.format('%.0f-*', rollback + 1), unpack(fields))
            if not id.err then return id end
        end
    end
    return redis.call('XADD', KEYS[1], '*', unpack(fields))
end
"""
"""Defines ``append(fields)``. Its entry is dated after the last rollback, despite any clock skew."""

FIND_MARK_LUA: Final = f"""
{_ROLLBACK_LUA}
local mark
for _, group in ipairs(redis.call('XINFO', 'GROUPS', KEYS[1])) do
    if group[2] == '{RECOVERY_GROUP}' then mark = group[8] end
end
if rollback > 0 and (not mark or tonumber(string.match(mark, '%d+')) <= rollback) then
    local last = redis.call('XREVRANGE', KEYS[1], string.format('%.0f', rollback), '-', 'COUNT', 1)[1]
    mark = last and last[1] or mark
end
"""
"""Sets ``mark`` to the ID of the last recovered entry of the journal ``KEYS[1]``, if it has a mark."""

# ARGV are entry IDs. An entry keeps its ID unless an earlier recovery has left a higher one. A script that
# has started to write is not stopped by a full memory, so XADD is not the first write.
_SET_ASIDE_SCRIPT: Final = Script(
    f"""
if redis.call('EXISTS', KEYS[1]) == 0 then return end
{FIND_MARK_LUA}
if not mark then return end
redis.call('PERSIST', KEYS[1])
for _, id in ipairs(ARGV) do
    local entry = redis.call('XRANGE', KEYS[1], id, id)[1]
    if entry then
        if redis.pcall('XADD', KEYS[2], id, unpack(entry[2])).err then
            redis.call('XADD', KEYS[2], '*', unpack(entry[2]))
        end
        redis.call('XDEL', KEYS[1], id)
    end
end
if #redis.call('XRANGE', KEYS[1], '-', mark, 'COUNT', 1) == 0 then
    redis.call('XGROUP', 'DESTROY', KEYS[1], '{RECOVERY_GROUP}')
end
""",
    repeatable=True,
)
_RESUBMIT_SCRIPT: Final = Script(
    f"""{APPEND_LUA}
local entries = redis.call('XRANGE', KEYS[2], '-', '+', 'COUNT', {PAGE_ENTRIES_MAX})
for _, entry in ipairs(entries) do
    append(entry[2])
    redis.call('XDEL', KEYS[2], entry[1])
end
if #entries == 0 then redis.call('DEL', KEYS[2]) end
{AWAIT_REPLICA_LUA}
return #entries
""",
    repeatable=True,
)


class RecoveredEntries:
    """The steps that handle the recovered entries of the journal ``journal_key``."""

    def __init__(self, journal_key: str) -> None:
        self._journal_key, self._key = journal_key, same_slot_key(journal_key, ":recovered")

    def set_aside(self, stream_ids: Sequence[bytes]) -> Steps[None]:
        """Move marked entries out of the journal, and remove the mark after the last of them."""
        yield from _SET_ASIDE_SCRIPT.call([self._journal_key, self._key], *stream_ids)

    def report(self) -> Steps[None]:
        """Log a warning and publish the count if there are recovered entries."""
        if count := (yield Send(read_request("XLEN", self._key))):
            log.warning(
                "%s: %d changes from a backup or an outdated copy are not written, because the database "
                "may have newer rows; check recovered(), then call write_recovered() or discard_recovered()",
                self._journal_key,
                count,
            )
            yield from self._publish("HSET", count)

    def read(self) -> Steps[list[Any]]:
        """Return all recovered entries, oldest first."""
        entries: list[Any] = []
        start = b"-"
        while page := (yield Send(read_request("XRANGE", self._key, start, "+", "COUNT", PAGE_ENTRIES_MAX))):
            entries += page
            start = b"(" + page[-1][0]
        return entries

    def resubmit(self) -> Steps[None]:
        """Append all recovered entries to the journal, as new changes."""
        while (yield from _RESUBMIT_SCRIPT.call([self._journal_key, self._key])):
            pass
        yield from self._publish("HDEL")

    def discard(self) -> Steps[None]:
        """Delete all recovered entries."""
        yield Send(write_request("UNLINK", self._key, repeatable=True))
        yield from self._publish("HDEL")

    def _publish(self, command: str, *args: int) -> Steps[None]:
        """Update this journal's field of `COUNTS_KEY`, which the user's ACL or another shard may refuse."""
        try:
            yield Send(write_request(command, COUNTS_KEY, self._journal_key, *args, repeatable=True))
        except ClusterError as exc:
            log.warning("%s: `pycluster status` may show a wrong count: %s", self._journal_key, exc)
