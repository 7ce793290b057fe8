"""Formats RESP2 replies for people or for scripts. No I/O."""

from pycluster.runtime.escaping import escape_line, escape_text


def format_raw(reply: object) -> bytes:
    """Format a reply as `redis-cli --raw` does: values unchanged, one per line, and arrays flattened."""
    if isinstance(reply, list) and reply:
        return b"".join(map(format_raw, reply))
    if reply is None or reply == []:
        return b"\n"
    return (reply if isinstance(reply, bytes) else str(reply).encode("utf-8", "surrogateescape")) + b"\n"


def format_readable(reply: object) -> str:
    """Format a reply for a terminal, with type labels, numbered arrays and control characters escaped."""
    if isinstance(reply, bytes) and b"\n" in reply:
        # Multi-line text, such as INFO or CLUSTER NODES.
        return escape_text(_decode(reply).replace("\r\n", "\n")).removesuffix("\n") + "\n"
    return "".join(f"{line}\n" for line in _format_lines(reply))


def _format_lines(reply: object) -> list[str]:
    match reply:
        case None:
            return ["(nil)"]
        case int():
            return [f"(integer) {reply}"]
        case bytes():
            return [escape_line(_decode(reply)) or '""']
        case []:
            return ["(empty array)"]
        case list():
            width = len(str(len(reply)))
            return [
                (" " * (width + 2) if row else f"{number:>{width}}) ") + line
                for number, element in enumerate(reply, 1)
                for row, line in enumerate(_format_lines(element))
            ]
        case Exception():
            return [f"(error) {escape_line(str(reply))}"]
    return [escape_line(str(reply))]


def _decode(data: bytes) -> str:
    return data.decode("utf-8", "backslashreplace")
