"""Sends the same commands to pycluster and to the reference server, and reports any difference."""

import time
from collections.abc import Mapping, Sequence

import attrs
from differential.commands_acl import USERS
from differential.commands_server import CONFIG_DEFAULTS
from differential.compare import Rules
from differential.server import Server
from differential.values import DATABASES
from differential.wire import Argv, Frame, Wire

SHOWN_BYTES_MAX = 200
SCAN_CALLS_MAX = 10_000

# The command that reads the complete value of each type, used to compare all stored data.
READERS: Mapping[bytes, Argv] = {
    b"string": (b"GET",),
    b"list": (b"LRANGE", b"0", b"-1"),
    b"stream": (b"XRANGE", b"-", b"+"),
    b"zset": (b"ZRANGE", b"0", b"-1", b"WITHSCORES"),
    b"hash": (b"HGETALL",),
    b"set": (b"SMEMBERS",),
}

DELETE_USERS: Argv = (b"ACL", b"DELUSER", *USERS)

# The argument index of the cursor in each scan command.
_CURSORS: Mapping[bytes, int] = {b"SCAN": 1, b"HSCAN": 2, b"SSCAN": 2, b"ZSCAN": 2}
# After these commands the runner reads the reply before it sends more.
_BARRIERS = frozenset({*_CURSORS, b"QUIT"})


class MismatchError(AssertionError):
    """The servers returned different replies. The message shows the command sequence and both replies."""


@attrs.frozen
class Pair:
    """Two servers and the rules for comparing them."""

    subject: Server
    oracle: Server
    rules: Rules

    @property
    def servers(self) -> tuple[Server, Server]:
        """Both servers, pycluster first."""
        return self.subject, self.oracle

    def reset(self) -> None:
        """Flush both servers and restore the settings that generated commands may change."""
        query = (b"CONFIG", b"GET", *CONFIG_DEFAULTS)
        for server in self.servers:
            with server.connect() as wire:
                *_, reply = wire.exchange([(b"FLUSHALL",), (b"CLIENT", b"UNPAUSE"), DELETE_USERS, query])
                # At a Redis port, each CONFIG SET is a round trip to the supervisor.
                texts = [item.text for item in reply.items]
                changed = CONFIG_DEFAULTS.items() - set(zip(texts[::2], texts[1::2], strict=True))
                wire.exchange([(b"CONFIG", b"SET", *setting) for setting in changed])

    def check(self, commands: Sequence[Argv], *, resp: int = 2) -> None:
        """Flush both servers, and then `compare` a sequence."""
        self.reset()
        self.compare(commands, resp=resp)

    def compare(self, commands: Sequence[Argv], *, resp: int = 2) -> None:
        """Run a sequence on new connections, and compare the replies and then all data.

        Raises:
            MismatchError: the servers differ.
        """
        started_s = time.monotonic()
        ours, theirs = (run(server, commands, resp=resp) for server in self.servers)
        # On a busy machine one server may run its commands seconds after the other.
        skew_s = time.monotonic() - started_s
        for position, (argv, our_reply, their_reply) in enumerate(zip(commands, ours, theirs, strict=True)):
            if not self.rules.equal(argv, our_reply, their_reply, skew_s=skew_s):
                conversation = commands[: position + 1]
                raise MismatchError(
                    self._describe(conversation, resp, _format_reply(our_reply), _format_reply(their_reply))
                )
        our_data, their_data = (read_all_data(server) for server in self.servers)
        for database, argv in sorted(our_data.keys() | their_data.keys()):
            one, other = our_data.get((database, argv)), their_data.get((database, argv))
            if one is None or other is None or not self.rules.equal(argv, one, other, skew_s=skew_s):
                conversation = [*commands, (b"SELECT", database), argv]
                raise MismatchError(
                    self._describe(conversation, resp, _format_reply(one), _format_reply(other))
                )

    def _describe(self, commands: Sequence[Argv], resp: int, ours: str, theirs: str) -> str:
        lines = [f"RESP{resp}, {len(commands)} commands; the servers differ after the last one:"]
        lines += [f"  {position}> {format_command(argv)}" for position, argv in enumerate(commands, 1)]
        lines += [f"    {self.subject.name:>10}: {ours}", f"    {self.oracle.name:>10}: {theirs}"]
        return "\n".join(lines)


