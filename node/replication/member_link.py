"""Authenticates to another cluster node and sends it commands."""

from pycluster.node.replication.handshake import LOGIN_STEP_NAME, HandshakeError, encode_command
from pycluster.node.replication.link_stream import LinkStream
from pycluster.runtime.member_login import WRONG_SECRET_MESSAGE, Args, new_login

RECEIVE_BYTES = 4_096
LINE_BYTES_MAX = 4_096


async def send_as_member(stream: LinkStream, secret: str, command: Args) -> tuple[str, bytes]:
    """Authenticate as a cluster member and send a command.

    Returns the reply line and any bytes received after it.

    Raises:
        HandshakeError: the node rejects the login, or does not belong to the cluster.
        trio.BrokenResourceError: the connection was lost.
    """
    login, received = new_login(secret), b""
    args: Args | None = login.challenge_command
    while args is not None:
        await stream.send_all(encode_command(args))
        line, received = await read_line(stream, received)
        args = login.feed(line[1:] if line.startswith("+") else "")
    if not login.is_authenticated:
        refusal = f"the server rejected {LOGIN_STEP_NAME}: {line!r:.80}"
        raise HandshakeError(refusal if line.startswith("-") else WRONG_SECRET_MESSAGE)
    await stream.send_all(encode_command(command))
    return await read_line(stream, received)


async def query_text(stream: LinkStream, command: Args) -> str:
    """Send a command. Return a single-line reply with its type prefix, the text of a bulk string, or the last
    bulk string of an array.
    """
    await stream.send_all(encode_command(command))
    text, received, items_left = "", b"", 1
    while items_left > 0:
        text, received = await read_line(stream, received)
        items_left += int(text[1:]) - 1 if text.startswith("*") else -1
        if text.startswith("$"):
            size = int(text[1:])
            while len(received) < size + 2:
                received += await _receive(stream)
            text, received = received[:size].decode("utf-8", "replace"), received[size + 2 :]
    return text


async def read_line(stream: LinkStream, received: bytes) -> tuple[str, bytes]:
    """Read one line, and return it with the bytes that follow it."""
    while b"\r\n" not in received:
        data = await _receive(stream)
        if len(received) > LINE_BYTES_MAX:
            raise HandshakeError("the server's reply is too long")
        received += data
    line, _, rest = received.partition(b"\r\n")
    return line.decode("utf-8", "replace"), rest


async def _receive(stream: LinkStream) -> bytes:
    if not (data := await stream.receive_unless_stalled(RECEIVE_BYTES)):
        raise HandshakeError("the server closed the connection")
    return data
