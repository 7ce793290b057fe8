"""Opens the slot migration link from the source node to the target node."""

from contextlib import suppress

import attrs
import trio

from pycluster.node._engine import Engine
from pycluster.node.replication.handshake import RETRYABLE_ERRORS, HandshakeError, NotReadyError
from pycluster.node.replication.link_stream import LinkStream, open_link
from pycluster.node.replication.member_link import send_as_member
from pycluster.node.replication.primary_link import PrimaryAddress


@attrs.frozen(kw_only=True)
class MigrationTarget:
    """The target node of a slot migration, and the version since which the source may write to the slots."""

    node: PrimaryAddress
    since: int


async def open_import_link(
    engine: Engine,
    node: PrimaryAddress,
    secret: str,
    number: int,
    *,
    planned_bytes: int | None = None,
    timeout_s: float,
) -> tuple[LinkStream, bytes]:
    """Connect to the target node, authenticate as a cluster member and identify the import.

    Returns the connection and any bytes received after the last reply. With ``planned_bytes``, the estimated
    size of the keys, the target fails the import instead of evicting keys.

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
            line, received = await send_as_member(stream, secret, command)
            if line.startswith(RETRYABLE_ERRORS):
                raise NotReadyError(line[1:])
            if line != "+OK":
                raise HandshakeError(f"unexpected reply to CLUSTER IMPORTLINK: {line!r:.80}")
        except BaseException:
            with suppress(OSError):
                stream.socket.close()
            raise
    return stream, received
