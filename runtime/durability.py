"""The commands that make a server's current data durable. No I/O: the caller sends them.

The procedure polls `INFO` instead of blocking in `SAVE` or `WAITAOF`, so that it also works on a replica,
through a Redis port, and on Redis and Valkey.
"""

from collections.abc import Generator, Mapping
from typing import NamedTuple

from pycluster.runtime.parsing.info import parse_info_fields

POLL_INTERVAL_S = 0.02
PERSIST_TIMEOUT_S = 3_600
"""How long a shard may take to write its data, which can require a complete snapshot."""
CATCH_UP_POLLS = 500
FSYNC_POLLS = 250
"""If the AOF has not been fsynced after this many polls, it is rewritten."""

Steps = Generator[tuple[str, ...] | None, str]
"""Yields a command, or None to sleep for `POLL_INTERVAL_S`. Receives the reply as text: the last element of
an array, or an error with a leading `-`.
"""


class DiskError(Exception):
    """The server cannot write its files. The caller prefixes the message with the server's name."""


class UnconfirmedError(Exception):
    """The server rejects a command, or is a replica that does not catch up."""


class _Info(dict[str, str]):
    """The fields of `INFO`, some of which another server may lack."""

    def __missing__(self, name: str) -> str:
        raise UnconfirmedError(f"INFO did not report {name}")


class _FileKind(NamedTuple):
    """A kind of file, with the command that writes it and its `INFO` fields."""

    name: str
    command: str
    busy_fields: tuple[str, ...]
    status_field: str


_SNAPSHOT = _FileKind("snapshot", "BGSAVE", ("rdb_bgsave_in_progress",), "rdb_last_bgsave_status")
_AOF = _FileKind(
    "append-only file",
    "BGREWRITEAOF",
    ("aof_rewrite_in_progress", "aof_rewrite_scheduled"),
    "aof_last_bgrewrite_status",
)
_BUSY_ERRORS = ("already in progress", "child process is active", "-BUSY ")


def persist_steps(primary_info: Mapping[str, str]) -> Steps:
    """Make a primary or its replica write the data that the primary had when it returned `primary_info`.

    A server without save points and without an AOF writes nothing. The caller limits the total time.

    Raises:
        DiskError, UnconfirmedError: the data may not be on disk.
    """
    has_aof = (yield from _call("CONFIG", "GET", "appendonly")) == "yes"
    if not has_aof and not (yield from _call("CONFIG", "GET", "save")):
        return
    info = yield from _catch_up(_Info(primary_info))
    if not has_aof:
        yield from _write_file(_SNAPSHOT, info)
    elif not (yield from _wait_for_fsync(int(info["master_repl_offset"]))):
        yield from _write_file(_AOF, info)


def _catch_up(primary_info: Mapping[str, str]) -> Generator[tuple[str, ...] | None, str, Mapping[str, str]]:
    """Return the server's `INFO` once it has the primary's data."""
    for _ in range(CATCH_UP_POLLS):
        info = yield from _info()
        if info["role"] == "master" or (
            primary_info["master_replid"] in (info["master_replid"], info["master_replid2"])
            and int(info["master_repl_offset"]) >= int(primary_info["master_repl_offset"])
        ):
            return info
        yield None
    raise UnconfirmedError("it has not caught up with its primary")


def _wait_for_fsync(offset: int) -> Generator[tuple[str, ...] | None, str, bool]:
    """Return whether the regular fsyncs have made the AOF durable up to `offset`."""
    polls_left = 0 if (yield from _call("CONFIG", "GET", "appendfsync")) == "no" else FSYNC_POLLS
    # Other servers and releases before 0.6.0 do not report the offset.
    while polls_left and "aof_fsynced_offset" in (info := (yield from _info())):
        _check_appends(info)
        if int(info["aof_fsynced_offset"]) >= offset:
            return True
        # After a full sync, the AOF is unusable until a rewrite has ended.
        polls_left -= info["aof_rewrite_in_progress"] == "0"
        yield None
    return False


def _write_file(kind: _FileKind, before: Mapping[str, str]) -> Steps:
    """Write a new, complete file. A save that is already in progress may lack the latest data."""
    is_started = False
    while True:
        info = yield from _info()
        _check_appends(info)
        # Only this number distinguishes a cancelled save from a successful one.
        saved = info.get("rdb_last_successful_save") if kind is _SNAPSHOT else None
        if saved is not None and int(saved) > int(before["rdb_saves"]):
            return
        if all(info[name] == "0" for name in kind.busy_fields):
            if is_started and info[kind.status_field] != "ok":
                raise _disk_error(kind)
            if is_started and saved is None:
                return
            reply = yield (kind.command,)
            is_started = not reply.startswith("-")
            if reply.strip() == "-ERR":
                raise _disk_error(kind)
            if not is_started and not any(text in reply for text in _BUSY_ERRORS):
                raise UnconfirmedError(f"it rejects {kind.command}: {reply[1:]}")
        yield None


def _check_appends(info: Mapping[str, str]) -> None:
    if info["aof_last_write_status"] != "ok":
        raise _disk_error(_AOF)


def _disk_error(kind: _FileKind) -> DiskError:
    return DiskError(f"cannot write its {kind.name}; free disk space there, or fix the error in its log")


def _info() -> Generator[tuple[str, ...] | None, str, Mapping[str, str]]:
    return _Info(parse_info_fields((yield from _call("INFO"))))


def _call(*args: str) -> Generator[tuple[str, ...] | None, str, str]:
    while (reply := (yield args)).startswith("-BUSY "):
        yield None
    if reply.startswith("-"):
        raise UnconfirmedError(f"it rejects {args[0]}: {reply[1:]}")
    return reply
