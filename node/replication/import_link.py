"""Opens the link from a node that sends slots to the one that gets them."""

from contextlib import suppress

import attrs
import trio

from pycluster.node.replication.handshake import LATER, HandshakeError, NotYetError
from pycluster.node.replication.link_stream import LinkStream, SecuringEngine, open_link
from pycluster.node.replication.member_link import ask_as_member
from pycluster.node.replication.replication import PrimaryAddress


@attrs.frozen(kw_only=True)
class Destination:
    """The node that gets the slots of an import, and the version since which the source may write to them."""

    node: PrimaryAddress
    since: int


async def open_import_link(
    engine: SecuringEngine, node: PrimaryAddress, secret: str, number: int, *, silence_max_s: float
) -> tuple[LinkStream, bytes]:
    """Connect to the node, prove that this one belongs to the cluster, and name the import.

    Returns the connection, and the bytes that came after the last answer.

    Raises:
        EngineError: the settings want TLS and name no certificates.
        NotYetError: the node does not know of the import yet, or loads its data.
        HandshakeError: it refuses.
        OSError, trio.BrokenResourceError: it cannot be reached, or the connection broke.
        trio.TooSlowError: it was silent for ``silence_max_s``.
    """
    with trio.fail_after(silence_max_s):
        stream = await open_link(engine, node.host, node.port, is_member=True, neighbour=node.neighbour)
        try:
            line, received = await ask_as_member(stream, secret, ("CLUSTER", "IMPORTLINK", str(number)))
            if line.startswith(LATER):
                raise NotYetError(line[1:])
            if line != "+OK":
                raise HandshakeError(f"it answers CLUSTER with {line!r:.80}")
        except BaseException:
            with suppress(OSError):
                stream.socket.close()
            raise
    return stream, received
