"""Questions to a node of the cluster whose answers are single lines, and the login before them."""

from pycluster.node.replication.handshake import LOGIN, HandshakeError, pack
from pycluster.node.replication.link_stream import LinkStream
from pycluster.runtime.member_login import IMPOSTOR, Words, new_login

RECEIVE_BYTES = 4_096
LINE_BYTES_MAX = 4_096


async def ask_as_member(stream: LinkStream, secret: str, command: Words) -> tuple[str, bytes]:
    """Prove that this process belongs to the cluster, and send a command.

    Returns the line of its answer, and the bytes that came after it.

    Raises:
        HandshakeError: the node refuses the login, or is none of the cluster.
        trio.BrokenResourceError: the connection broke.
    """
    login, received = new_login(secret), b""
    words: Words | None = login.question
    while words is not None:
        await stream.send_all(pack(words))
        line, received = await _line(stream, received)
        words = login.feed(line[1:] if line.startswith("+") else "")
    if not login.is_let_in:
        refusal = f"it answers {LOGIN} with {line!r:.80}"
        raise HandshakeError(refusal if line.startswith("-") else IMPOSTOR)
    await stream.send_all(pack(command))
    return await _line(stream, received)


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