def run(server: Server, commands: Sequence[Argv], *, resp: int = 2) -> list[Frame]:
    """Run a sequence on a new connection and return the replies. Scans are iterated to completion."""
    frames: list[Frame] = []
    with server.connect(resp=resp) as wire:
        batch: list[Argv] = []
        for argv in commands:
            batch.append(argv)
            if argv[0].upper() in _BARRIERS:
                frames += wire.exchange(batch)
                batch = []
                if argv[0].upper() in _CURSORS:
                    frames[-1] = _complete_scan(wire, argv, frames[-1])
        frames += wire.exchange(batch)
    return frames


def read_all_data(server: Server) -> dict[tuple[bytes, Argv], Frame]:
    """Read the type, encoding, expiry and value of every key. Return the replies by database and command."""
    replies: dict[tuple[bytes, Argv], Frame] = {}
    with server.connect() as wire:
        for database in DATABASES:
            selected, listed = wire.exchange([(b"SELECT", database), (b"KEYS", b"*")])
            if selected.is_error:
                continue
            names = sorted(item.text for item in listed)
            types = wire.exchange([(b"TYPE", name) for name in names])
            queries: list[Argv] = []
            for name, kind in zip(names, types, strict=True):
                queries += [(b"TYPE", name), (b"OBJECT", b"ENCODING", name), (b"PEXPIRETIME", name)]
                if (reader := READERS.get(kind.text)) is not None:
                    queries.append((reader[0], name, *reader[1:]))
                if kind.text == b"stream":
                    queries.append((b"XINFO", b"STREAM", name, b"FULL", b"COUNT", b"0"))
            results = wire.exchange(queries)
            replies.update({(database, argv): reply for argv, reply in zip(queries, results, strict=True)})
    return replies


def format_command(argv: Argv) -> str:
    """Format a command as it would be typed, truncating long arguments."""
    return " ".join(_quoted(argument) for argument in argv)


def _complete_scan(wire: Wire, argv: Argv, first: Frame) -> Frame:
    """Iterate a scan to completion and return all of its elements, sorted, as a single reply."""
    if len(first.items) != 2:
        return first
    cursor_index = _CURSORS[argv[0].upper()]
    has_pairs = argv[0].upper() == b"HSCAN" and b"NOVALUES" not in [arg.upper() for arg in argv]
    elements = _elements(first, has_pairs)
    cursor = first.items[0].text
    for _ in range(SCAN_CALLS_MAX):
        if cursor == b"0":
            break
        reply = wire.call(*argv[:cursor_index], cursor, *argv[cursor_index + 1 :])
        cursor = reply.items[0].text
        elements |= _elements(reply, has_pairs)
    ordered = sorted(elements, key=lambda element: [part.raw for part in element])
    flat = tuple(part for element in ordered for part in element)
    return Frame(
        first.head, b"", (Frame(b"$1\r\n", cursor + b"\r\n"), Frame(b"*%d\r\n" % len(flat), b"", flat))
    )


def _elements(reply: Frame, has_pairs: bool) -> set[tuple[Frame, ...]]:
    """Return the elements of one scan reply, either singly or as field-value pairs."""
    parts = reply.items[1].items
    if has_pairs:
        return set(zip(parts[::2], parts[1::2], strict=True))
    return {(part,) for part in parts}


def _quoted(argument: bytes) -> str:
    shown = argument if len(argument) <= SHOWN_BYTES_MAX else argument[:40]
    text = shown.decode("latin-1")
    if not (text.isascii() and text.isprintable() and text and not set(text) & set(" \"'\\")):
        text = (
            '"'
            + "".join(
                _ESCAPES.get(byte) or (chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}") for byte in shown
            )
            + '"'
        )
    return text if shown is argument else f"{text}...({len(argument)} bytes)"


_ESCAPES = {ord("\n"): "\\n", ord("\r"): "\\r", ord('"'): '\\"', ord("\\"): "\\\\"}


def _format_reply(frame: Frame | None) -> str:
    if frame is None:
        return "no such key"
    raw = frame.raw
    return (
        f"{raw!r}" if len(raw) <= 5 * SHOWN_BYTES_MAX else f"{raw[:SHOWN_BYTES_MAX]!r}... ({len(raw)} bytes)"
    )
