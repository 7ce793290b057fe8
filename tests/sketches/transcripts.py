"""Commands and replies in a compact text form."""

from differential.wire import Frame, Wire


def send(wire: Wire, command: str, *more: bytes) -> str:
    """Run a command whose arguments have no spaces, followed by `more`. Return the formatted reply."""
    return _format(wire.call(*command.encode().split(), *more))


def check(wire: Wire, transcript: str) -> None:
    """Run each line of the form `command => reply`, and compare the replies."""
    for line in transcript.strip().splitlines():
        command, expected = line.split(" => ")
        reply = send(wire, command)
        assert reply == expected, f"{command.strip()} returned {reply}"


def _format(frame: Frame) -> str:
    """Format arrays as `[...]`, maps as `{...}`, bulk strings bare, and other scalars with their type."""
    if frame.is_null:
        return "nil"
    if frame.kind in (b"*", b"%"):
        items = " ".join(map(_format, frame))
        return f"[{items}]" if frame.kind == b"*" else f"{{{items}}}"
    return (frame.text if frame.kind == b"$" else frame.kind + frame.text).decode()
