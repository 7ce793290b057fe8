"""Operations that several dimensions share, and shorthands for defining more."""

from pycluster.bench.growth.cases import (
    NETWORK,
    NEW_FOLDER,
    PORTS,
    Command,
    Containing,
    Interface,
    Operation,
    Step,
)

PIPELINE_DEPTH = 16
"""A pipeline shows a cost per command that the system calls of a round trip would hide."""
KEY = "{t}ordinary"


def at_ports(name: str, *steps: Step) -> Operation:
    """Return a pipelined operation that the Python client would only pass through."""
    return Operation(name, steps, via=PORTS, pipelined=PIPELINE_DEPTH)


def administrative(name: str, *steps: Step) -> Operation:
    """Return an operation that costs much more than a round trip."""
    return Operation(name, steps, via=PORTS)


def whole(name: str, *steps: Step) -> Operation:
    """Return an operation that must touch everything."""
    return Operation(name, steps, via=PORTS, touches_all=True)


def command_line(name: str, *steps: tuple[Command, str], touches_all: bool = False) -> Operation:
    """Return an operation of `pycluster` commands, each with a text that it prints."""
    checked = [(command, Containing(text)) for command, text in steps]
    return Operation(name, checked, via=[Interface.COMMAND_LINE], touches_all=touches_all)


SET_AND_GET = Operation("SET and GET", [(f"SET {KEY} v", "OK"), (f"GET {KEY}", "v")], via=NETWORK)
PIPELINE = Operation("pipelined SET and GET", SET_AND_GET.steps, via=NETWORK, pipelined=PIPELINE_DEPTH)
ORDINARY = (SET_AND_GET, PIPELINE)
INFO = administrative("INFO", ("INFO", Containing("connected_clients")))
IDLE = Operation("idle", (), via=[Interface.CACHE_PORT])
STATUS = command_line("status", ("status", "primary"))
BACKUP = command_line("backup", (f"backup {NEW_FOLDER}", "new-folder"), touches_all=True)
