"""Makes the target of a slot migration write the imported keys to its disk.

The source's files lose the keys after the cutover. Without this step, a crash before the target's next
snapshot or fsync would lose keys that had been durable for a long time.
"""

import trio

from pycluster.node._engine import Engine
from pycluster.node.replication.handshake import HandshakeError, encode_command
from pycluster.node.replication.link_stream import LinkStream
from pycluster.node.replication.member_link import read_line, send_as_member
from pycluster.runtime.member_login import Args

FSYNC_TIMEOUT_MS = 5_000
"""If the AOF is not durable after this long, as during its first rewrite, the target saves a snapshot."""
SAVE_RETRY_INTERVAL_S = 0.05
SAVE_IN_PROGRESS_ERROR = "-ERR Background save already in progress"


def has_persistence(engine: Engine) -> bool:
    """Return whether a node writes snapshots or an AOF."""
    return bool(engine.config_get("save")["save"]) or engine.config_get("appendonly")["appendonly"] == "yes"


async def persist_target(stream: LinkStream, secret: str) -> None:
    """Wait until everything that the target has applied is durable, unless its persistence is disabled.

    Args:
        stream: A new connection to the target.
        secret: The cluster secret.

    Raises:
        HandshakeError: the target cannot write its files, or rejects a command.
        trio.BrokenResourceError: the connection was lost.
    """
    line, _ = await send_as_member(stream, secret, ("PING",))
    if line != "+PONG":
        raise HandshakeError(f"unexpected reply to PING: {line!r:.80}")
    if await _config_get(stream, "appendonly") == "yes":
        if await _config_get(stream, "appendfsync") != "no":
            # WAITAOF covers the stream up to this connection's previous command, whoever wrote it.
            local, _ = await _query_pair(stream, ("WAITAOF", "1", "0", str(FSYNC_TIMEOUT_MS)))
            if local == ":1":
                return
    elif not await _config_get(stream, "save"):
        return
    await _save(stream)


async def _save(stream: LinkStream) -> None:
    """Run SAVE, which blocks only this connection. A save that is already running may lack the keys."""
    while True:
        await stream.send_all(encode_command(("SAVE",)))
        line, _ = await read_line(stream, b"")
        if line == "+OK":
            return
        if line != SAVE_IN_PROGRESS_ERROR:
            raise HandshakeError("it cannot save the keys to its disk; see its log for the cause")
        await trio.sleep(SAVE_RETRY_INTERVAL_S)


async def _config_get(stream: LinkStream, name: str) -> str:
    _, value = await _query_pair(stream, ("CONFIG", "GET", name))
    return value


async def _query_pair(stream: LinkStream, command: Args) -> list[str]:
    """Send a command whose reply is an array of two integers or single-line strings."""
    await stream.send_all(encode_command(command))
    line, received = await read_line(stream, b"")
    if line != "*2":
        raise HandshakeError(f"unexpected reply to {command[0]}: {line!r:.80}")
    items: list[str] = []
    while len(items) < 2:
        line, received = await read_line(stream, received)
        if not line.startswith("$"):
            items.append(line)
    return items
