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
from collections.abc import Collection, Mapping, Sequence

from differential.pair import Pair
from differential.server import Server
from differential.wire import Argv, Wire, encode
from support.waiting import in_time

END = b"end of the conversation"


def check_conversation(
    pair: Pair, lines: Sequence[str], *, resp: int = 2, unshown: Collection[str] = ()
) -> None:
    """Flush both servers, run the conversation on each, and compare the transcripts.

    Args:
        pair: The servers.
        lines: The conversation.
        resp: Protocol version of all connections.
        unshown: Commands whose replies are not compared.

    Raises:
        AssertionError: the servers differ. The message is a diff of the transcripts.
    """
    pair.reset()
    ours, theirs = (replies(server, lines, resp=resp, unshown=unshown) for server in pair.servers)
    if ours != theirs:
        difference = difflib.unified_diff(
            theirs, ours, pair.oracle.name, pair.subject.name, n=100, lineterm=""
        )
        raise AssertionError("\n".join([f"RESP{resp}", *difference]))


def replies(
    server: Server, lines: Sequence[str], *, resp: int = 2, unshown: Collection[str] = ()
) -> list[str]:
    """Run the conversation and return its transcript: each line followed by the frames received."""
    wires: dict[str, Wire] = {}
    ids: dict[str, bytes] = {}
    protocol: list[str] = []
    waiting: set[str] = set()
    try:
        for line in lines:
            protocol.append(line)
            if line.startswith("#"):
                continue
            name, kind, words = line[0], line[1], line[2:].strip()
            if name not in wires:
                wires[name] = server.connect(resp=resp)
                ids[name] = wires[name].call(b"CLIENT", b"ID").text
            wire = wires[name]
            match kind:
                case ":":
                    wire.send_raw(encode(tuple(_id_or_word(arg, ids) for arg in argv_of(words))))
                    reply = shown(wire, 1)
                    protocol += [] if words.split()[0] in unshown else reply
                case "~":
                    wire.send_raw(encode(argv_of(words)))
                    wait_until_blocked(server, ids[name])
                    waiting.add(name)
                case "<":
                    protocol += shown(wire, int(words))
                    waiting.discard(name)
                case "?":
                    protocol += rest(wire)
                case "!":
                    wire.close()
                    del wires[name]
                case _:
                    raise ValueError(f"invalid conversation line: {line!r}")
        for name in sorted(wires.keys() - waiting):
            protocol += [f"{name} ends", *rest(wires[name])]
    finally:
        for wire in wires.values():
            wire.close()
    return [_with_names(line, ids) for line in protocol]


def argv_of(words: str) -> Argv:
    """Split a command line into arguments. ``""`` stands for the empty string and ``_`` for a space."""
    return tuple(b"" if arg == '""' else arg.replace("_", " ").encode() for arg in words.split())


def _with_names(line: str, ids: Mapping[str, bytes]) -> str:
    """Replace the client ID in a tracking-redir-broken push by its name, since IDs differ between servers."""
    if "tracking-redir-broken" in line:
        for name, number in ids.items():
            line = line.replace(f":{number.decode()}\\r", f":@{name}\\r")
    return line


def _id_or_word(arg: bytes, ids: Mapping[str, bytes]) -> bytes:
    return ids[arg[1:].decode()] if arg[:1] == b"@" else arg


def shown(wire: Wire, count: int) -> list[str]:
    """Read ``count`` frames (replies or pushes) and format them as transcript lines."""
    return [f"    {frame.raw!r}" for frame in wire.frames(count)]


def rest(wire: Wire) -> list[str]:
    """Send a PING and return all frames up to and including its reply, as transcript lines."""
    wire.send_raw(encode((b"PING", END)))
    received: list[str] = []
    while not wire.closed and not (received and END in received[-1].encode()):
        received += shown(wire, 1)
    return received


def wait_until_blocked(server: Server, number: bytes) -> None:
    """Wait until the client with this ID is blocked in a command."""
    with server.connect() as observer:
        for _ in in_time(f"client {number!r} to block"):
            line = observer.call(b"CLIENT", b"LIST", b"ID", number).text
            fields = dict(field.split(b"=", 1) for field in line.split() if b"=" in field)
            if b"b" in fields[b"flags"]:
                return
