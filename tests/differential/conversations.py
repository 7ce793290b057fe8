"""Conversations: scripted exchanges between several connections and one server.

Each line has one of these forms, where ``name`` is a letter that identifies a connection:

- ``name: COMMAND arg ...`` sends the command and reads the next frame. The argument ``@other`` is replaced by
  the client ID of that connection.
- ``name~ COMMAND ...`` sends the command and waits until the client is blocked.
- ``name< count`` reads that many frames.
- ``name?`` reads all pending frames.
- ``name!`` closes the connection.
- ``# text`` is a comment.
"""

import difflib
from collections.abc import Callable, Collection, Mapping, Sequence

from differential.pair import Pair
from differential.server import Server
from differential.wire import CLOSED, Argv, Wire, encode
from support.waiting import attempts_until_timeout

END = b"end of the conversation"


BlockWaiter = Callable[[Server, bytes, int], None]
"""Waits until a client is blocked, given its ID and the number of clients that should be blocked by then."""


def wait_until_blocked(server: Server, client_id: bytes, _blocked_count: int) -> None:
    """Wait until the client with this ID is blocked in a command."""
    with server.connect() as observer:
        for _ in attempts_until_timeout(f"client {client_id!r} to block"):
            line = observer.call(b"CLIENT", b"LIST", b"ID", client_id).text
            fields = dict(field.split(b"=", 1) for field in line.split() if b"=" in field)
            if b"b" in fields[b"flags"]:
                return


def check_conversation(
    pair: Pair,
    lines: Sequence[str],
    *,
    resp: int = 2,
    ignored: Collection[str] = (),
    wait: BlockWaiter = wait_until_blocked,
) -> None:
    """Flush both servers, run the conversation on each, and compare the transcripts.

    Args:
        pair: The servers.
        lines: The conversation.
        resp: Protocol version of all connections.
        ignored: Commands whose replies are not compared.
        wait: How to detect that a client is blocked.

    Raises:
        AssertionError: the servers differ. The message is a diff of the transcripts.
    """
    pair.reset()
    ours, theirs = (
        run_conversation(server, lines, resp=resp, ignored=ignored, wait=wait) for server in pair.servers
    )
    if ours != theirs:
        difference = difflib.unified_diff(
            theirs, ours, pair.oracle.name, pair.subject.name, n=100, lineterm=""
        )
        raise AssertionError("\n".join([f"RESP{resp}", *difference]))


def run_conversation(
    server: Server,
    lines: Sequence[str],
    *,
    resp: int = 2,
    ignored: Collection[str] = (),
    wait: BlockWaiter = wait_until_blocked,
) -> list[str]:
    """Run the conversation and return its transcript: each line followed by the frames received."""
    wires: dict[str, Wire] = {}
    ids: dict[str, bytes] = {}
    transcript: list[str] = []
    waiting: set[str] = set()
    try:
        for line in lines:
            transcript.append(line)
            if line.startswith("#"):
                continue
            name, kind, command_line = line[0], line[1], line[2:].strip()
            if name not in wires:
                wires[name] = server.connect(resp=resp)
                ids[name] = wires[name].call(b"CLIENT", b"ID").text
            wire = wires[name]
            match kind:
                case ":":
                    wire.send_raw(
                        encode(tuple(_resolve_client_id(arg, ids) for arg in argv_of(command_line)))
                    )
                    reply = read_frames(wire, 1)
                    transcript += [] if command_line.split()[0] in ignored else reply
                case "~":
                    wire.send_raw(encode(argv_of(command_line)))
                    waiting.add(name)
                    wait(server, ids[name], len(waiting))
                case "<":
                    transcript += read_frames(wire, int(command_line))
                    waiting.discard(name)
                case "?":
                    transcript += drain(wire)
                case "!":
                    wire.close()
                    del wires[name]
                case _:
                    raise ValueError(f"invalid conversation line: {line!r}")
        for name in sorted(wires.keys() - waiting):
            transcript += [f"{name} ends", *drain(wires[name])]
    finally:
        for wire in wires.values():
            wire.close()
    return [_with_names(line, ids) for line in transcript]


def argv_of(command_line: str) -> Argv:
    """Split a command line into arguments. ``""`` stands for the empty string and ``_`` for a space."""
    return tuple(b"" if arg == '""' else arg.replace("_", " ").encode() for arg in command_line.split())


def _with_names(line: str, ids: Mapping[str, bytes]) -> str:
    """Replace the client ID in a tracking-redir-broken push by its name, since IDs differ between servers."""
    if "tracking-redir-broken" in line:
        for name, client_id in ids.items():
            line = line.replace(f":{client_id.decode()}\\r", f":@{name}\\r")
    return line


def _resolve_client_id(arg: bytes, ids: Mapping[str, bytes]) -> bytes:
    return ids[arg[1:].decode()] if arg[:1] == b"@" else arg


def read_frames(wire: Wire, count: int) -> list[str]:
    """Read ``count`` frames (replies or pushes) and format them as transcript lines."""
    return [f"    {frame.raw!r}" for frame in wire.frames(count)]


def drain(wire: Wire) -> list[str]:
    """Send a PING and return all frames up to and including its reply, as transcript lines."""
    wire.send_raw(encode((b"PING", END)))
    received = read_frames(wire, 1)
    # A closed connection always adds one `CLOSED` line, however early the close is noticed.
    while END not in received[-1].encode() and repr(CLOSED.raw) not in received[-1]:
        received += read_frames(wire, 1)
    return received
