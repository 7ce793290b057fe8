"""The commands that make a server's data durable, against scripted `INFO` replies."""

from contextlib import suppress

import pytest

from pycluster.runtime.durability import DiskError, UnconfirmedError, persist_steps

IDLE = """role:slave master_replid:a master_replid2:0 master_repl_offset:10 rdb_saves:1
rdb_last_successful_save:0
rdb_bgsave_in_progress:0 rdb_last_bgsave_status:ok aof_last_write_status:ok aof_rewrite_in_progress:0
aof_rewrite_scheduled:0 aof_last_bgrewrite_status:ok"""


def run(*infos: str, **settings: str) -> list[str]:
    """Return the commands that write a file. Each of `infos` overrides `IDLE` once, and the last repeats."""
    settings = {"save": "60 1", "appendonly": "no", "appendfsync": "everysec", **settings}
    steps, pending = persist_steps({"master_replid": "a", "master_repl_offset": "10"}), [*infos]
    writes: list[str] = []
    with suppress(StopIteration):
        command = next(steps)
        while True:
            reply = ""
            if command == ("INFO",):
                reply = "\r\n".join(f"{IDLE} {pending.pop(0) if pending else infos[-1]}".split())
            elif command is not None and command[0] == "CONFIG":
                reply = settings[command[2]]
            elif command is not None:
                writes += command
            command = steps.send(reply)
    assert not pending
    return writes


def test_save_that_was_already_running_does_not_count() -> None:
    busy = "rdb_bgsave_in_progress:1"
    assert run(busy, busy, "rdb_last_successful_save:1", busy, "rdb_last_successful_save:2") == ["BGSAVE"]


def test_cancelled_save_is_repeated() -> None:
    assert run("", "", "rdb_saves:2", "rdb_last_successful_save:3") == ["BGSAVE", "BGSAVE"]


def test_fsync_of_the_aof_needs_no_rewrite() -> None:
    assert run("", "aof_fsynced_offset:9", "aof_fsynced_offset:10", appendonly="yes") == []


@pytest.mark.parametrize("info", ["", "aof_fsynced_offset:-1"])
def test_aof_without_a_confirmed_fsync_is_rewritten(info: str) -> None:
    assert run(info, appendonly="yes") == ["BGREWRITEAOF"]


@pytest.mark.parametrize("field", ["aof_last_write_status", "aof_last_bgrewrite_status"])
def test_aof_error_ends_the_wait(field: str) -> None:
    with pytest.raises(DiskError):
        run(f"{field}:err aof_fsynced_offset:-1", appendonly="yes")


@pytest.mark.parametrize("info", ["master_repl_offset:9", "master_replid:b"])
def test_replica_without_the_data_of_its_primary_is_not_confirmed(info: str) -> None:
    with pytest.raises(UnconfirmedError):
        run(info)


def test_command_is_repeated_after_a_busy_script() -> None:
    steps = persist_steps({})
    command = next(steps)
    assert steps.send("-BUSY Redis is busy running a script") is None
    assert steps.send("") == command


def test_server_without_the_info_fields_is_not_confirmed() -> None:
    steps = persist_steps({})
    next(steps)
    assert steps.send("yes") == ("INFO",)
    with pytest.raises(UnconfirmedError, match="master_repl_offset"):
        steps.send("role:master")
