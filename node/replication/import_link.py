"""Opens the link from a node that sends slots to the one that gets them."""

from contextlib import suppress

import attrs
import trio

from pycluster.node.replication.handshake import LATER, LOGIN, HandshakeError, NotYetError, pack
from pycluster.node.replication.link_stream import LinkStream, SecuringEngine, open_link
from pycluster.node.replication.replication import PrimaryAddress
from pycluster.runtime.member_login import IMPOSTOR, Words, new_login

RECEIVE_BYTES = 4_096
LINE_BYTES_MAX = 4_096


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
        stream = await open_link(engine, node.host, node.port, is_member=True, unix_path=node.unix_path)
        try:
            login, received = new_login(secret), b""
            words: Words | None = login.question
            while words is not None:
                await stream.send_all(pack(words))
                line, received = await _line(stream, received)
                words = login.feed(line[1:] if line.startswith("+") else "")
            if not login.is_let_in:
                refusal = f"it answers {LOGIN} with {line!r:.80}"
                raise HandshakeError(refusal if line.startswith("-") else IMPOSTOR)
            await stream.send_all(pack(("CLUSTER", "IMPORTLINK", str(number))))
            line, received = await _line(stream, received)
            if line.startswith(LATER):
                raise NotYetError(line[1:])
            if line != "+OK":
                raise HandshakeError(f"it answers CLUSTER with {line!r:.80}")
        except BaseException:
            with suppress(OSError):
                stream.socket.close()
            raise
    return stream, received


async def _line(stream: LinkStream, received: bytes) -> tuple[str, bytes]:
    """The next line, and the bytes after it."""
    while b"\r\n" not in received:
        data = await stream.receive_some(RECEIVE_BYTES)
        if not data:
            raise HandshakeError("it closed the connection")
        if len(received) > LINE_BYTES_MAX:
            raise HandshakeError("it answers with an endless line")
        received += data
    line, _, rest = received.partition(b"\r\n")
    return line.decode("utf-8", "replace"), rest
