"""Opens the slot migration link from the source node to the target node."""

from contextlib import suppress

import attrs
import trio

from pycluster.node._engine import Engine
from pycluster.node.replication.handshake import (
    RETRYABLE_ERRORS,
    HandshakeError,
    NotReadyError,
    encode_command,
)
from pycluster.node.replication.link_stream import LinkStream, open_link
from pycluster.node.replication.member_link import read_line, send_as_member
from pycluster.node.replication.primary_link import PrimaryAddress
from pycluster.runtime.member_login import Args


@attrs.frozen(kw_only=True)
class MigrationTarget:
    """The target node of a slot migration, and the version since which the source may write to the slots."""

    node: PrimaryAddress
    since: int
    replicas: tuple[PrimaryAddress, ...] = ()
    """The in-sync replicas of `node`."""


async def open_import_link(
    engine: Engine,
    node: PrimaryAddress,
    secret: str,
    number: int,
    *,
    planned_bytes: int | None = None,
    ack_replicas: int | None = None,
    timeout_s: float,
) -> tuple[LinkStream, bytes]:
    """Connect to the target node, authenticate as a cluster member and identify the import.

    Returns the connection and any bytes received after the last reply. With ``planned_bytes``, the estimated
    size of the keys, the target fails the import instead of evicting keys. With ``ack_replicas``, that many
    of its replicas confirm the keys, instead of the configured number.

    Raises:
        EngineError: TLS is enabled but no certificates are configured.
        NotReadyError: the target does not know about the import yet, or is still loading.
        HandshakeError: the target rejects the link.
        OSError, trio.BrokenResourceError: the target is unreachable, or the connection was lost.
        trio.TooSlowError: the target did not respond within ``timeout_s``.
    """
    command = (
        "CLUSTER",
        "IMPORTLINK",
        str(number),
        *(() if planned_bytes is None else (str(planned_bytes),)),
    )
    with trio.fail_after(timeout_s):
        stream = await open_link(engine, node.host, node.port, is_member=True, local_peer=node.local_peer)
        try:
            first = command if ack_replicas is None else _consistency_command(ack_replicas)
            line, received = await send_as_member(stream, secret, first)
            _check_reply(first, line)
            if first is not command:
                await stream.send_all(encode_command(command))
                line, received = await read_line(stream, received)
                _check_reply(command, line)
        except BaseException:
            with suppress(OSError):
                stream.socket.close()
            raise
    return stream, received


def _consistency_command(ack_replicas: int) -> Args:
    level = ("ACKNOWLEDGED", str(ack_replicas)) if ack_replicas else ("EVENTUAL",)
    return ("CLIENT", "CONSISTENCY", *level)


def _check_reply(command: Args, line: str) -> None:
    if line.startswith(RETRYABLE_ERRORS):
        raise NotReadyError(line[1:])
    if line != "+OK":
        raise HandshakeError(f"unexpected reply to {' '.join(command[:2])}: {line!r:.80}")
