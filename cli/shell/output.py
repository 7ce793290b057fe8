"""Formats RESP2 replies for people or for scripts. No I/O."""

from pycluster.client.protocol.command_table import command_name
from pycluster.runtime.reporting.escaping import escape_line, escape_text
from pycluster.transfer.replies import decode

_TEXT_COMMANDS = """
    BGREWRITEAOF BGSAVE CLIENT|INFO CLIENT|LIST CLUSTER|INFO CLUSTER|NODES DEBUG INFO LATENCY|DOCTOR
    LATENCY|GRAPH LOLWUT MEMORY|DOCTOR MEMORY|MALLOC-STATS TYPE"""
"""Commands that reply with a status or a report."""
_VALUE_COMMANDS = """
    BLMOVE BRPOPLPUSH ECHO EVAL EVALSHA EVALSHA_RO EVAL_RO FCALL FCALL_RO GET GETDEL GETEX GETRANGE GETSET
    HGET HRANDFIELD LCS LINDEX LMOVE LPOP PING RANDOMKEY RPOP RPOPLPUSH SPOP SRANDMEMBER SUBSTR ZRANDMEMBER"""
"""Commands whose reply `OK` is user data."""
_ESCAPE_BY_BYTE = {byte: f"\\x{byte:02x}" for byte in range(256) if not 0x20 <= byte < 0x7F} | {
    ord(character): f"\\{letter}" for character, letter in zip('\n\r\t\a\b"\\', 'nrtab"\\', strict=True)
}


def decode_text_reply(args: list[bytes], reply: object) -> object:
    """Convert a status or a report to `str`, which is printed without quotes. Data remains `bytes`.

    The client returns simple strings and bulk strings alike, so the command determines the type.
    """
    name = command_name(args)
    if isinstance(reply, list) and name.endswith("|HELP"):
        return [decode(line) if isinstance(line, bytes) else line for line in reply]
    if not isinstance(reply, bytes):
        return reply
    is_value = name in _VALUE_COMMANDS.split() or (name == "SET" and b"GET" in map(bytes.upper, args[3:]))
    is_status = (reply == b"OK" and not is_value) or (name == "PING" and len(args) == 1)
    return decode(reply) if is_status or name in _TEXT_COMMANDS.split() else reply


def format_raw(reply: object) -> bytes:
    """Format a reply as `redis-cli --raw` does: values unchanged, one per line, and arrays flattened."""
    if isinstance(reply, list) and reply:
        return b"".join(map(format_raw, reply))
    if reply is None or reply == []:
        return b"\n"
    return (reply if isinstance(reply, bytes) else str(reply).encode("utf-8", "surrogateescape")) + b"\n"


def format_readable(reply: object) -> str:
    """Format a reply as `redis-cli --no-raw` does, with type labels, numbered arrays and quoted strings."""
    return "".join(f"{line}\n" for line in _format_lines(reply))


def _format_lines(reply: object) -> list[str]:
    match reply:
        case None:
            return ["(nil)"]
        case int():
            return [f"(integer) {reply}"]
        case bytes():
            return [f'"{reply.decode("latin-1").translate(_ESCAPE_BY_BYTE)}"']
        case str():
            return escape_text(reply.replace("\r\n", "\n")).removesuffix("\n").split("\n")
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
