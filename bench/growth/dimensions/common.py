"""Operations that several dimensions share, and shorthands for defining more."""

from pycluster.bench.growth.cases import (
    NETWORK,
    NEW_FOLDER,
    PORTS,
    Command,
    Containing,
    Expected,
    Interface,
    Operation,
)

PIPELINE_DEPTH = 16
KEY = "{t}ordinary"


def at_ports(name: str, *steps: tuple[Command, Expected]) -> Operation:
    """Return an operation that the Python client would only pass through."""
    return Operation(name, steps, via=PORTS)


def whole(name: str, *steps: tuple[Command, Expected]) -> Operation:
    """Return an operation that must touch everything."""
    return Operation(name, steps, via=PORTS, touches_all=True)


def command_line(name: str, *steps: tuple[Command, str], touches_all: bool = False) -> Operation:
    """Return an operation of `pycluster` commands, each with a text that it prints."""
    checked = [(command, Containing(text)) for command, text in steps]
    return Operation(name, checked, via=[Interface.COMMAND_LINE], touches_all=touches_all)


SET_AND_GET = Operation("SET and GET", [(f"SET {KEY} v", "OK"), (f"GET {KEY}", "v")], via=NETWORK)
# A pipeline shows a cost per command that the system calls of a round trip would hide.
PIPELINE = Operation(
    "pipeline of SETs and GETs",
    [step for step in SET_AND_GET.steps for _ in range(PIPELINE_DEPTH)],
    via=NETWORK,
    is_pipelined=True,
)
ORDINARY = (SET_AND_GET, PIPELINE)
INFO = at_ports("INFO", ("INFO", Containing("connected_clients")))
IDLE = Operation("idle", (), via=[Interface.CACHE_PORT])
STATUS = command_line("status", ("status", "primary"))
BACKUP = command_line("backup", (f"backup {NEW_FOLDER}", "new-folder"), touches_all=True)
