"""Server helpers for the AOF tests."""

from collections.abc import Callable
from pathlib import Path

from differential.server import Server
from differential.wire import Argv, Wire
from support.waiting import wait_until

AOF_DIR = "appendonlydir"


def run(server: Server, commands: list[Argv]) -> None:
    """Run commands and assert that none of them fails."""
    with server.connect() as wire:
        for command in commands:
            reply = wire.call(*command)
            assert not reply.raw.startswith(b"-"), (command, reply)


def digest(server: Server) -> bytes:
    """Return DEBUG DIGEST, which is equal for servers with the same data."""
    with server.connect() as wire:
        return wire.call(b"DEBUG", b"DIGEST").raw


def rewrite(server: Server) -> None:
    """Trigger an AOF rewrite and wait for it to succeed."""
    with server.connect() as wire:
        before = info(wire, "aof_rewrites")
        assert wire.call(b"BGREWRITEAOF").raw.startswith(b"+Background append only file rewriting")
        wait_until(
            lambda: info(wire, "aof_rewrites") != before and info(wire, "aof_rewrite_in_progress") == "0",
            "the AOF rewrite to finish",
        )
        assert info(wire, "aof_last_bgrewrite_status") == "ok"


def info(wire: Wire, field: str) -> str:
    """Return a field of INFO persistence."""
    lines = wire.call(b"INFO", b"persistence").raw.decode().splitlines()
    return next(line.partition(":")[2] for line in lines if line.startswith(f"{field}:"))


def start_with_aof(start: Callable[..., Server], folder: Path, **options: str) -> Server:
    """Start a server with AOF enabled."""
    return start(folder, appendonly="yes", enable_debug_command="yes", **options)
