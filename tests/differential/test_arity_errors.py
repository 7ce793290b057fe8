"""Every command rejects too few or too many arguments with the same error as Valkey."""

import pytest
from differential.pair import Pair
from differential.server import Server
from differential.wire import Argv

# These would act on the server or the connection instead of returning an arity error.
NOT_CALLED = {"SHUTDOWN", "MONITOR", "SYNC", "PSYNC", "QUIT", "RESET", "DEBUG"}
PADDING_MAX = 3


def _arities(server: Server) -> dict[bytes, int]:
    """Return the arity of every command and subcommand, by name."""
    with server.connect() as wire:
        entries = list(wire.call(b"COMMAND"))
    entries += [subcommand for entry in entries for subcommand in entry.items[9]]
    return {entry.items[0].text.upper(): int(entry.items[1].text) for entry in entries}


def _wrong_counts(pair: Pair) -> list[Argv]:
    known = _arities(pair.oracle)
    wrong: list[Argv] = []
    for name, arity in _arities(pair.subject).items():
        name_parts = tuple(name.split(b"|"))
        if name_parts[0].decode() in NOT_CALLED or name not in known:
            continue
        counts = range(len(name_parts), abs(arity))
        if arity > 0:
            counts = [*counts, *range(arity + 1, arity + PADDING_MAX)]  # type: ignore[assignment]
        wrong += [name_parts + (b"0",) * (count - len(name_parts)) for count in counts]
    return wrong


@pytest.mark.parametrize("resp", [2, 3])
def test_wrong_argument_count_gets_same_error_as_valkey(pair: Pair, resp: int) -> None:
    commands = _wrong_counts(pair)
    assert len(commands) > 100
    pair.check(commands, resp=resp)
