"""Function libraries are loaded, called, dumped and restored as on Valkey, with the same errors."""

import pytest
from differential.function_cases import CONVERSATIONS, function, load, restore_commands
from differential.pair import Pair


@pytest.fixture(autouse=True)
def _no_libraries(pair: Pair) -> None:
    for server in pair.servers:
        with server.connect() as wire:
            wire.call(b"FUNCTION", b"FLUSH")


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("name", CONVERSATIONS)
def test_function_commands_match_valkey(pair: Pair, name: str, resp: int) -> None:
    pair.check(CONVERSATIONS[name], resp=resp)


def test_function_restore_matches_valkey(pair: Pair) -> None:
    with pair.subject.connect() as wire:
        wire.exchange([load("one", function("f")), load("two", function("g", 2))])
        payload = wire.call(b"FUNCTION", b"DUMP").text
        wire.call(b"FUNCTION", b"FLUSH")
    pair.check(restore_commands(payload))
